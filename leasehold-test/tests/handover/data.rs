//! The script is no worse for the data than the plain failover command.

use std::pin::pin;

use leasehold_test::group::SERVICE;
use leasehold_test::proxy::{Action, Point, Trigger};
use leasehold_test::{Port, Proxy, Server, WAIT, eventually, step};
use tokio::time::timeout;

use crate::load::Load;
use crate::script::{Script, address, address_of_proxy};
use crate::shard::{
    Shard, Topology, follow, info, ping_period, promote, replicas_known_to, set, wait_for_replicas,
};

async fn restart_as_empty_master(replica: &mut Server) {
    let unused = Port::reserve();
    replica.restart_as_replica_of(unused.number()).await;
    promote(replica).await;
}

/// Returns the flags of `node` if `sentinel` lists it as a replica, but has last seen it as a master.
async fn flags_of_former_master(sentinel: &Server, node: &Server) -> Option<String> {
    let mut replicas = replicas_known_to(sentinel).await.into_iter();
    let replica = replicas.find(|it| it["port"] == node.port().to_string())?;
    (replica["role-reported"] == "master").then(|| replica["flags"].clone())
}

async fn set_down_after(sentinel: &Server, millis: &str) {
    let set = [
        "SENTINEL",
        "SET",
        SERVICE,
        "down-after-milliseconds",
        millis,
    ];
    sentinel.query::<()>(&set).await;
}

/// Adds a user for the script that lacks one command.
async fn deny(shard: &Shard, command: &str) {
    let user = ["ACL", "SETUSER", "hook", "on", ">secret", "~*", "+@all"];
    for node in &shard.nodes {
        node.query::<()>(&[&user[..], &[command]].concat()).await;
    }
}

fn script_of_user(shard: &Shard) -> Script {
    let script = shard.script().cli_options("--user hook");
    script
        .env("REDISCLI_AUTH", "secret")
        .env("SENTINEL_AUTH", "")
}

#[tokio::test]
async fn the_master_is_not_demoted_to_a_replica_that_has_restarted_empty() {
    let mut shard = Shard::start(Topology::Sentinel, 2).await;
    shard.nodes[0].query::<()>(&["SET", "data", "kept"]).await;
    let run = shard.script().run_until("wait_for_successor").await;
    // The sentinels would erase the master themselves, after ten seconds.
    shard.sentinels.iter_mut().for_each(Server::kill);
    shard.nodes[2].kill();
    restart_as_empty_master(&mut shard.nodes[1]).await;
    run.finish()
        .await
        .assert(1, "no replica has become the master");
    assert_eq!(info(&shard.nodes[0], "role").await, "master");
    let data: String = shard.nodes[0].query(&["GET", "data"]).await;
    assert_eq!(data, "kept");
}

#[tokio::test]
async fn writes_resume_if_the_master_cannot_reach_its_successor() {
    let shard = Shard::start(Topology::Endpoint, 1).await;
    let load = Load::on(&shard).await;
    let run = shard.script().run_until("fail_over").await;
    let other = Port::reserve();
    set(&shard.nodes[1], "port", &other.number().to_string()).await;
    run.finish().await.assert(1, "'OK' to FAILOVER ABORT");
    load.wait_for_write().await;
}

#[tokio::test]
async fn a_stalled_successor_does_not_become_a_second_master() {
    let shard = Shard::start(Topology::Endpoint, 1).await;
    let run = shard.script().run_until("fail_over").await;
    wait_for_replicas(&shard.nodes[0], 1).await;
    shard.nodes[1].pause();
    run.finish().await.assert(1, "pauses writes until");
    shard.nodes[1].resume();
    eventually("the successor is the only master", async || {
        shard.masters().await == [1]
    })
    .await;
}

#[tokio::test]
async fn no_write_is_lost_if_the_leading_sentinel_dies_after_the_promotion() {
    let mut shard = Shard::start(Topology::Sentinel, 1).await;
    let mut load = Load::on(&shard).await;
    let run = shard.script().run_until("wait_for_successor").await;
    shard.sentinels[0].kill();
    promote(&shard.nodes[1]).await;
    load.wait_for_write().await;
    run.finish().await.assert(1, "(condition 2)");
    load.assert_no_write_is_lost(&shard.nodes[0]).await;
    assert_eq!(info(&shard.nodes[0], "role").await, "master");
}

