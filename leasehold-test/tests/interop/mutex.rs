//! Exclusive locks shared with Redisson.

use std::time::Duration;

use leasehold_test::{Library, Object, Server, TaskSet, eventually, long_timeouts};
use tokio::time::Instant;

use crate::fixture::{Fixture, LONG_MS, SHORT_MS, TICK, TTL, WAIT_MS, cases, shared_peer};
use crate::topology::Topology;

/// The number of wake-up latency samples.
const ROUNDS: usize = 9;

cases! { Redisson, mutex fenced spin fair: {
    a_holder_excludes_the_other_library
    a_release_wakes_a_waiter
    hold_counts_are_compatible
    lease_expiry_frees_the_lock
    a_killed_holder_blocks_for_at_most_its_ttl
    force_unlock_frees_the_other_librarys_lock
    a_stale_holder_does_not_renew_the_next_holders_lock
} }

cases! { Redisson, async_mutex async_fair: {
    a_holder_excludes_the_other_library
    a_release_wakes_a_waiter
    lease_expiry_frees_the_lock
    a_killed_holder_blocks_for_at_most_its_ttl
    a_stale_holder_does_not_renew_the_next_holders_lock
} }

pub(crate) async fn a_holder_excludes_the_other_library(fixture: &Fixture) -> Option<Duration> {
    let Fixture {
        holder,
        other,
        lock,
        ..
    } = fixture;
    holder.lock(lock).await;
    assert!(!other.try_lock(lock).await, "the lock should be held");
    assert_eq!(other.call("lock", &lock.with("wait", WAIT_MS)).await, false);
    assert_eq!(other.call("locked", lock).await, true);
    holder.unlock(lock).await;
    assert!(other.try_lock(lock).await, "the lock should be free");
    assert!(!holder.try_lock(lock).await, "the lock should be held");
    other.unlock(lock).await;
    assert_eq!(holder.call("locked", lock).await, false);
    None
}

/// Returns the median time from the start of the release until the waiter holds the lock.
pub(crate) async fn a_release_wakes_a_waiter(fixture: &Fixture) -> Option<Duration> {
    let lock = fixture.lock.lease(LONG_MS);
    // Rule out every wake-up but the release notification.
    let wanted = match fixture.kind.as_str() {
        // A waiter's heartbeat also notifies the head of the queue.
        "fair" => fixture.lock.with("place", LONG_MS),
        // Without a timeout, Redisson's multi-lock retries every few seconds.
        "multi" => fixture.lock.with("wait", LONG_MS),
        _ => fixture.lock.clone(),
    };
    let mut times = vec![];
    for _ in 0..ROUNDS {
        fixture.holder.lock(&lock).await;
        let waiting = fixture.start_waiter(&fixture.other, &wanted).await;
        let released = fixture.holder.try_call("unlock", &lock).await;
        let released = released.expect("the holder releases").began;
        times.push(Duration::from_nanos(waiting.held().await.ended - released));
        if fixture.other.library == Library::Leasehold {
            // Its release would count the old subscription as a client to yield to in a later
            // round, and a waiter that yields tries only once.
            eventually("the waiter has unsubscribed", async || {
                let channels = fixture.server().channels().await;
                channels.iter().all(|name| name.starts_with("__sentinel__"))
            })
            .await;
        }
        fixture.other.unlock(&lock).await;
    }
    times.sort_unstable();
    Some(times[ROUNDS / 2])
}

pub(crate) async fn hold_counts_are_compatible(fixture: &Fixture) -> Option<Duration> {
    let Fixture {
        holder,
        other,
        lock,
        ..
    } = fixture;
    for _ in 0..3 {
        holder.lock(lock).await;
    }
    assert_eq!(holder.call("holds", lock).await, 3);
    assert_eq!(other.call("holds", lock).await, 0);
    let counts: Vec<String> = fixture.server().query(&["HVALS", "it"]).await;
    assert_eq!(counts, ["3"]);
    for count in [2, 1] {
        holder.unlock(lock).await;
        assert_eq!(holder.call("holds", lock).await, count);
        assert!(!other.try_lock(lock).await, "{count} holds remain");
    }
    holder.unlock(lock).await;
    assert!(other.try_lock(lock).await, "all holds were released");
    None
}

