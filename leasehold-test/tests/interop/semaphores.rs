//! Semaphores, leased permits, latches and counters shared with Redisson.

use std::time::Duration;

use leasehold_test::{Library, Object, Peer, eventually, spawn};
use tokio::time::Instant;

use crate::fixture::{Fixture, LONG_MS, SHORT_MS, TICK, TTL, WAIT_MS, Waiter, cases};

/// The sorted set of the permits' expiry times.
const DEADLINES: &str = "{it}:timeout";

cases! { Redisson, semaphore: {
    both_libraries_share_the_permits
    releasing_a_permit_wakes_a_waiter
} }

cases! { Redisson, permits: {
    both_libraries_share_the_permits
    releasing_a_permit_wakes_a_waiter
    lease_expiry_frees_the_permit
    a_killed_holders_permit_expires
} }

cases! { Redisson, latch: {
    the_last_count_down_wakes_a_waiter
    a_wait_times_out_while_closed_and_succeeds_once_open
} }

cases! { Redisson, counter: {
    both_libraries_update_the_same_counter
} }

cases! { Redisson, float: {
    both_libraries_update_the_same_counter
} }

/// Returns the semaphore under test, with a long lease if its kind supports leases.
fn leased(fixture: &Fixture) -> Object {
    match fixture.kind.as_str() {
        "permits" => fixture.lock.lease(LONG_MS),
        _ => fixture.lock.clone(),
    }
}

pub(crate) async fn both_libraries_share_the_permits(fixture: &Fixture) -> Option<Duration> {
    let Fixture {
        holder,
        other,
        lock,
        ..
    } = fixture;
    assert_eq!(holder.call("set", &lock.with("value", 3)).await, true);
    assert_eq!(other.call("set", &lock.with("value", 5)).await, false);
    let mut acquired = vec![];
    for peer in [holder, other, holder] {
        acquired.push((peer, peer.lock(&leased(fixture)).await));
    }
    assert!(!other.try_lock(lock).await, "no permit should be available");
    assert_eq!(other.call("get", lock).await, 0);
    for (peer, permit) in acquired {
        peer.unlock(&lock.with("permit", permit.as_str())).await;
    }
    assert_eq!(other.call("get", lock).await, 3);
    None
}

async fn wait_for_subscriber(fixture: &Fixture, channel: &str) {
    eventually("the waiter has subscribed", async || {
        fixture.topology.subscribers(channel).await == 1
    })
    .await;
    if fixture.other.library == Library::Leasehold {
        eventually("the subscription is confirmed", async || {
            fixture.other.call("stats", &fixture.lock).await["subscriptions"] == 1
        })
        .await;
    }
}

/// How often a timer woke the waiter. Leasehold polls while its subscription is not active, which
/// would hide a missed notification. Redisson does not poll, so it would hang.
async fn timer_wakeups(fixture: &Fixture) -> u64 {
    if fixture.other.library != Library::Leasehold {
        return 0;
    }
    let stats = fixture.other.call("stats", &fixture.lock).await;
    stats["timer_wakeups"].as_u64().expect("a count")
}

pub(crate) async fn releasing_a_permit_wakes_a_waiter(fixture: &Fixture) -> Option<Duration> {
    let Fixture {
        holder,
        other,
        lock,
        ..
    } = fixture;
    holder.call("set", &lock.with("value", 1)).await;
    let permit = holder.lock(&leased(fixture)).await;
    let waiting = Waiter::begin(other, &leased(fixture));
    wait_for_subscriber(fixture, "redisson_sc:{it}").await;
    let before = timer_wakeups(fixture).await;
    let released = holder
        .try_call("unlock", &lock.with("permit", permit.as_str()))
        .await;
    let released = released.expect("the holder releases its permit").began;
    let waited = Duration::from_nanos(waiting.held().await.ended - released);
    assert_eq!(timer_wakeups(fixture).await, before, "woken by a timer");
    Some(waited)
}

