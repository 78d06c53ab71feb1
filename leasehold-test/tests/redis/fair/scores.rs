//! Queue scores: the deadlines after which Java clients treat a waiter as dead.

use std::collections::HashMap;

use leasehold_test::Random;

use crate::fair::fixture::{Fixture, JAVA_WAIT, SCORE_TTL, TOLERANCE, WAITER_TTL, java, ours};

/// The default wait timeout of a Java client, in ms.
const DEFAULT_WAIT: i64 = JAVA_WAIT;

/// Returns a fixture whose lock a Leasehold client holds, and the hold ID.
async fn held() -> (Fixture, String) {
    let (fixture, holder) = (Fixture::new().await, ours(0));
    assert!(fixture.acquire(&holder).await);
    (fixture, holder)
}

#[tokio::test]
async fn java_clients_skip_dead_waiters_after_six_waiter_ttls() {
    let (fixture, holder) = held().await;
    let dead = [1, 2, 3].map(ours);
    for hold in &dead {
        assert!(!fixture.acquire(hold).await);
    }
    let next = java(1);
    assert!(!fixture.java("acquire", &next, DEFAULT_WAIT, 0).await);
    // The deadline counts from the last heartbeat, regardless of earlier waiting.
    fixture.age(WAITER_TTL / 3).await;
    assert_eq!(fixture.heartbeat(&dead).await, "[true, true, true]");
    fixture.release(&holder).await;
    fixture.age(SCORE_TTL - TOLERANCE).await;
    assert!(!fixture.java("acquire", &next, DEFAULT_WAIT, 0).await);
    fixture.age(TOLERANCE).await;
    assert!(fixture.java("acquire", &next, DEFAULT_WAIT, 0).await);
}

#[tokio::test]
async fn java_clients_skip_a_dead_waiter_queued_behind_a_java_waiter() {
    let (fixture, holder) = held().await;
    let (first, dead, next) = (java(1), ours(1), java(2));
    assert!(!fixture.java("acquire", &first, DEFAULT_WAIT, 0).await);
    fixture.age(100_000).await;
    assert!(!fixture.acquire(&dead).await);
    assert!(!fixture.java("acquire", &next, DEFAULT_WAIT, 0).await);
    fixture.release(&holder).await;
    assert!(fixture.java("acquire", &first, DEFAULT_WAIT, 0).await);
    fixture.release(&first).await;
    assert!(!fixture.java("acquire", &next, DEFAULT_WAIT, 0).await);
    fixture.age(SCORE_TTL).await;
    assert!(fixture.java("acquire", &next, DEFAULT_WAIT, 0).await);
}

#[tokio::test]
async fn java_clients_skip_a_first_waiter_that_never_acquires() {
    let (fixture, holder) = held().await;
    let (turn, next) = (ours(1), java(1));
    assert!(!fixture.acquire(&turn).await);
    assert!(!fixture.java("acquire", &next, DEFAULT_WAIT, 0).await);
    fixture.release(&holder).await;
    // The client sends heartbeats, but the waiting future is not polled.
    for _ in 0..2 {
        fixture.age(WAITER_TTL / 3).await;
        assert_eq!(
            fixture.heartbeat(std::slice::from_ref(&turn)).await,
            "[true]"
        );
    }
    fixture.age(SCORE_TTL - 2 * (WAITER_TTL / 3)).await;
    assert!(fixture.java("acquire", &next, DEFAULT_WAIT, 0).await);
}

#[tokio::test]
async fn a_java_clock_may_be_ahead_by_five_waiter_ttls() {
    let (fixture, holder) = held().await;
    let waiting = ours(1);
    assert!(!fixture.acquire(&waiting).await);
    fixture.age(WAITER_TTL - TOLERANCE).await;
    fixture.release(&holder).await;
    assert!(
        !fixture
            .java("try", &java(1), DEFAULT_WAIT, 5 * WAITER_TTL)
            .await
    );
    assert_eq!(fixture.queue().await, [&*waiting]);
    assert!(fixture.acquire(&waiting).await);
}

/// A Java client that acquires the lock subtracts its timeout from every score.
#[tokio::test]
async fn java_clients_with_long_timeouts_do_not_evict_leasehold_waiters() {
    let (fixture, mut holder) = held().await;
    let wait = 3 * DEFAULT_WAIT;
    let (first, second, waiting) = (java(1), java(2), ours(1));
    for owner in [&first, &second] {
        assert!(!fixture.java("acquire", owner, wait, 0).await);
    }
    assert!(!fixture.acquire(&waiting).await);
    for next in [first, second] {
        fixture.age(WAITER_TTL / 3).await;
        fixture.heartbeat(std::slice::from_ref(&waiting)).await;
        fixture.release(&holder).await;
        assert!(fixture.java("acquire", &next, wait, 0).await);
        assert!(!fixture.java("try", &java(3), DEFAULT_WAIT, 0).await);
        assert_eq!(fixture.queue().await.last(), Some(&waiting));
        holder = next;
    }
    fixture.release(&holder).await;
    assert!(fixture.acquire(&waiting).await);
}