#[tokio::test]
async fn the_master_is_not_demoted_to_a_successor_that_has_restarted_empty() {
    let mut shard = Shard::start(Topology::Sentinel, 1).await;
    let script = shard.script();
    let run = script
        .run_until("most_sentinels_announce_the_successor")
        .await;
    restart_as_empty_master(&mut shard.nodes[1]).await;
    run.finish()
        .await
        .assert(1, "has failed since its promotion");
}

#[tokio::test]
async fn a_failover_waits_for_a_replica_that_is_still_loading() {
    let shard = Shard::start(Topology::Endpoint, 1).await;
    let [master, replica] = &shard.nodes[..] else {
        panic!("the shard has two nodes");
    };
    // A loading server answers only after every 2 MB.
    let fill = "for i = 1, 200 do redis.call('set', i, string.rep('x', 100000)) end";
    master.query::<()>(&["EVAL", fill, "0"]).await;
    // After a transfer from disk, the master does not wait for an acknowledgment.
    set(master, "repl-diskless-sync", "no").await;
    set(master, "rdbcompression", "no").await;
    set(replica, "key-load-delay", "10000").await;
    promote(replica).await;
    follow(replica, master).await;
    eventually("the replica is loading", async || {
        info(replica, "loading").await == "1"
    })
    .await;
    shard.script().run().await.assert_handed_over();
}

#[tokio::test]
async fn a_silent_sentinel_does_not_make_the_failover_outlast_the_pause() {
    let shard = Shard::start(Topology::Sentinel, 1).await;
    let mut load = Load::on(&shard).await;
    let run = shard.script().run_until("fail_over").await;
    shard.sentinels[1].pause();
    run.finish().await.assert_handed_over();
    load.assert_no_write_is_lost(&shard.nodes[1]).await;
}

/// Such a sentinel would demote the node as soon as it is promoted again.
#[tokio::test]
async fn a_failover_waits_while_a_sentinel_remembers_a_replica_as_a_master() {
    let shard = Shard::start(Topology::Sentinel, 1).await;
    let remembers_master = async || {
        for sentinel in &shard.sentinels {
            let replicas = replicas_known_to(sentinel).await;
            if replicas.iter().any(|it| it["role-reported"] == "master") {
                return true;
            }
        }
        false
    };
    let first = shard.script().run_until("demote_old_master").await;
    eventually("a sentinel has seen two masters", &remembers_master).await;
    first.finish().await;
    let _second = shard.script_on(1).run_until("fail_over").await;
    assert!(!remembers_master().await);
}

/// A node whose link is merely closed may be working, so a sentinel could still demote it.
#[tokio::test]
async fn a_failover_waits_for_a_disconnected_former_master_only_until_it_is_down() {
    let mut shard = Shard::start_without_era(Topology::Sentinel, 2).await;
    let _first = shard.script().run_until("demote_old_master").await;
    let leader = &shard.sentinels[0];
    eventually("the leader has seen two masters", async || {
        flags_of_former_master(leader, &shard.nodes[0])
            .await
            .is_some()
    })
    .await;
    shard.nodes[0].kill();
    let successor = shard.masters().await[0];
    wait_for_replicas(&shard.nodes[successor], 1).await;
    let mut script = shard.script_on(successor).unlimited("settle_timeout");
    script.args[1] = "1".into();

    let mut settled = pin!(script.run_until("record_nodes"));
    let early = timeout(WAIT, &mut settled).await;
    assert!(early.is_err(), "the script has not waited");
    for sentinel in &shard.sentinels {
        set_down_after(sentinel, "4000").await;
    }
    let _second = step("the end of the wait", settled).await;
    let flags = flags_of_former_master(leader, &shard.nodes[0]).await;
    assert!(flags.unwrap().contains("s_down"));
}

#[tokio::test]
async fn a_client_that_connects_during_the_pause_reaches_the_successor() {
    let shard = Shard::start(Topology::Sentinel, 1).await;
    let run = shard.script().run_until("start_failover").await;
    let first_lock = async { shard.client().await.mutex("lock:new").lock().await };
    let (guard, outcome) = tokio::join!(first_lock, run.finish());
    outcome.assert_handed_over();
    guard.unwrap().release().await.unwrap();
}

