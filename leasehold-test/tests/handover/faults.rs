//! Injects one fault at each step of the script, under load.

use leasehold_test::{eventually, within};

use crate::load::{Load, writes_on};
use crate::shard::{Shard, Topology, wait_for_replicas};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    KillScript,
    /// The script waits until the master accepts writes, which takes the rest of its pause.
    StallScript,
    LiftPause,
    Crash(usize),
    /// The node restarts from a snapshot that lacks every write and lock of the load.
    Restart(usize),
    Flush(usize),
}

/// Returns the functions of the script before which a fault is injected.
fn steps(topology: Topology) -> Vec<&'static str> {
    let mut steps = vec!["check_deployment", "fail_over", "wait_for_successor"];
    if topology == Topology::Sentinel {
        steps.extend([
            "start_failover",
            "measure_clocks",
            "demote_old_master",
            "save_role",
        ]);
    }
    steps.extend(["prove_that_nothing_was_lost", "hand_over_markers"]);
    steps
}

#[expect(clippy::print_stdout, reason = "the outcome explains a failure")]
async fn inject_at(step: &str, topology: Topology, fault: Fault) {
    let mut shard = Shard::start(topology, 2).await;
    for node in &shard.nodes {
        node.query::<()>(&["SAVE"]).await;
    }
    let mut load = Load::on(&shard).await;
    let replicated = load.acknowledged();
    wait_for_replicas(&shard.nodes[0], 2).await;

    let mut run = shard.script().run_until(step).await;
    // Every replica copies the data of a master, so the plain command loses what a master loses.
    let mut has_erased_master = false;
    match fault {
        Fault::KillScript => run.kill().await,
        Fault::StallScript => load.wait_for_write().await,
        Fault::LiftPause => shard.nodes[0].query(&["CLIENT", "UNPAUSE"]).await,
        Fault::Crash(node) => shard.nodes[node].kill(),
        Fault::Restart(node) => {
            let was_only_master = shard.masters().await == [node];
            shard.nodes[node].restart().await;
            has_erased_master = was_only_master && shard.nodes[node].is_master().await;
        }
        Fault::Flush(node) => {
            let mut connection = shard.nodes[node].connection().await;
            let flushed = redis::cmd("FLUSHALL").exec_async(&mut connection).await;
            has_erased_master = flushed.is_ok();
        }
    }
    let outcome = run.finish().await;
    println!("{topology:?}, {fault:?} at {step}: {outcome:?}");

    let harms_no_node = matches!(
        fault,
        Fault::KillScript | Fault::StallScript | Fault::LiftPause
    );
    if harms_no_node {
        load.wait_for_write().await;
    }
    load.stop().await;
    let mut expected = replicated;
    if harms_no_node && outcome.code == Some(0) {
        expected = load.acknowledged();
    }
    let running = (0..3).filter(|&node| fault != Fault::Crash(node));
    let running: Vec<_> = running.map(|node| &shard.nodes[node]).collect();
    if !has_erased_master {
        eventually("a node has the writes", async || {
            for node in &running {
                if expected.is_subset(&writes_on(node).await) {
                    return true;
                }
            }
            false
        })
        .await;
    }
    if let Ok(rival) = shard.settings.clone().connect(&shard.url).await {
        load.assert_exclusive(&rival).await;
    }
}

macro_rules! at_each_step {
    ($($name:ident: $fault:expr,)*) => {
        at_each_step!(sentinel, Topology::Sentinel, $($name: $fault,)*);
        at_each_step!(cluster, Topology::Cluster, $($name: $fault,)*);
        at_each_step!(endpoint, Topology::Endpoint, $($name: $fault,)*);
    };
    ($module:ident, $topology:expr, $($name:ident: $fault:expr,)*) => {
        mod $module {
            use super::*;
            $(
                #[tokio::test]
                async fn $name() {
                    for step in steps($topology) {
                        within(step, Box::pin(inject_at(step, $topology, $fault))).await;
                    }
                }
            )*
        }
    };
}

at_each_step! {
    a_killed_script_does_no_harm: Fault::KillScript,
    a_stalled_script_does_no_harm: Fault::StallScript,
    a_lifted_pause_does_no_harm: Fault::LiftPause,
    a_crash_of_the_master_does_no_harm: Fault::Crash(0),
    a_crash_of_the_first_replica_does_no_harm: Fault::Crash(1),
    a_crash_of_the_second_replica_does_no_harm: Fault::Crash(2),
    a_restart_of_the_master_does_no_harm: Fault::Restart(0),
    a_restart_of_the_first_replica_does_no_harm: Fault::Restart(1),
    a_restart_of_the_second_replica_does_no_harm: Fault::Restart(2),
    a_flush_of_the_master_does_no_harm: Fault::Flush(0),
    a_flush_of_the_first_replica_does_no_harm: Fault::Flush(1),
    a_flush_of_the_second_replica_does_no_harm: Fault::Flush(2),
}
