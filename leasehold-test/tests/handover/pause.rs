//! What a script leaves behind if it gives up during its pause of writes.

use leasehold_test::{LONG, WAIT, step};
use tokio::time::timeout;

use crate::script::Run;
use crate::shard::{Shard, Topology, ping_period, set};

/// Stops a run that has paused writes, and whose sentinel will refuse the failover.
async fn run_until_refusal(shard: &Shard) -> Run {
    set(&shard.nodes[1], "replica-priority", "0").await;
    shard.wait_for_priority("0").await;
    shard.script().run_until("start_failover").await
}

#[tokio::test]
async fn writes_resume_if_no_replica_may_be_promoted() {
    let shard = Shard::start(Topology::Sentinel, 1).await;
    let run = run_until_refusal(&shard).await;
    run.finish().await.assert(2, "NOGOODSLAVE");
    step("a write", shard.nodes[0].query::<()>(&["SET", "data", ""])).await;
}

#[tokio::test]
async fn a_run_that_gives_up_keeps_the_pause_of_another_client() {
    let shard = Shard::start(Topology::Sentinel, 1).await;
    let (master, run) = (&shard.nodes[0], run_until_refusal(&shard).await);
    let millis = LONG.as_millis().to_string();
    let pause = ["CLIENT", "PAUSE", &millis, "WRITE"];
    master.query::<()>(&pause).await;
    run.finish().await.assert(2, "NOGOODSLAVE");
    let written = timeout(WAIT, master.query::<()>(&["SET", "data", ""])).await;
    assert!(written.is_err(), "the master has accepted a write");
}

#[tokio::test]
async fn pings_resume_if_nobody_reads_why_the_script_gives_up() {
    let shard = Shard::start(Topology::Sentinel, 1).await;
    let master = &shard.nodes[0];
    let original = ping_period(master).await;
    let run = run_until_refusal(&shard).await;
    assert_ne!(ping_period(master).await, original);
    run.finish_without_reader().await;
    assert_eq!(ping_period(master).await, original);
}
