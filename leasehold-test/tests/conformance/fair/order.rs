//! The order in which waiters acquire the lock.

use std::sync::{Arc, Mutex};

use leasehold::testing::stats;
use leasehold_test::timing::{LEASE, assert_no_timer_wake, at_once};
use leasehold_test::{Backend, Kind, LONG, limit, spawn};
use tokio::time::{Instant, timeout};

use super::{assert_no_leaks, settle, waiter};

/// Redisson: `RedissonFairLockTest` (`testConcurrency_MultiInstance_Ordering`).
pub(super) async fn waiters_of_several_clients_acquire_in_fifo_order(kind: Kind) {
    const WAITERS: usize = 12;
    let store = Backend::start(kind).await;
    let clients = [
        store.client().await,
        store.client().await,
        store.client().await,
    ];
    let guard = clients[0].fair_mutex("m").lock().await.unwrap();
    let order = Arc::new(Mutex::new(vec![]));
    let mut waiters = vec![];
    for number in 0..WAITERS {
        let client = &clients[number * 5 % 3];
        // Every second waiter has an owner, which re-enters ahead of the queue.
        let reenters = number % 2 == 1;
        let mut mutex = client.fair_mutex("m");
        if reenters {
            mutex = mutex.owner(&client.owner());
        }
        let waiting = waiter(client, &mutex).await;
        let order = Arc::clone(&order);
        waiters.push(spawn(async move {
            let guard = waiting.await.unwrap();
            if reenters {
                mutex.lock().await.unwrap().release().await.unwrap();
            }
            order.lock().unwrap().push(number);
            guard.release().await.unwrap();
        }));
    }
    guard.release().await.unwrap();
    for waiter in waiters {
        waiter.await.unwrap();
    }
    assert_eq!(*order.lock().unwrap(), (0..WAITERS).collect::<Vec<_>>());
    for client in &clients {
        assert_no_leaks(&store, client).await;
    }
}

/// Redisson: `RedissonNonReentrantLockTest` (`testContendingThreadBlocksAndAcquiresOnRelease`).
pub(super) async fn a_release_wakes_only_the_next_waiter(kind: Kind) {
    let store = Backend::start(kind).await;
    let (one, two) = store.clients().await;
    let mut guard = one.fair_mutex("m").lock().await.unwrap();
    let mut waiters = vec![];
    for client in [&two, &one, &two, &one] {
        waiters.push(waiter(client, &client.fair_mutex("m")).await);
    }
    let woken = || stats(&one).woken_by_message + stats(&two).woken_by_message;
    for (number, waiter) in (0..).zip(waiters) {
        assert_eq!(woken(), number);
        guard.release().await.unwrap();
        guard = waiter.await.unwrap();
        settle().await;
        assert_eq!(woken(), number + 1, "each release wakes one waiter");
    }
    for seen in [stats(&one), stats(&two)] {
        assert_eq!((seen.woken_by_timer, seen.woken_by_gap), (0, 0));
    }
    guard.release().await.unwrap();
    assert_no_leaks(&store, &two).await;
}

/// Redisson: `RedissonFairLockTest` (`testGetHoldCount`, `testReentrancy`).
pub(super) async fn an_owner_reenters_while_others_wait(kind: Kind) {
    let store = Backend::start(kind).await;
    let (one, two) = store.clients().await;
    let owner = one.owner();
    let mutex = one.fair_mutex("m").owner(&owner);
    let outer = mutex.lock().await.unwrap();
    let waiting = waiter(&two, &two.fair_mutex("m")).await;
    let begun = Instant::now();
    let inner = mutex.lock().await.unwrap();
    assert!(begun.elapsed() < at_once(kind));
    assert_eq!(mutex.hold_count(&owner).await.unwrap(), 2);
    inner.release().await.unwrap();
    assert!(mutex.is_held_by(&owner).await.unwrap());
    assert!(!waiting.is_finished());
    outer.release().await.unwrap();
    waiting.await.unwrap().release().await.unwrap();
    assert_no_leaks(&store, &two).await;
}

/// Redisson: `RedissonFairLockTest` (`testForceUnlock`).
pub(super) async fn force_unlock_passes_the_lock_to_the_first_waiter(kind: Kind) {
    let store = Backend::start(kind).await;
    let (one, two) = store.clients().await;
    let guard = one.fair_mutex("m").lock().await.unwrap();
    // No heartbeat can wake a waiter before the hang guard fires.
    let first = waiter(&two, &two.fair_mutex("m").keep_place(LONG)).await;
    let second = waiter(&one, &one.fair_mutex("m").keep_place(LONG)).await;
    assert!(two.fair_mutex("m").force_unlock().await.unwrap());
    let first = timeout(at_once(kind), first).await;
    let first = first
        .expect("the first waiter is woken immediately")
        .unwrap();
    assert_no_timer_wake(&two);
    assert!(!second.is_finished());
    first.release().await.unwrap();
    second.await.unwrap().release().await.unwrap();
    assert!(guard.release().await.is_err());
    assert!(!one.fair_mutex("m").force_unlock().await.unwrap());
    assert_no_leaks(&store, &one).await;
}

pub(super) async fn a_fenced_lock_is_fair_and_its_tokens_increase(kind: Kind) {
    let store = Backend::start(kind).await;
    let (one, two) = store.clients().await;
    let guard = one.fair_mutex("m").fenced().lock().await.unwrap();
    let first = waiter(&two, &two.fair_mutex("m").fenced()).await;
    let second = waiter(&one, &one.fair_mutex("m").fenced()).await;
    let mut last = guard.token().unwrap();
    guard.release().await.unwrap();
    for waiting in [first, second] {
        let guard = waiting.await.unwrap();
        assert!(guard.token().unwrap() > last);
        last = guard.token().unwrap();
        guard.release().await.unwrap();
    }
}

/// Redisson: `RedissonFairLockTest` (`testExpire`, `testAutoExpire`).
pub(super) async fn lease_expiry_passes_the_lock_to_the_first_waiter(kind: Kind) {
    let store = Backend::start(kind).await;
    let (one, two) = store.clients().await;
    let left = one.fair_mutex("m").fixed_lease(LEASE);
    let left = left.lock().await.unwrap().forget();
    let first = waiter(&two, &two.fair_mutex("m")).await;
    let second = waiter(&one, &one.fair_mutex("m")).await;
    let first = timeout(limit(kind, LEASE), first).await;
    let first = first.expect("the expiry wakes the first waiter").unwrap();
    assert!(!second.is_finished() && first.hold_id() != &left);
    first.release().await.unwrap();
    second.await.unwrap().release().await.unwrap();
}
