//! A holder learns of a loss without waiting for its next renewal.

use std::time::Duration;

use leasehold::testing::stats;
use leasehold::{Client, Lease, LeaseState, Wire};
use leasehold_test::{Backend, Kind, LONG, eventually, limit};
use tokio::time::timeout;

use super::invalidation;
on_all_stores! {
    invalidation::a_force_unlock_is_reported_at_once_for_every_kind,
    invalidation::a_holder_learns_at_once_that_the_lock_has_a_new_holder,
    invalidation::a_reader_is_still_tracked_after_another_reader_has_left,
}

const PROMISED: Duration = Duration::from_millis(100);

/// Waits until the watchdog has checked `count` holds in total.
async fn checked(client: &Client, count: u64) {
    let is_checked = async || stats(client).checks >= count;
    eventually("the watchdog has checked the holds", is_checked).await;
}

/// With a TTL of `LONG`, no renewal is due before the hang guard.
async fn assert_lost_at_once(kind: Kind, lease: &Lease) {
    let lost = timeout(limit(kind, PROMISED), lease.lost()).await;
    assert!(lost.is_ok(), "{lease:?}");
}

async fn a_force_unlock_is_reported_at_once_for_every_kind(kind: Kind) {
    let store = Backend::start(kind).await;
    let (client, operator) = store.clients().await;
    let permits = client.permit_semaphore("permit").ttl(LONG);
    permits.try_set_permits(2).await.unwrap();
    let plain = client.mutex("plain").wire(Wire::Plain).ttl(LONG);
    let guards = (
        client.mutex("mutex").ttl(LONG).lock().await.unwrap(),
        client
            .mutex("fixed")
            .fixed_lease(LONG)
            .lock()
            .await
            .unwrap(),
        plain.lock().await.unwrap(),
        client.fair_mutex("fair").ttl(LONG).lock().await.unwrap(),
        client.rw_lock("read").ttl(LONG).read().await.unwrap(),
        client.rw_lock("write").ttl(LONG).write().await.unwrap(),
        permits.acquire().await.unwrap(),
    );
    let leases = [
        ("mutex", guards.0.lease()),
        ("fixed", guards.1.lease()),
        ("plain", guards.2.lease()),
        ("fair", guards.3.lease()),
        ("read", guards.4.lease()),
        ("write", guards.5.lease()),
        ("permit", guards.6.lease()),
    ];
    checked(&client, 7).await;
    for (name, lease) in leases {
        assert_eq!(lease.state(), LeaseState::Held, "{name}");
        assert!(operator.force_unlock(name).await.unwrap());
        assert_lost_at_once(kind, &lease).await;
    }
    assert_eq!(stats(&client).renewal_batches, 0);
}

async fn a_holder_learns_at_once_that_the_lock_has_a_new_holder(kind: Kind) {
    let store = Backend::start(kind).await;
    let (one, two) = store.clients().await;
    let old = one.mutex("m").ttl(LONG).lock().await.unwrap();
    // On Redis, the second connection checks the hold again once it is open.
    checked(&one, if kind == Kind::Redis { 2 } else { 1 }).await;
    store.remove("m").await;
    let new = two.mutex("m").ttl(LONG).lock().await.unwrap();
    assert_lost_at_once(kind, &old.lease()).await;
    new.release().await.unwrap();
}

async fn a_reader_is_still_tracked_after_another_reader_has_left(kind: Kind) {
    let store = Backend::start(kind).await;
    let (one, two) = store.clients().await;
    let other = two.rw_lock("rw").ttl(LONG).read().await.unwrap();
    let reader = one.rw_lock("rw").ttl(LONG).read().await.unwrap();
    checked(&one, 1).await;
    let before = stats(&one).checks;
    other.release().await.unwrap();
    checked(&one, before + 1).await;
    assert_eq!(reader.lease().state(), LeaseState::Held);
    assert!(two.force_unlock("rw").await.unwrap());
    assert_lost_at_once(kind, &reader.lease()).await;
}
