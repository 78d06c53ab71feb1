//! Runs that a shutdown interrupts.

use leasehold::blocking::Interrupt;
use leasehold::{Lease, RunOutcome, blocking};
use leasehold_test::{Backend, Kind, step, waiters_parked};
use tokio::sync::Notify;

use super::job::{CENTURY, next_after_claim};
use super::outcomes::summary;

pub(super) async fn a_waiting_replica_resumes_an_interrupted_run(kind: Kind) {
    let store = Backend::start(kind).await;
    let (one, two) = store.clients().await;
    let [first, standby] = [&one, &two].map(|client| client.job("x", CENTURY));
    let (started, stop) = (Notify::new(), Notify::new());
    let work = async |_period, lease: Lease| {
        let (value, hold) = (one.value_mutex("x"), lease.hold_id().unwrap());
        value.store_as(hold, b"half".to_vec()).await.unwrap();
        started.notify_one();
        waiters_parked(&two).await;
        // The work knows of the shutdown before the loop does.
        stop.notify_one();
        lease.report_interrupted();
    };
    let resume = step("the resumed run", async {
        started.notified().await;
        standby
            .run_next(async |_, _| two.value_mutex("x").get().await.unwrap())
            .await
    });
    let (stopped, checkpoint) = tokio::join!(first.run_until(stop.notified(), work), resume);
    stopped.unwrap();
    assert_eq!(checkpoint.unwrap().unwrap(), b"half");
    let status = first.status().await.unwrap();
    assert_eq!(
        summary(status.previous_run),
        Some((1, Some(RunOutcome::Interrupted)))
    );
    assert_eq!(
        summary(status.last_run),
        Some((1, Some(RunOutcome::Finished)))
    );
}

pub(super) async fn an_interruption_without_a_shutdown_is_a_failure(kind: Kind) {
    let store = Backend::start(kind).await;
    let job = store.client().await.job("x", CENTURY);
    job.run_next(async |_, lease| lease.report_interrupted())
        .await
        .unwrap();
    let outcome = job.status().await.unwrap().last_run.unwrap().outcome;
    assert!(
        matches!(outcome, Some(RunOutcome::Failed { .. })),
        "{outcome:?}"
    );
    next_after_claim(&job).await;
}

#[test]
fn blocking_work_sees_its_interrupt_and_is_resumed() {
    let job = blocking::Client::memory().job("x", CENTURY);
    let shutdown = Interrupt::new();
    let work = |_period, lease: blocking::Lease| {
        assert!(!lease.is_shutdown_requested());
        std::thread::scope(|scope| {
            scope.spawn(|| shutdown.interrupt());
            lease.shutdown_requested();
        });
        assert!(lease.is_shutdown_requested());
        lease.report_interrupted();
    };
    job.run_until(&shutdown, work).unwrap();
    let (resumed, _guard) = job.try_start().unwrap();
    assert_eq!(resumed.attempt(), 1);
}