async fn lease_expiry_frees_the_permit(fixture: &Fixture) -> Option<Duration> {
    let Fixture {
        holder,
        other,
        lock,
        ..
    } = fixture;
    holder.call("set", &lock.with("value", 1)).await;
    let started = Instant::now();
    let permit = holder.lock(&lock.lease(SHORT_MS)).await;
    fixture
        .assert_deadlines_within(DEADLINES, 1, SHORT_MS)
        .await;
    other.lock(&lock.lease(LONG_MS)).await;
    let waited = started.elapsed();
    assert!(waited + TICK >= TTL, "{waited:?}");
    let late = holder
        .try_call("unlock", &lock.with("permit", permit.as_str()))
        .await;
    assert!(late.is_err(), "{late:?}");
    assert_eq!(holder.call("get", lock).await, 0);
    None
}

async fn a_killed_holders_permit_expires(fixture: &Fixture) -> Option<Duration> {
    let (driver, victim) = fixture.spawn_peer(fixture.holder.library).await;
    victim.call("set", &fixture.lock.with("value", 1)).await;
    victim.lock(&fixture.lock.lease(SHORT_MS)).await;
    fixture
        .assert_deadlines_within(DEADLINES, 1, SHORT_MS)
        .await;
    let started = Instant::now();
    driver.kill();
    fixture.other.lock(&fixture.lock.lease(LONG_MS)).await;
    Some(started.elapsed())
}

pub(crate) async fn the_last_count_down_wakes_a_waiter(fixture: &Fixture) -> Option<Duration> {
    let Fixture {
        holder,
        other,
        lock,
        ..
    } = fixture;
    assert_eq!(holder.call("set", &lock.with("value", 3)).await, true);
    assert_eq!(other.call("set", &lock.with("value", 3)).await, false);
    let (peer, latch) = (other.other(1), lock.clone());
    let waiting = spawn(async move { peer.try_call("await", &latch).await });
    wait_for_subscriber(fixture, "redisson_countdownlatch__channel__{it}").await;
    other.call("add", &lock.with("value", 1)).await;
    holder.call("add", &lock.with("value", 1)).await;
    assert_eq!(other.call("get", lock).await, 1);
    let before = timer_wakeups(fixture).await;
    let last = holder.try_call("add", &lock.with("value", 1)).await;
    let last = last.expect("the count-down succeeds").began;
    let woken = waiting
        .await
        .expect("the waiter task does not panic")
        .expect("the latch opens");
    let waited = Duration::from_nanos(woken.ended - last);
    assert_eq!(timer_wakeups(fixture).await, before, "woken by a timer");
    Some(waited)
}

async fn a_wait_times_out_while_closed_and_succeeds_once_open(
    fixture: &Fixture,
) -> Option<Duration> {
    let Fixture {
        holder,
        other,
        lock,
        ..
    } = fixture;
    holder.call("set", &lock.with("value", 1)).await;
    assert_eq!(
        other.call("await", &lock.with("wait", WAIT_MS)).await,
        false
    );
    holder.call("add", &lock.with("value", 1)).await;
    assert_eq!(other.call("await", lock).await, true);
    assert_eq!(other.call("get", lock).await, 0);
    None
}

pub(crate) async fn both_libraries_update_the_same_counter(fixture: &Fixture) -> Option<Duration> {
    let Fixture {
        holder,
        other,
        lock,
        ..
    } = fixture;
    holder.call("set", &lock.with("value", 40)).await;
    let number = async |peer: &Peer, verb: &str, value: i64| {
        let reply = peer.call(verb, &lock.with("value", value)).await;
        reply.as_f64()
    };
    assert_eq!(number(other, "add", 3).await, Some(43.0));
    assert_eq!(number(holder, "add", -1).await, Some(42.0));
    assert_eq!(number(other, "get", 0).await, Some(42.0));
    assert_eq!(number(holder, "get", 0).await, Some(42.0));
    None
}