async fn lease_expiry_frees_the_lock(fixture: &Fixture) -> Option<Duration> {
    let lock = fixture.lock.lease(SHORT_MS);
    let started = Instant::now();
    fixture.holder.lock(&lock).await;
    let left = fixture.other.call("left", &lock).await.as_u64();
    assert!(
        left.is_some_and(|left| (1..=SHORT_MS).contains(&left)),
        "{left:?}"
    );
    fixture.other.lock(&fixture.lock).await;
    let waited = started.elapsed();
    assert!(waited + TICK >= TTL, "{waited:?}");
    let late = fixture.holder.try_call("unlock", &lock).await;
    assert!(late.is_err(), "a late release should fail: {late:?}");
    fixture.other.unlock(&fixture.lock).await;
    None
}

pub(crate) async fn a_killed_holder_blocks_for_at_most_its_ttl(
    fixture: &Fixture,
) -> Option<Duration> {
    let (driver, victim) = fixture.spawn_peer(fixture.holder.library).await;
    victim.lock(&fixture.lock).await;
    let waiting = fixture.start_waiter(&fixture.other, &fixture.lock).await;
    fixture.assert_expires_within_ttl().await;
    let started = Instant::now();
    driver.kill();
    waiting.held().await;
    Some(started.elapsed())
}

pub(crate) async fn force_unlock_frees_the_other_librarys_lock(
    fixture: &Fixture,
) -> Option<Duration> {
    let Fixture {
        holder,
        other,
        lock,
        ..
    } = fixture;
    holder.lock(&lock.lease(LONG_MS)).await;
    let waiting = fixture.start_waiter(&other.other(1), lock).await;
    assert_eq!(other.call("force_unlock", lock).await, true);
    waiting.held().await;
    assert!(holder.try_call("unlock", lock).await.is_err());
    assert_eq!(holder.call("force_unlock", lock).await, true);
    assert_eq!(holder.call("force_unlock", lock).await, false);
    None
}

/// After its key is deleted, the first holder still considers the lock held for a while.
async fn a_stale_holder_does_not_renew_the_next_holders_lock(
    fixture: &Fixture,
) -> Option<Duration> {
    let Fixture {
        holder,
        other,
        lock,
        ..
    } = fixture;
    holder.lock(lock).await;
    fixture.server().query::<u64>(&["DEL", "it"]).await;
    other.lock(&lock.lease(LONG_MS)).await;
    // Wait for the stale holder's next renewal, if it sends one.
    let renewals = async || fixture.server().calls("evalsha").await;
    let (before, started) = (renewals().await, Instant::now());
    eventually("the holder renews or the TTL passes", async || {
        renewals().await > before || started.elapsed() > TTL
    })
    .await;
    let left: u64 = fixture.server().query(&["PTTL", "it"]).await;
    assert!(left > LONG_MS / 2, "{left}");
    assert!(holder.try_call("unlock", lock).await.is_err());
    assert!(
        !holder.try_lock(lock).await,
        "the other client should hold the lock"
    );
    None
}

#[tokio::test]
async fn a_busy_leasehold_client_does_not_starve_a_redisson_waiter() {
    let topology = Topology::Standalone(Server::start().await);
    let client = long_timeouts().connect(&topology.url()).await.unwrap();
    let (java, lock) = (
        shared_peer(Library::Redisson, &topology).await,
        Object::new("mutex", "it"),
    );
    let mut workers = TaskSet::default();
    for mutex in vec![client.mutex("it"); 8] {
        workers.spawn(async move {
            loop {
                drop(mutex.lock().await.unwrap());
            }
        });
    }
    for _ in 0..ROUNDS {
        java.lock(&lock).await;
        java.unlock(&lock).await;
    }
    assert!(workers.try_join_next().is_none(), "a worker has failed");
    java.close().await;
}
