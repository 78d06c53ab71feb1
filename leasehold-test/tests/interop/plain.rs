//! The plain key format, shared with libraries in Rust, Go, Python and Node.
//!
//! These libraries poll instead of subscribing to releases.

use std::time::Duration;

use leasehold_test::{Library, eventually};
use tokio::time::Instant;

use crate::fixture::{Fixture, LONG_MS, SHORT_MS, TICK, TTL, WAIT_MS, Waiter, cases};

macro_rules! test_libraries {
    ($($module:ident: $library:ident)+) => {$(
        mod $module {
            use super::*;

            cases! { $library, plain: {
                a_holder_excludes_the_other_library
                a_waiter_acquires_after_a_release
                lease_expiry_frees_the_lock
                a_killed_holder_blocks_for_at_most_its_lease
                an_extended_lease_outlasts_its_original_expiry
                a_late_release_keeps_the_other_librarys_lock
                a_foreign_lock_can_be_force_unlocked
            } }
        }
    )+};
}

test_libraries! {
    rslock: Rslock
    redsync: Redsync
    redislock: Redislock
    redis_py: RedisPy
    pottery: Pottery
    redlock: Redlock
}

/// The number of wake-up latency samples.
const ROUNDS: usize = 5;

async fn a_holder_excludes_the_other_library(fixture: &Fixture) -> Option<Duration> {
    let Fixture { holder, other, .. } = fixture;
    let lock = fixture.lock.lease(LONG_MS);
    holder.lock(&lock).await;
    assert!(!other.try_lock(&lock).await, "the lock should be held");
    assert_eq!(other.call("lock", &lock.with("wait", WAIT_MS)).await, false);
    holder.unlock(&lock).await;
    assert!(other.try_lock(&lock).await, "the lock should be free");
    assert!(!holder.try_lock(&lock).await, "the lock should be held");
    None
}

/// Returns the median time from the start of the release until the waiter holds the lock.
async fn a_waiter_acquires_after_a_release(fixture: &Fixture) -> Option<Duration> {
    let lock = fixture.lock.lease(LONG_MS);
    let mut times = vec![];
    for _ in 0..ROUNDS {
        fixture.holder.lock(&lock).await;
        let before = attempts(fixture).await;
        let waiting = Waiter::begin(&fixture.other, &lock);
        eventually("the waiter has tried once", async || {
            attempts(fixture).await > before
        })
        .await;
        let released = fixture.holder.try_call("unlock", &lock).await;
        let released = released.expect("the holder releases").began;
        times.push(Duration::from_nanos(waiting.held().await.ended - released));
        fixture.other.unlock(&lock).await;
    }
    times.sort_unstable();
    Some(times[ROUNDS / 2])
}

/// Counts the commands that any of the libraries uses to acquire a lock.
async fn attempts(fixture: &Fixture) -> u64 {
    let mut sum = 0;
    for command in ["set", "eval", "evalsha"] {
        sum += fixture.server().calls(command).await;
    }
    sum
}

async fn lease_expiry_frees_the_lock(fixture: &Fixture) -> Option<Duration> {
    let started = Instant::now();
    fixture.holder.lock(&fixture.lock.lease(SHORT_MS)).await;
    fixture.assert_expires_within_ttl().await;
    fixture.other.lock(&fixture.lock.lease(LONG_MS)).await;
    let waited = started.elapsed();
    assert!(waited + TICK >= TTL, "{waited:?}");
    None
}

async fn a_killed_holder_blocks_for_at_most_its_lease(fixture: &Fixture) -> Option<Duration> {
    let (driver, victim) = fixture.spawn_peer(fixture.holder.library).await;
    victim.lock(&fixture.lock.lease(SHORT_MS)).await;
    fixture.assert_expires_within_ttl().await;
    let started = Instant::now();
    driver.kill();
    fixture.other.lock(&fixture.lock.lease(LONG_MS)).await;
    Some(started.elapsed())
}

async fn an_extended_lease_outlasts_its_original_expiry(fixture: &Fixture) -> Option<Duration> {
    let Fixture { holder, other, .. } = fixture;
    let (short, long) = (fixture.lock.lease(SHORT_MS), fixture.lock.lease(LONG_MS));
    holder.lock(&short).await;
    assert_eq!(holder.call("extend", &long).await, true);
    let past_expiry = long.with("wait", SHORT_MS + 200);
    assert_eq!(other.call("lock", &past_expiry).await, false);
    holder.unlock(&short).await;
    assert!(other.try_lock(&long).await, "the lock should be free");
    None
}

async fn a_late_release_keeps_the_other_librarys_lock(fixture: &Fixture) -> Option<Duration> {
    let Fixture { holder, other, .. } = fixture;
    let (short, long) = (
        fixture.lock.lease(SHORT_MS / 2),
        fixture.lock.lease(LONG_MS),
    );
    holder.lock(&short).await;
    other.lock(&long).await;
    let late = holder.try_call("unlock", &short).await;
    assert!(late.is_err(), "a late release should fail: {late:?}");
    assert!(
        !holder.other(1).try_lock(&long).await,
        "the lock should be held"
    );
    other.unlock(&long).await;
    None
}

/// Only Leasehold force-unlocks: the other libraries have no such operation.
async fn a_foreign_lock_can_be_force_unlocked(fixture: &Fixture) -> Option<Duration> {
    let (ours, theirs) = match fixture.holder.library {
        Library::Leasehold => (&fixture.holder, &fixture.other),
        _ => (&fixture.other, &fixture.holder),
    };
    let lock = fixture.lock.lease(LONG_MS);
    theirs.lock(&lock).await;
    assert_eq!(ours.call("force_unlock", &lock).await, true);
    assert!(ours.try_lock(&lock).await, "the lock should be free");
    assert!(theirs.try_call("unlock", &lock).await.is_err());
    assert!(
        !theirs.other(1).try_lock(&lock).await,
        "Leasehold should hold the lock"
    );
    None
}
