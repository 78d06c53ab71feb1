//! Faults that lose locks: they cause two holders with `failover_grace=off`, and none with a grace.

mod contest;
mod fault;
mod late_age;
mod workload;

use std::time::Duration;

use contest::Contest;
use fault::{Fault, Injector, master};
use workload::assert_exclusive;

/// The control experiment: the same fault and the same two clients, without the setting.
async fn assert_two_holders(fault: Fault) {
    let (mut injector, mut store) = Injector::start(fault).await;
    let mut contest = Contest::connect(&injector, &store, None).await;
    injector.stop_saving(&store).await;
    contest.hold(&injector).await;
    injector.inject(&mut store).await;
    let outcome = contest.contend(&store).await;
    eprintln!("{fault:?} without a grace: {outcome:?}");
    assert!(!outcome.overlap.is_zero(), "{outcome:?}");
}

/// Runs both experiments at once, on separate servers, because they mostly wait.
async fn assert_needs_the_grace(fault: Fault) {
    tokio::join!(
        Box::pin(assert_two_holders(fault)),
        Box::pin(assert_exclusive(fault))
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_empty_restart_is_safe_with_a_grace_and_not_with_off() {
    assert_needs_the_grace(Fault::EmptyRestart).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restart_from_a_snapshot_is_safe_with_a_grace_and_not_with_off() {
    assert_needs_the_grace(Fault::RestartFromSnapshot).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flush_is_safe_with_a_grace_and_not_with_off() {
    assert_needs_the_grace(Fault::Flush).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_crash_of_a_sentinel_master_is_safe_with_a_grace_and_not_with_off() {
    assert_needs_the_grace(Fault::SentinelCrash).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_forced_sentinel_failover_is_safe_with_a_grace_and_not_with_off() {
    assert_needs_the_grace(Fault::ForcedFailover).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_master_that_is_cut_off_with_a_client_is_safe_with_a_grace_and_not_with_off() {
    assert_needs_the_grace(Fault::Partition).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_crash_of_a_cluster_master_is_safe_with_a_grace_and_not_with_off() {
    assert_needs_the_grace(Fault::ClusterCrash).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_nodes_are_safe_while_the_old_master_is_cut_off_with_clients() {
    assert_exclusive(Fault::LiveMaster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_nodes_are_safe_when_a_frozen_master_resumes() {
    assert_exclusive(Fault::FrozenMaster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_nodes_are_safe_through_a_takeover_in_a_partition() {
    assert_exclusive(Fault::Takeover).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_nodes_with_sentinels_are_safe_while_the_old_master_is_cut_off() {
    assert_exclusive(Fault::PartitionWithWait).await;
}

/// The control experiment: the era starts at the promotion, as it would without the rule for replicas.
async fn assert_two_holders_with_an_early_era() {
    // The overlap lasts for most of a lease, which must exceed the replica's synchronization.
    let ttl = Duration::from_secs(9);
    let (mut injector, mut store) = Injector::start(Fault::LateReplica).await;
    let mut contest = Contest::connect(&injector, &store, Some(ttl)).await;
    contest.hold(&injector).await;
    injector.inject(&mut store).await;
    let start = "local id = string.match(redis.call('info', 'replication'), 'master_replid:(%w+)')
        local start = redis.call('time')[1] .. '000 replid'
        redis.call('hset', 'leasehold:era', 'replid', id, 'direct/1', start)";
    master(&store)
        .await
        .query::<()>(&["EVAL", start, "0"])
        .await;
    injector.advance(&store, ttl + Duration::from_secs(2)).await;
    let outcome = contest.contend(&store).await;
    assert!(!outcome.overlap.is_zero(), "{outcome:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_that_follows_late_is_safe_only_if_the_era_waits_for_it() {
    tokio::join!(
        Box::pin(assert_two_holders_with_an_early_era()),
        Box::pin(assert_exclusive(Fault::LateReplica))
    );
}
