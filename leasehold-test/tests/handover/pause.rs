//! A script that gives up lifts its pause of writes, unless a failover may be running.

use leasehold_test::group::SERVICE;
use leasehold_test::proxy::{Action, Point, Trigger};
use leasehold_test::{Proxy, Server, WAIT, eventually, step};
use tokio::time::timeout;

use crate::script::{Script, address_of_proxy};
use crate::shard::{Shard, Topology, replicas_known_to, set};

fn script_with_endless_pause(shard: &Shard) -> Script {
    shard.script().unlimited("pause_ms")
}

/// Makes the first sentinel refuse a failover with `NOGOODSLAVE`.
async fn forbid_promotion(shard: &Shard) {
    set(&shard.nodes[1], "replica-priority", "0").await;
    shard.wait_for_priority("0").await;
}

/// Starts a failover that stays in progress, because the replica refuses its promotion.
async fn start_endless_failover(sentinel: &Server, replica: &Server) {
    let stay = ["ACL", "SETUSER", "default", "-slaveof", "-replicaof"];
    replica.query::<()>(&stay).await;
    let failover = ["SENTINEL", "FAILOVER", SERVICE];
    sentinel.query::<()>(&failover).await;
    eventually("the sentinel has chosen the replica", async || {
        replicas_known_to(sentinel).await[0]["flags"].contains("promoted")
    })
    .await;
}

async fn write(master: &Server) {
    master.query::<()>(&["SET", "data", ""]).await;
}

async fn assert_writes_resume(master: &Server) {
    step("a write", write(master)).await;
}

async fn assert_writes_stay_paused(master: &Server) {
    let written = timeout(WAIT, write(master)).await;
    assert!(written.is_err(), "the master has accepted a write");
}

#[tokio::test]
async fn writes_resume_if_no_replica_may_be_promoted() {
    let shard = Shard::start(Topology::Sentinel, 1).await;
    forbid_promotion(&shard).await;
    let outcome = script_with_endless_pause(&shard).run().await;
    outcome.assert(2, "NOGOODSLAVE");
    assert_writes_resume(&shard.nodes[0]).await;
}

#[tokio::test]
async fn writes_resume_if_a_replica_fails_during_the_pause() {
    let mut shard = Shard::start(Topology::Sentinel, 1).await;
    let script = script_with_endless_pause(&shard);
    let run = script.run_until("pause_writes").await;
    shard.nodes[1].kill();
    run.finish().await.assert(2, "a replica lags");
    assert_writes_resume(&shard.nodes[0]).await;
}

#[tokio::test]
async fn writes_resume_if_the_reply_to_the_pause_is_lost() {
    let shard = Shard::start(Topology::Sentinel, 1).await;
    let proxy = Proxy::start(shard.nodes[0].port()).await;
    let is_pause = |args: &[String]| args.starts_with(&["CLIENT".into(), "PAUSE".into()]);
    // The first such request only checks the permission.
    let pause = Trigger::matching(is_pause).nth(2);
    proxy.inject(pause, Point::AfterExecution, Action::Disconnect);
    let mut script = script_with_endless_pause(&shard);
    script.args[0] = address_of_proxy(&proxy);
    script.run().await.assert(2, "did not pause writes");
    assert_writes_resume(&shard.nodes[0]).await;
}

#[tokio::test]
async fn writes_stay_paused_if_the_leader_has_a_failover_in_progress() {
    let shard = Shard::start(Topology::Sentinel, 1).await;
    // The refusal alone must keep the pause, whatever the sentinels report afterwards.
    let script = script_with_endless_pause(&shard).without("no_failover_is_running");
    let run = script.run_until("start_failover").await;
    start_endless_failover(&shard.sentinels[0], &shard.nodes[1]).await;
    run.finish().await.assert(2, "INPROG");
    assert_writes_stay_paused(&shard.nodes[0]).await;
}

#[tokio::test]
async fn writes_stay_paused_if_another_sentinel_leads_a_failover() {
    let shard = Shard::start(Topology::Sentinel, 1).await;
    start_endless_failover(&shard.sentinels[2], &shard.nodes[1]).await;
    forbid_promotion(&shard).await;
    let outcome = script_with_endless_pause(&shard).run().await;
    outcome.assert(2, "NOGOODSLAVE");
    assert_writes_stay_paused(&shard.nodes[0]).await;
    outcome.assert(2, "another failover may be running");
}
