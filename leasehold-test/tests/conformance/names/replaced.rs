//! Another kind of lock takes the name of a lock that was removed.

use leasehold::{Client, Error, MutexGuard, OptionalExtension, Wire, testing};
use leasehold_test::{Backend, Kind, LONG, eventually, long_timeouts};

async fn replace(backend: &Backend, client: &Client) -> MutexGuard {
    backend.remove("x").await;
    client.mutex("x").wire(Wire::Plain).lock().await.unwrap()
}

pub(super) async fn a_dropped_guard_of_a_replaced_lock_leaves_nothing_to_release(kind: Kind) {
    let backend = Backend::start(kind).await;
    let client = backend.build(long_timeouts()).await;
    let stale = client.rw_lock("x").write().await.unwrap();
    let plain = replace(&backend, &client).await;
    drop(stale);
    let is_idle = async || testing::stats(&client).owed == 0;
    eventually("the background release ends", is_idle).await;
    plain.release().await.unwrap();
}

pub(super) async fn every_guard_of_a_replaced_hold_learns_of_the_loss(kind: Kind) {
    let backend = Backend::start(kind).await;
    let client = backend.build(long_timeouts()).await;
    let lock = client.rw_lock("x").fixed_lease(LONG);

    let writer = lock.write().await.unwrap();
    let (shared, plain) = (writer.reenter(), replace(&backend, &client).await);
    assert!(matches!(writer.downgrade().await, Err(Error::Lost(_))));
    assert!(!shared.is_held());
    plain.release().await.unwrap();

    let lock = lock.owner(&client.owner());
    let outer = lock.write().await.unwrap();
    let plain = replace(&backend, &client).await;
    assert!(matches!(lock.write().await, Err(Error::Protocol(_))));
    assert!(!outer.is_held());
    plain.release().await.unwrap();

    // A mutex and a read-write lock are both hashes, so a later request finds the difference.
    let mutex = client.mutex("x").fixed_lease(LONG).owner(&client.owner());
    let outer = mutex.lock().await.unwrap();
    backend.remove("x").await;
    let reader = client.rw_lock("x").read().await.unwrap();
    assert!(!matches!(mutex.try_lock().await.optional(), Ok(Some(_))));
    assert!(!outer.is_held());
    reader.release().await.unwrap();
}
