//! Tests that detect planted faults on the memory store, with a paused clock.

use std::pin::pin;
use std::task::{Context, Waker};
use std::time::Duration;

use leasehold::testing::{self, Call, PermitCall};
use leasehold::{Client, Error, LeaseState, Memory, MutexGuard};
use leasehold_test::within;
use tokio::task::JoinHandle;
use tokio::time::{Instant, advance, sleep, timeout};

const SECOND: Duration = Duration::from_secs(1);

fn two_clients() -> (Client, Client) {
    let memory = Memory::new();
    let client = || Client::builder().memory(&memory);
    (client(), client())
}

fn waiter(client: &Client) -> JoinHandle<MutexGuard> {
    let mutex = client.mutex("x");
    tokio::spawn(async move { mutex.lock().await.unwrap() })
}

#[tokio::test(start_paused = true)]
async fn a_released_hold_is_removed_from_the_watchdog() {
    let client = Client::memory();
    let guard = client.mutex("x").lock().await.unwrap();
    guard.release().await.unwrap();
    let stats = testing::stats(&client);
    assert_eq!((stats.watched, stats.renewal_batches), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn a_late_renewal_reply_does_not_revive_a_lost_hold() {
    let client = Client::memory();
    let guard = client.mutex("x").lock().await.unwrap();
    sleep(9 * SECOND).await;
    // The renewal is sent at 10 s, and its reply arrives after the deadline.
    testing::meanwhile(&client, || {
        let mut jump = pin!(advance(25 * SECOND));
        let _ = jump.as_mut().poll(&mut Context::from_waker(Waker::noop()));
    })
    .unwrap();
    sleep(2 * SECOND).await;
    assert_eq!(guard.lease().state(), LeaseState::Lost);
    assert_eq!(testing::stats(&client).renewal_batches, 1);
}

#[tokio::test(start_paused = true)]
async fn a_renewal_detects_a_different_holder() {
    let (one, two) = two_clients();
    let guard = one.mutex("x").lock().await.unwrap();
    assert!(testing::free(&two, "x").unwrap());
    let _next = two.mutex("x").lock().await.unwrap();
    let loss = timeout(11 * SECOND, guard.lost()).await;
    assert!(loss.is_ok(), "the renewal did not report the loss");
}

#[tokio::test(start_paused = true)]
async fn a_renewal_does_not_recreate_a_deleted_lock() {
    let client = Client::builder().key_tracking(false).memory(&Memory::new());
    let _guard = client.mutex("x").lock().await.unwrap();
    assert!(testing::delete(&client, "x").unwrap());
    sleep(11 * SECOND).await;
    assert_eq!(testing::stats(&client).renewal_batches, 1);
    assert!(!client.mutex("x").is_locked().await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn a_waiter_acquires_an_abandoned_lock_when_it_expires() {
    let (one, two) = two_clients();
    let started = Instant::now();
    let _abandoned = one.mutex("x").lock().await.unwrap().forget();
    let next = within("the next acquire", two.mutex("x").lock())
        .await
        .unwrap();
    let took = started.elapsed();
    assert!(took >= 30 * SECOND && took < 31 * SECOND, "{took:?}");
    next.release().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn extend_does_not_shorten_a_lease() {
    let client = Client::memory();
    let mutex = client.mutex("x").fixed_lease(60 * SECOND);
    let guard = mutex.lock().await.unwrap();
    guard.extend(SECOND).await.unwrap();
    let left = mutex.remaining().await.unwrap().unwrap();
    assert!(left > 59 * SECOND, "{left:?}");
}

#[tokio::test(start_paused = true)]
async fn a_duplicate_acquire_is_idempotent() {
    let client = Client::memory();
    let guard = client.mutex("x").lock().await.unwrap();
    let duplicate = Call::Acquire {
        name: "x".to_owned(),
        hold: guard.hold_id().clone(),
        count: 1,
        ttl: 30 * SECOND,
    };
    testing::call(&client, &duplicate).await.unwrap();
    let count = client.mutex("x").hold_count(guard.hold_id()).await;
    assert_eq!(count.unwrap(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_reentrant_lock_is_held_until_its_last_release() {
    let client = Client::memory();
    let mutex = client.mutex("x").owner(&client.owner());
    let (first, second) = (mutex.lock().await.unwrap(), mutex.lock().await.unwrap());
    first.release().await.unwrap();
    assert!(mutex.is_locked().await.unwrap());
    second.release().await.unwrap();
    assert!(!mutex.is_locked().await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn a_released_hold_cannot_be_adopted() {
    let client = Client::memory();
    let mutex = client.mutex("x");
    let guard = mutex.lock().await.unwrap();
    let hold = guard.hold_id().clone();
    guard.release().await.unwrap();
    let adopted = mutex.adopt(hold).await;
    assert!(matches!(adopted, Err(Error::Lost(_))), "{adopted:?}");
}

#[tokio::test(start_paused = true)]
async fn a_woken_waiter_finds_the_lock_free() {
    let (one, two) = two_clients();
    let held = one.mutex("x").lock().await.unwrap();
    let next = waiter(&two);
    sleep(SECOND).await;
    let released = Instant::now();
    held.release().await.unwrap();
    let _guard = next.await.unwrap();
    assert_eq!(released.elapsed(), Duration::ZERO);
    assert_eq!(testing::stats(&two).woken_by_timer, 0);
}

#[tokio::test(start_paused = true)]
async fn a_release_before_the_subscription_is_not_missed() {
    let (one, two) = two_clients();
    let _held = one.mutex("x").lock().await.unwrap();
    let started = Instant::now();
    testing::meanwhile(&two, move || assert!(testing::free(&one, "x").unwrap())).unwrap();
    let _guard = two.mutex("x").lock().await.unwrap();
    assert_eq!(started.elapsed(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn a_canceled_waiter_does_not_block_the_next() {
    let (one, two) = two_clients();
    let held = one.mutex("x").lock().await.unwrap();
    let first = waiter(&two);
    sleep(SECOND).await;
    let second = waiter(&two);
    sleep(SECOND).await;
    first.abort();
    assert!(first.await.is_err());
    held.release().await.unwrap();
    let released = Instant::now();
    let _guard = within("the second waiter", second).await.unwrap();
    assert_eq!(released.elapsed(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn a_duplicate_acquire_returns_the_same_token() {
    let client = Client::memory();
    let guard = client.mutex("x").fenced().lock().await.unwrap();
    let duplicate = Call::AcquireFenced {
        name: "x".to_owned(),
        hold: guard.hold_id().clone(),
        count: 1,
        ttl: 30 * SECOND,
    };
    sleep(SECOND).await;
    let reply = testing::call(&client, &duplicate).await.unwrap();
    assert_eq!(reply.token, guard.token());
}

#[tokio::test(start_paused = true)]
async fn tokens_increase_after_the_store_loses_its_data() {
    let client = Client::memory();
    let mutex = client.mutex("x").fenced();
    let first = mutex.lock().await.unwrap();
    let before = first.token();
    first.release().await.unwrap();
    for key in testing::keys(&client).unwrap() {
        testing::delete(&client, &key).unwrap();
    }
    sleep(SECOND).await;
    let second = mutex.lock().await.unwrap();
    assert!(second.token() > before, "{:?} {before:?}", second.token());
}

#[tokio::test(start_paused = true)]
async fn a_duplicate_permit_acquire_is_idempotent() {
    let client = Client::memory();
    let semaphore = client.permit_semaphore("x");
    semaphore.set_permits(5).await.unwrap();
    let permits = semaphore.acquire_many(2).await.unwrap();
    let duplicate = PermitCall::Acquire {
        name: "x".to_owned(),
        hold: permits.hold_id().clone(),
        ttl: 30 * SECOND,
    };
    testing::call(&client, &Call::Permits(duplicate))
        .await
        .unwrap();
    assert_eq!(semaphore.available_permits().await.unwrap(), 3);
    permits.release().await.unwrap();
    assert_eq!(semaphore.available_permits().await.unwrap(), 5);
}

#[tokio::test(start_paused = true)]
async fn releasing_an_expired_permit_does_not_add_a_permit() {
    let client = Client::memory();
    let semaphore = client.permit_semaphore("x");
    semaphore.set_permits(1).await.unwrap();
    let late = semaphore.clone().fixed_lease(SECOND).acquire().await;
    let next = semaphore.acquire().await.unwrap();
    assert!(late.unwrap().release().await.is_err());
    sleep(SECOND).await;
    assert!(semaphore.try_acquire().await.unwrap().is_none());
    next.release().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn releasing_a_read_lock_keeps_the_owners_write_lock() {
    let (one, two) = two_clients();
    let lock = one.rw_lock("x").owner(&one.owner());
    let _writer = lock.write().await.unwrap();
    lock.read().await.unwrap().release().await.unwrap();
    assert!(two.rw_lock("x").try_read().await.unwrap().is_none());
}

#[tokio::test(start_paused = true)]
async fn a_read_renewal_does_not_shorten_other_leases() {
    let (one, two) = two_clients();
    let lock = one.rw_lock("x").fixed_lease(60 * SECOND);
    let _long = lock.read().await.unwrap();
    let _short = two.rw_lock("x").ttl(9 * SECOND).read().await.unwrap();
    // The first renewal is due after three seconds.
    sleep(4 * SECOND).await;
    let left = lock.remaining().await.unwrap().unwrap();
    assert!(left > 50 * SECOND, "{left:?}");
}

#[tokio::test(start_paused = true)]
async fn a_downgrade_wakes_waiting_readers() {
    let (one, two) = two_clients();
    let writer = one.rw_lock("x").write().await.unwrap();
    let lock = two.rw_lock("x");
    let next = tokio::spawn(async move { lock.read().await.unwrap() });
    sleep(SECOND).await;
    let started = Instant::now();
    let _reader = writer.downgrade().await.unwrap();
    let _next = next.await.unwrap();
    assert_eq!(started.elapsed(), Duration::ZERO);
}

/// Queues `count` waiters for the fair lock, in order.
async fn fair_waiters(client: &Client, count: usize) -> Vec<JoinHandle<MutexGuard>> {
    let mut waiters = vec![];
    for _ in 0..count {
        let mutex = client.fair_mutex("x");
        waiters.push(tokio::spawn(async move { mutex.lock().await.unwrap() }));
        sleep(SECOND / 100).await;
    }
    waiters
}

#[tokio::test(start_paused = true)]
async fn a_fair_release_wakes_the_first_waiter() {
    let (one, two) = two_clients();
    let guard = one.fair_mutex("x").lock().await.unwrap();
    let mut waiters = fair_waiters(&two, 3).await;
    guard.release().await.unwrap();
    let first = timeout(SECOND / 10, waiters.remove(0)).await;
    first
        .expect("the first waiter is woken")
        .unwrap()
        .release()
        .await
        .unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_dead_waiter_expires_from_the_fair_queue() {
    let (one, two) = two_clients();
    let guard = one.fair_mutex("x").lock().await.unwrap();
    // This waiter joins the queue and never sends a heartbeat.
    let dead = Call::FairAcquire {
        name: "x".to_owned(),
        hold: "71b96ce8-2746-4f0c-9d6e-0d7c1f3a5b11:1".parse().unwrap(),
        count: 1,
        ttl: 30 * SECOND,
        place: Some(5 * SECOND),
    };
    testing::call(&one, &dead).await.unwrap();
    let mut waiters = fair_waiters(&two, 1).await;
    guard.release().await.unwrap();
    let next = timeout(8 * SECOND, waiters.remove(0)).await;
    next.expect("the next waiter acquires")
        .unwrap()
        .release()
        .await
        .unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_multi_lock_is_acquired_only_if_all_members_are_free() {
    let (one, two) = two_clients();
    let guard = one.mutex("y").lock().await.unwrap();
    let all = two.multi_lock(["x", "y"]);
    assert!(all.try_lock().await.unwrap().is_none());
    guard.release().await.unwrap();
    assert!(all.try_lock().await.unwrap().is_some());
}

#[tokio::test(start_paused = true)]
async fn losing_one_member_releases_the_others() {
    let (one, two) = two_clients();
    let guard = one.multi_lock(["x", "y"]).lock().await.unwrap();
    assert!(testing::delete(&one, "x").unwrap());
    guard.lost().await;
    sleep(SECOND).await;
    assert!(!two.mutex("y").is_locked().await.unwrap());
}
