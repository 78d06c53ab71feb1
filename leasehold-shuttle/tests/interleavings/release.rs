//! Dropped guards, canceled requests and RedLock, which all release without an awaiting caller.

use leasehold_shuttle::shuttle::future::{spawn, yield_now};
use leasehold_shuttle::shuttle::thread;
use leasehold_shuttle::{Client, Memory, OptionalExtension, RedLock, testing};

use super::{client, explore, lock_and_release, two_clients};

/// Closes `client`, and asserts that its store has no lock left.
async fn assert_nothing_is_left(client: Client) {
    assert_eq!(client.clone().close().await.unreleased, 0);
    let keys = testing::keys(&client).unwrap();
    assert!(!keys.iter().any(|key| key == "x"), "{keys:?}");
}

#[test]
fn a_dropped_guard_wakes_the_next_waiter() {
    explore("a_dropped_guard_wakes", async || {
        let (one, two) = two_clients();
        let guard = one.mutex("x").lock().await.unwrap();
        let waiters = [lock_and_release(&one), lock_and_release(&two)];
        thread::spawn(move || drop(guard));
        for waiter in waiters {
            waiter.await.unwrap();
        }
        assert_nothing_is_left(one).await;
    });
}

#[test]
fn an_acquire_does_not_overtake_the_release_of_a_dropped_guard() {
    explore("an_acquire_does_not_overtake", async || {
        let (client, _) = two_clients();
        let mutex = client.mutex("x");
        drop(mutex.lock().await.unwrap());
        assert!(mutex.try_lock().await.optional().unwrap().is_some());
    });
}

/// The cancellation hits the acquire or the release, before or after its request is executed.
#[test]
fn a_canceled_call_leaves_no_lock() {
    explore("a_canceled_call", async || {
        let (one, two) = two_clients();
        let (canceled, rival) = (lock_and_release(&one), lock_and_release(&two));
        yield_now().await;
        canceled.abort();
        let _ = canceled.await;
        rival.await.unwrap();
        assert_nothing_is_left(one).await;
    });
}

/// A round returns at its quorum, so the last vote races with the release or the cancellation.
#[test]
fn a_red_lock_leaves_no_lock_on_any_server() {
    explore("a_red_lock_leaves_no_lock", async || {
        let clients = [(); 3].map(|()| client(&Memory::new()));
        let lock = RedLock::new(&clients, "x");
        lock.lock().await.unwrap().release().await.unwrap();
        drop(lock.lock().await.unwrap());
        let canceled = spawn(async move { lock.lock().await.unwrap().release().await });
        yield_now().await;
        canceled.abort();
        let _ = canceled.await;
        for client in clients {
            assert_nothing_is_left(client).await;
        }
    });
}