#[tokio::test]
async fn a_replication_ping_costs_no_grace() {
    let scenario = async |may_configure: bool| {
        let shard = Shard::start(Topology::Sentinel, 2).await;
        let (master, period) = (&shard.nodes[0], "repl-ping-replica-period");
        set(master, period, "1").await;
        deny(&shard, if may_configure { "+config" } else { "-config" }).await;
        // The leader cannot repoint this replica, which therefore keeps receiving the pings.
        let stay = ["ACL", "SETUSER", "default", "-slaveof", "-replicaof"];
        shard.nodes[2].query::<()>(&stay).await;
        let run = script_of_user(&shard).run_until("measure_clocks").await;
        master
            .query::<()>(&["CLIENT", "PAUSE", "20000", "WRITE"])
            .await;
        let uptime = async || {
            info(master, "uptime_in_seconds")
                .await
                .parse::<u64>()
                .unwrap()
        };
        let promoted_at = uptime().await;
        eventually("a period has passed", async || {
            uptime().await > promoted_at + 1
        })
        .await;
        let outcome = run.finish().await;
        let (_, restored): (String, String) = master.query(&["CONFIG", "GET", period]).await;
        assert_eq!(restored, "1");
        outcome
    };
    let (suspended, pinged) = tokio::join!(scenario(true), scenario(false));
    suspended.assert_handed_over();
    pinged.assert(1, "not handed over");
}

#[tokio::test]
async fn pings_resume_if_the_script_is_terminated_while_it_suspends_them() {
    let shard = Shard::start(Topology::Sentinel, 1).await;
    let master = &shard.nodes[0];
    let original = ping_period(master).await;
    let proxy = Proxy::start(master.port()).await;
    let suspend = Trigger::matching(|args| args.starts_with(&["CONFIG".into(), "SET".into()]));
    let reply = proxy.inject(suspend, Point::AfterExecution, Action::Stall);
    let mut script = shard.script().unlimited("call_timeout");
    script.args[0] = address_of_proxy(&proxy);
    let run = script.spawn();
    reply.fired().await;
    assert_ne!(ping_period(master).await, original);
    run.terminate();
    reply.resume();
    let outcome = run.finish().await;
    assert_eq!(ping_period(master).await, original, "{outcome:#?}");
    assert_eq!(shard.masters().await, [0]);
}

#[tokio::test]
async fn sentinels_that_would_fail_over_during_the_pause_prevent_it() {
    let shard = Shard::start(Topology::Sentinel, 1).await;
    set_down_after(&shard.sentinels[0], "3000").await;
    shard
        .script()
        .run()
        .await
        .assert(2, "down-after-milliseconds");
}

#[tokio::test]
async fn in_a_cluster_the_second_replica_takes_over_if_the_first_has_stopped() {
    let mut shard = Shard::start(Topology::Cluster, 2).await;
    let run = shard.script().run_until("fail_over").await;
    let first = (1..3)
        .min_by_key(|&node| address(&shard.nodes[node]))
        .unwrap();
    shard.nodes[first].kill();
    run.finish().await.assert(1, "(condition 3)");
    assert_eq!(shard.masters().await, [3 - first]);
}

#[tokio::test]
async fn a_user_who_may_not_save_the_role_loses_no_write() {
    let shard = Shard::start(Topology::Sentinel, 1).await;
    deny(&shard, "-config").await;
    let mut load = Load::on(&shard).await;
    let outcome = script_of_user(&shard).run().await;
    outcome.assert(0, "has not saved its new role");
    load.assert_no_write_is_lost(&shard.nodes[1]).await;
}

#[tokio::test]
async fn a_missing_permission_is_found_before_the_failover() {
    let shard = Shard::start(Topology::Sentinel, 1).await;
    for command in [
        "multi",
        "exec",
        "replicaof",
        "client",
        "eval",
        "copy",
        "time",
        "scan",
    ] {
        deny(&shard, &format!("-{command}")).await;
        let outcome = script_of_user(&shard).run().await;
        outcome.assert(2, "no failover was started");
        assert_eq!(shard.masters().await, [0], "{command}");
    }
}

#[tokio::test]
async fn with_force_a_missing_replica_costs_only_the_grace() {
    let mut shard = Shard::start(Topology::Sentinel, 2).await;
    let mut load = Load::on(&shard).await;
    shard.nodes[2].kill();
    let outcome = shard.script().options(&["-f"]).run().await;
    outcome.assert(1, "(condition 1)");
    load.assert_no_write_is_lost(&shard.nodes[1]).await;
    assert!(shard.is_in_grace().await);
}

#[tokio::test]
async fn a_master_with_sentinels_gets_no_failover_without_them() {
    let shard = Shard::start(Topology::Sentinel, 1).await;
    let mut script = shard.script().options(&["-f"]);
    script.args.truncate(2);
    script.run().await.assert(2, "sentinels monitor");
    assert_eq!(shard.masters().await, [0]);
}
