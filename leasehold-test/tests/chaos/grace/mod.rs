//! Faults that lose locks: they cause two holders by default, and none with `failover_grace`.

mod contest;
mod fault;
mod late_age;
mod workload;

use contest::Contest;
use fault::{Fault, Injector};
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
async fn an_empty_restart_is_safe_only_with_a_grace() {
    assert_needs_the_grace(Fault::EmptyRestart).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restart_from_a_snapshot_is_safe_only_with_a_grace() {
    assert_needs_the_grace(Fault::RestartFromSnapshot).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flush_is_safe_only_with_a_grace() {
    assert_needs_the_grace(Fault::Flush).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_crash_of_a_sentinel_master_is_safe_only_with_a_grace() {
    assert_needs_the_grace(Fault::SentinelCrash).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_forced_sentinel_failover_is_safe_only_with_a_grace() {
    assert_needs_the_grace(Fault::ForcedFailover).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_master_that_is_cut_off_with_a_client_is_safe_only_with_a_grace() {
    assert_needs_the_grace(Fault::Partition).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_crash_of_a_cluster_master_is_safe_only_with_a_grace() {
    assert_needs_the_grace(Fault::ClusterCrash).await;
}