/// Java clients remove a dead waiter from the queue but not from the heartbeat set.
#[tokio::test]
async fn a_waiter_evicted_by_java_does_not_affect_later_scores() {
    let (fixture, holder) = held().await;
    let (dead, first, waiting) = (ours(1), java(1), ours(2));
    assert!(!fixture.acquire(&dead).await);
    assert!(!fixture.java("acquire", &first, DEFAULT_WAIT, 0).await);
    fixture.age(SCORE_TTL).await;
    assert!(!fixture.java("acquire", &first, DEFAULT_WAIT, 0).await);
    assert_eq!(fixture.queue().await, [&*first]);
    assert!(!fixture.acquire(&waiting).await);
    fixture.heartbeat(std::slice::from_ref(&waiting)).await;
    fixture.release(&holder).await;
    assert!(fixture.java("acquire", &first, DEFAULT_WAIT, 0).await);
    assert!(!fixture.java("try", &java(2), DEFAULT_WAIT, 0).await);
    assert_eq!(fixture.queue().await, [&*waiting]);
}

#[tokio::test]
async fn heartbeats_in_a_mixed_queue_use_few_commands() {
    let (fixture, _holder) = held().await;
    let holds: Vec<_> = (1..300).map(ours).collect();
    for (number, hold) in (0..).zip(&holds) {
        if number % 50 == 0 {
            fixture
                .java("acquire", &java(number), DEFAULT_WAIT, 0)
                .await;
        }
        fixture.acquire(hold).await;
    }
    let zset_calls = async || {
        let reads = fixture.server.calls("zscore").await;
        reads + fixture.server.calls("zadd").await + fixture.server.calls("zrangebyscore").await
    };
    let before = zset_calls().await;
    assert!(!fixture.heartbeat(&holds).await.contains("false"));
    assert!(zset_calls().await - before < 8);
}

/// A Java client in the queue.
struct JavaWaiter {
    /// The wait timeout, in ms.
    wait: i64,
    /// The time from which the timeout is guaranteed: the earliest arrival among this waiter and
    /// the Java waiters ahead of it. Each adds to its predecessor's older score, and those in
    /// between may dequeue.
    since: i64,
}

/// Redisson: `RedissonFairLockTest` (`testWaitTimeoutDrift`, `testLockAcquiredTimeoutDrift`,
/// `testFirstThreadDeathTimeoutDrift`).
#[tokio::test]
async fn scores_stay_in_bounds_in_a_random_mixed_queue() {
    let (fixture, mut holder) = held().await;
    let mut random = Random::seeded("neither_side_shifts_the_other");
    let (mut java_waiters, mut now) = (HashMap::<String, JavaWaiter>::new(), 0);
    for number in 1..300 {
        let queue = fixture.queue().await;
        let waits = |waiter: &String| java_waiters.get(waiter).map(|java| java.wait);
        let step = random.between(0, 10);
        match step {
            0..4 if queue.len() < 8 => match random.between(0, 2) {
                0 => assert!(!fixture.acquire(&ours(number)).await),
                _ => {
                    let wait = *random.one_of(&[DEFAULT_WAIT, DEFAULT_WAIT, 60_000]);
                    let before = queue.iter().filter_map(|waiter| java_waiters.get(waiter));
                    let since = before.fold(now, |since, java| since.min(java.since));
                    assert!(!fixture.java("acquire", &java(number), wait, 0).await);
                    java_waiters.insert(java(number), JavaWaiter { wait, since });
                }
            },
            4 if !queue.is_empty() => {
                let waiter = random.one_of(&queue);
                match waits(waiter) {
                    None => _ = fixture.release(waiter).await,
                    Some(wait) => _ = fixture.java("leave", waiter, wait, 0).await,
                }
            }
            5..8 if !queue.is_empty() => {
                fixture.release(&holder).await;
                holder.clone_from(&queue[0]);
                let has = match waits(&holder) {
                    None => fixture.acquire(&holder).await,
                    Some(wait) => fixture.java("acquire", &holder, wait, 0).await,
                };
                assert!(has, "{holder} is first in {queue:?}");
            }
            8 => {
                now += WAITER_TTL / 3;
                fixture.age(WAITER_TTL / 3).await;
                let mut ours = queue.clone();
                ours.retain(|waiter| !java_waiters.contains_key(waiter));
                fixture.heartbeat(&ours).await;
            }
            _ => {}
        }
        let (queue, scores) = (fixture.queue().await, fixture.scores().await);
        for (place, (waiter, score)) in queue.iter().zip(&scores).enumerate() {
            let (score, java) = (score.unwrap(), java_waiters.get(waiter));
            // A Java waiter dequeues when it times out or Redisson would consider it dead.
            if let Some(java) = java.filter(|java| java.since + java.wait <= now) {
                fixture.java("leave", waiter, java.wait, 0).await;
                break;
            }
            let least = java.map_or(0, |java| java.since + java.wait - now);
            // After a heartbeat at or ahead of this position, the bound is that of a Java-only
            // queue. Otherwise the score may still include departed waiters, in a queue of at most
            // eight.
            let mut until = queue.iter().take(place + 1);
            let refreshed = step == 8 && until.any(|waiter| !java_waiters.contains_key(waiter));
            let places = if refreshed { place + 2 } else { 9 };
            let most = SCORE_TTL + JAVA_WAIT * i64::try_from(places).unwrap();
            assert!(
                score > least - fixture.elapsed() - 5 && score <= most,
                "{number}: {place}, {least} to {most}, of {scores:?} in {queue:?}"
            );
        }
    }
}
