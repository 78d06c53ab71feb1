//! Fair locks whose queue contains both Leasehold and Redisson waiters.

use std::time::Duration;

use leasehold_test::{Library, Peer, eventually};
use tokio::time::Instant;

use crate::fixture::{Fixture, LONG_MS, SHORT_MS, WAIT_MS, Waiter, cases};

/// The waiter TTL of Leasehold waiters, in ms.
const WAITER_TTL_MS: u64 = 2_000;
/// The wait timeout of the Redisson waiters that are killed, in ms.
const WAIT_TIMEOUT_MS: u64 = 3_000;

cases! { Redisson, fair: {
    a_mixed_queue_keeps_its_order
    a_killed_waiter_is_skipped
    several_killed_waiters_are_skipped
    a_waiter_that_times_out_leaves_the_queue
    try_lock_does_not_jump_the_queue
} }

/// Starts a waiter and waits until it is queued at `position`.
async fn enqueue(fixture: &Fixture, peer: &Peer, position: u64) -> Waiter {
    let waiting = Waiter::begin(peer, &fixture.lock);
    wait_for_queue_length(fixture, position).await;
    waiting
}

async fn wait_for_queue_length(fixture: &Fixture, length: u64) {
    let queue = ["LLEN", "redisson_lock_queue:{it}"];
    eventually("the queue has the expected length", async || {
        fixture.server().query::<u64>(&queue).await == length
    })
    .await;
}

pub(crate) async fn a_mixed_queue_keeps_its_order(fixture: &Fixture) -> Option<Duration> {
    let Fixture {
        holder,
        other,
        lock,
        ..
    } = fixture;
    holder.lock(lock).await;
    let mut queue = vec![];
    for position in 1..=6 {
        let side = if position % 2 == 0 { holder } else { other };
        let peer = side.other(position);
        queue.push((enqueue(fixture, &peer, position).await, peer));
    }
    holder.unlock(lock).await;
    let mut last = 0;
    for (waiting, peer) in queue {
        let held = waiting.held().await.ended;
        assert!(held > last, "the waiters acquired out of order");
        last = held;
        peer.unlock(lock).await;
    }
    wait_for_queue_length(fixture, 0).await;
    None
}

pub(crate) async fn a_killed_waiter_is_skipped(fixture: &Fixture) -> Option<Duration> {
    skip_killed_waiters(fixture, 1).await
}

async fn several_killed_waiters_are_skipped(fixture: &Fixture) -> Option<Duration> {
    skip_killed_waiters(fixture, 3).await
}

/// Kills the first `killed` waiters and checks that the rest acquire in order. Returns how long the
/// first live waiter was delayed.
async fn skip_killed_waiters(fixture: &Fixture, killed: u64) -> Option<Duration> {
    let library = fixture.other.library;
    let (driver, victim) = fixture.spawn_peer(library).await;
    let lock = fixture.lock.with("place", WAITER_TTL_MS);
    let (dead, bound) = match library {
        // A queue entry expires six waiter TTLs after its last heartbeat, at any position.
        Library::Leasehold => (lock.clone(), 6 * WAITER_TTL_MS),
        // Redisson's entries expire in sequence, starting at the end of the holder's lease.
        _ => (
            lock.with("wait", WAIT_TIMEOUT_MS),
            SHORT_MS + killed * WAIT_TIMEOUT_MS,
        ),
    };
    fixture.holder.lock(&lock).await;
    // A new JVM loads its classes on this call, before the victims' timeouts start.
    assert!(!victim.try_lock(&lock).await, "the lock is held");
    let mut waiting = vec![];
    for position in 1..=killed {
        waiting.push(Waiter::begin(&victim.other(position), &dead));
        wait_for_queue_length(fixture, position).await;
    }
    let deadlines = "redisson_lock_timeout:{it}";
    fixture
        .assert_deadlines_within(deadlines, killed, bound)
        .await;
    let next = fixture.holder.other(1);
    let first = Waiter::begin(&next, &lock);
    wait_for_queue_length(fixture, killed + 1).await;
    let mut behind = vec![];
    for position in 2..=4 {
        let side = [&fixture.other, &fixture.holder][usize::from(position % 2 == 1)];
        let peer = side.other(position);
        behind.push((Waiter::begin(&peer, &lock), peer));
        wait_for_queue_length(fixture, killed + position).await;
    }
    driver.kill();
    drop(waiting);
    let started = Instant::now();
    fixture.holder.unlock(&lock).await;
    let mut last = first.held().await.ended;
    let waited = started.elapsed();
    next.unlock(&lock).await;
    for (waiting, peer) in behind {
        let held = waiting.held().await.ended;
        assert!(held > last, "the waiters acquired out of order");
        last = held;
        peer.unlock(&lock).await;
    }
    Some(waited)
}

async fn a_waiter_that_times_out_leaves_the_queue(fixture: &Fixture) -> Option<Duration> {
    let Fixture {
        holder,
        other,
        lock,
        ..
    } = fixture;
    holder.lock(&lock.lease(LONG_MS)).await;
    let next = enqueue(fixture, &other.other(1), 1).await;
    assert_eq!(other.call("lock", &lock.with("wait", WAIT_MS)).await, false);
    assert_eq!(
        holder
            .other(1)
            .call("lock", &lock.with("wait", WAIT_MS))
            .await,
        false
    );
    wait_for_queue_length(fixture, 1).await;
    holder.unlock(lock).await;
    next.held().await;
    None
}

async fn try_lock_does_not_jump_the_queue(fixture: &Fixture) -> Option<Duration> {
    let (driver, first) = fixture.spawn_peer(fixture.other.library).await;
    fixture.holder.lock(&fixture.lock.lease(LONG_MS)).await;
    let waiting = enqueue(fixture, &first, 1).await;
    // Pause the first waiter, so that the lock is free while the queue is not empty.
    driver.pause();
    fixture.holder.unlock(&fixture.lock).await;
    assert!(
        !fixture.holder.try_lock(&fixture.lock).await,
        "try_lock jumped the queue"
    );
    driver.resume();
    waiting.held().await;
    assert!(!fixture.holder.try_lock(&fixture.lock).await);
    None
}
