//! Semaphores, permits, latches and counters that two libraries use.

use std::time::Duration;

use leasehold_test::{Library, Peer, Thing, eventually};
use tokio::time::Instant;

use crate::fixture::{LONG, SHORT, Scene, TICK, TTL, WAIT, Waiting, facts};

/// The sorted set of the permits' expiry times.
const DEADLINES: &str = "{it}:timeout";

facts! { Redisson, semaphore: {
    permits_are_taken_by_both
    a_permit_that_is_given_back_wakes_who_waits
} }

facts! { Redisson, permits: {
    permits_are_taken_by_both
    a_permit_that_is_given_back_wakes_who_waits
    a_lease_that_ends_gives_the_permit_back
    a_killed_holder_gives_its_permit_back
} }

facts! { Redisson, latch: {
    the_last_to_count_down_wakes_who_waits
    who_comes_late_or_has_no_time_is_told
} }

facts! { Redisson, counter: {
    both_count_one_number
} }

facts! { Redisson, float: {
    both_count_one_number
} }

/// Of the two kinds of permits, those that can have a lease have a long one.
fn leased(scene: &Scene) -> Thing {
    match scene.kind.as_str() {
        "permits" => scene.lock.lease(LONG),
        _ => scene.lock.clone(),
    }
}

pub(crate) async fn permits_are_taken_by_both(scene: &Scene) -> Option<Duration> {
    let Scene {
        holder,
        other,
        lock,
        ..
    } = scene;
    assert_eq!(holder.does("set", &lock.with("value", 3)).await, true);
    assert_eq!(other.does("set", &lock.with("value", 5)).await, false);
    let mut had = vec![];
    for peer in [holder, other, holder] {
        had.push((peer, peer.lock(&leased(scene)).await));
    }
    assert!(!other.try_lock(lock).await, "all are out");
    assert_eq!(other.does("get", lock).await, 0);
    for (peer, permit) in had {
        peer.unlock(&lock.with("permit", permit.as_str())).await;
    }
    assert_eq!(other.does("get", lock).await, 3);
    None
}

async fn is_listened_to(scene: &Scene, channel: &str) {
    eventually("somebody listens", async || {
        scene.topology.subscribers(channel).await == 1
    })
    .await;
    if scene.other.library == Library::Leasehold {
        eventually("the subscription is confirmed", async || {
            scene.other.does("stats", &scene.lock).await["subscriptions"] == 1
        })
        .await;
    }
}

/// How often a timer woke the waiter. Leasehold polls semaphores and latches every five seconds,
/// which would hide a missed notification. Redisson does not poll, so it would hang.
async fn timer_wakeups(scene: &Scene) -> u64 {
    if scene.other.library != Library::Leasehold {
        return 0;
    }
    let stats = scene.other.does("stats", &scene.lock).await;
    stats["timer_wakeups"].as_u64().expect("a count")
}

pub(crate) async fn a_permit_that_is_given_back_wakes_who_waits(scene: &Scene) -> Option<Duration> {
    let Scene {
        holder,
        other,
        lock,
        ..
    } = scene;
    holder.does("set", &lock.with("value", 1)).await;
    let permit = holder.lock(&leased(scene)).await;
    let waiting = Waiting::begin(other, &leased(scene));
    is_listened_to(scene, "redisson_sc:{it}").await;
    let before = timer_wakeups(scene).await;
    let released = holder
        .attempt("unlock", &lock.with("permit", permit.as_str()))
        .await;
    let released = released.expect("it has the permit").began;
    let waited = Duration::from_nanos(waiting.held().await.ended - released);
    assert_eq!(timer_wakeups(scene).await, before, "woken by a timer");
    Some(waited)
}

async fn a_lease_that_ends_gives_the_permit_back(scene: &Scene) -> Option<Duration> {
    let Scene {
        holder,
        other,
        lock,
        ..
    } = scene;
    holder.does("set", &lock.with("value", 1)).await;
    let begun = Instant::now();
    let permit = holder.lock(&lock.lease(SHORT)).await;
    scene.assert_deadlines_within(DEADLINES, 1, SHORT).await;
    other.lock(&lock.lease(LONG)).await;
    let waited = begun.elapsed();
    assert!(waited + TICK >= TTL, "{waited:?}");
    let late = holder
        .attempt("unlock", &lock.with("permit", permit.as_str()))
        .await;
    assert!(late.is_err(), "{late:?}");
    assert_eq!(holder.does("get", lock).await, 0);
    None
}

async fn a_killed_holder_gives_its_permit_back(scene: &Scene) -> Option<Duration> {
    let (driver, victim) = scene.alone(scene.holder.library).await;
    victim.does("set", &scene.lock.with("value", 1)).await;
    victim.lock(&scene.lock.lease(SHORT)).await;
    scene.assert_deadlines_within(DEADLINES, 1, SHORT).await;
    let begun = Instant::now();
    driver.kill();
    scene.other.lock(&scene.lock.lease(LONG)).await;
    Some(begun.elapsed())
}

pub(crate) async fn the_last_to_count_down_wakes_who_waits(scene: &Scene) -> Option<Duration> {
    let Scene {
        holder,
        other,
        lock,
        ..
    } = scene;
    assert_eq!(holder.does("set", &lock.with("value", 3)).await, true);
    assert_eq!(other.does("set", &lock.with("value", 3)).await, false);
    let (peer, latch) = (other.other(1), lock.clone());
    let waiting = tokio::spawn(async move { peer.attempt("await", &latch).await });
    is_listened_to(scene, "redisson_countdownlatch__channel__{it}").await;
    other.does("add", &lock.with("value", 1)).await;
    holder.does("add", &lock.with("value", 1)).await;
    assert_eq!(other.does("get", lock).await, 1);
    let before = timer_wakeups(scene).await;
    let last = holder.attempt("add", &lock.with("value", 1)).await;
    let last = last.expect("it counts").began;
    let woken = waiting.await.expect("it only waits").expect("it opens");
    let waited = Duration::from_nanos(woken.ended - last);
    assert_eq!(timer_wakeups(scene).await, before, "woken by a timer");
    Some(waited)
}

async fn who_comes_late_or_has_no_time_is_told(scene: &Scene) -> Option<Duration> {
    let Scene {
        holder,
        other,
        lock,
        ..
    } = scene;
    holder.does("set", &lock.with("value", 1)).await;
    assert_eq!(other.does("await", &lock.with("wait", WAIT)).await, false);
    holder.does("add", &lock.with("value", 1)).await;
    assert_eq!(other.does("await", lock).await, true);
    assert_eq!(other.does("get", lock).await, 0);
    None
}

pub(crate) async fn both_count_one_number(scene: &Scene) -> Option<Duration> {
    let Scene {
        holder,
        other,
        lock,
        ..
    } = scene;
    holder.does("set", &lock.with("value", 40)).await;
    let number = async |peer: &Peer, verb: &str, value: i64| {
        let answer = peer.does(verb, &lock.with("value", value)).await;
        answer.as_f64()
    };
    assert_eq!(number(other, "add", 3).await, Some(43.0));
    assert_eq!(number(holder, "add", -1).await, Some(42.0));
    assert_eq!(number(other, "get", 0).await, Some(42.0));
    assert_eq!(number(holder, "get", 0).await, Some(42.0));
    None
}
