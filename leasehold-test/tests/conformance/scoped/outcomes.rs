//! What `run` reports about the work and the lock.

use std::future::pending;

use leasehold::WorkOutcome::{Canceled, Completed, CompletedButLost};
use leasehold::{Client, Error, Loss, RedLock, testing};
use leasehold_test::{Backend, Kind, TTL, eventually, spawn};

pub(super) async fn run_cancels_work_when_the_lock_is_removed(kind: Kind) {
    let store = Backend::start(kind).await;
    let client = store.client().await;
    let mutex = client.mutex("m").ttl(TTL);
    let guard = mutex.lock().await.unwrap();
    assert_eq!(guard.run(async |lease| lease.loss()).await, Completed(None));
    assert!(!mutex.is_locked().await.unwrap());

    let guard = mutex.lock().await.unwrap();
    let lease = guard.lease();
    let multi = client.multi_lock(["a", "b"]).ttl(TTL).lock().await.unwrap();
    let single = spawn(guard.run(async |_| pending::<()>().await));
    let multi = spawn(multi.run(async |_| pending::<()>().await));
    store.remove("m").await;
    store.remove("b").await;
    assert_eq!(single.await.unwrap(), Canceled(Loss::Removed));
    assert_eq!(multi.await.unwrap(), Canceled(Loss::Removed));
    assert_eq!(lease.loss(), Some(Loss::Removed));
    eventually("the other member is released", async || {
        !client.mutex("a").is_locked().await.unwrap()
    })
    .await;
}

/// Deletes a lock without yielding, so that only the release can detect the loss.
fn delete(client: &Client, name: &str) -> u32 {
    assert!(testing::delete(client, name).unwrap());
    7
}

#[tokio::test(start_paused = true)]
async fn run_returns_finished_work_if_the_release_finds_the_lock_missing() {
    let client = Client::memory();
    let lost = CompletedButLost(7, Loss::Removed);
    let guard = client.mutex("m").lock().await.unwrap();
    assert_eq!(guard.run(async |_| delete(&client, "m")).await, lost);
    let guard = client.multi_lock(["a", "b"]).lock().await.unwrap();
    assert_eq!(guard.run(async |_| delete(&client, "b")).await, lost);

    let mutex = client.mutex("m");
    let result = mutex.try_with(async |_| delete(&client, "m")).await;
    assert!(matches!(result, Err(Error::Lost(_))), "{result:?}");
    assert!(matches!(lost.into_result(), Err(Error::Lost(_))));
    assert_eq!(Completed(7).into_result().unwrap(), 7);
}

#[tokio::test(start_paused = true)]
async fn run_on_a_red_lock_reports_a_loss_only_without_a_majority() {
    for (deleted, expected) in [(1, Completed(7)), (2, CompletedButLost(14, Loss::Removed))] {
        let clients = [(); 3].map(|()| Client::memory());
        let guard = RedLock::new(&clients, "m").lock().await.unwrap();
        eventually("all servers grant", async || guard.hold_ids().len() == 3).await;
        let work = async move |_| {
            let mut sum = 0;
            for client in &clients[..deleted] {
                sum += delete(client, "m");
            }
            sum
        };
        assert_eq!(spawn(guard.run(work)).await.unwrap(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn run_reports_an_expired_lease_and_a_closed_client() {
    let client = Client::memory();
    let guard = client.mutex("m").fixed_lease(TTL).lock().await.unwrap();
    let shared = guard.reenter();
    let outcome = guard.run(async |_| pending::<()>().await).await;
    assert_eq!(outcome, Canceled(Loss::Expired));
    let mut started = false;
    let outcome = shared.run(async |_| started = true).await;
    assert_eq!((outcome, started), (Canceled(Loss::Expired), false));

    let guard = client.mutex("n").lock().await.unwrap();
    let work = guard.run(async |_| pending::<()>().await);
    let (outcome, _) = tokio::join!(work, client.close_and_release());
    assert_eq!(outcome, Canceled(Loss::ClientClosed));
}

#[tokio::test(start_paused = true)]
async fn dropping_run_releases_the_lock() {
    let mutex = Client::memory().mutex("m");
    let work = mutex
        .lock()
        .await
        .unwrap()
        .run(async |_| pending::<()>().await);
    assert!(tokio::time::timeout(TTL, work).await.is_err());
    assert!(!mutex.is_locked().await.unwrap());
}
