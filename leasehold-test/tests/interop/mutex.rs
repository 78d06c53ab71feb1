//! The locks that one holds at a time, beside Redisson's.

use std::time::Duration;

use leasehold_test::eventually;
use tokio::time::Instant;

use crate::fixture::{LONG, SHORT, Scene, TICK, TTL, WAIT, facts};

/// How often a wake-up is measured.
const ROUNDS: usize = 9;

facts! { Redisson, mutex fenced spin fair: {
    who_holds_keeps_others_out
    a_release_wakes_who_waits
    entries_are_counted_alike
    a_lease_that_ends_lets_others_in
    a_killed_holder_blocks_for_its_ttl_at_most
    a_lock_that_is_broken_is_free_for_all
    who_has_lost_it_renews_nothing
} }

facts! { Redisson, async_mutex async_fair: {
    who_holds_keeps_others_out
    a_release_wakes_who_waits
    a_lease_that_ends_lets_others_in
    a_killed_holder_blocks_for_its_ttl_at_most
    who_has_lost_it_renews_nothing
} }

pub(crate) async fn who_holds_keeps_others_out(scene: &Scene) -> Option<Duration> {
    let Scene {
        holder,
        other,
        lock,
        ..
    } = scene;
    holder.lock(lock).await;
    assert!(!other.try_lock(lock).await, "somebody holds");
    assert_eq!(other.does("lock", &lock.with("wait", WAIT)).await, false);
    assert_eq!(other.does("locked", lock).await, true);
    holder.unlock(lock).await;
    assert!(other.try_lock(lock).await, "nobody holds");
    assert!(!holder.try_lock(lock).await, "somebody holds");
    other.unlock(lock).await;
    assert_eq!(holder.does("locked", lock).await, false);
    None
}

/// From before the release to after the `lock` of the other: the median.
pub(crate) async fn a_release_wakes_who_waits(scene: &Scene) -> Option<Duration> {
    let lock = scene.lock.lease(LONG);
    // Rule out every wake-up but the release notification.
    let wanted = match scene.kind.as_str() {
        // A waiter's heartbeat also notifies the head of the queue.
        "fair" => scene.lock.with("place", LONG),
        // Without a timeout, Redisson's multi-lock retries every few seconds.
        "multi" => scene.lock.with("wait", LONG),
        _ => scene.lock.clone(),
    };
    let mut times = vec![];
    for _ in 0..ROUNDS {
        scene.holder.lock(&lock).await;
        let waiting = scene.waits(&scene.other, &wanted).await;
        let released = scene.holder.attempt("unlock", &lock).await;
        let released = released.expect("it holds").began;
        times.push(Duration::from_nanos(waiting.held().await.ended - released));
        scene.other.unlock(&lock).await;
    }
    times.sort_unstable();
    Some(times[ROUNDS / 2])
}

pub(crate) async fn entries_are_counted_alike(scene: &Scene) -> Option<Duration> {
    let Scene {
        holder,
        other,
        lock,
        ..
    } = scene;
    for _ in 0..3 {
        holder.lock(lock).await;
    }
    assert_eq!(holder.does("holds", lock).await, 3);
    assert_eq!(other.does("holds", lock).await, 0);
    let counts: Vec<String> = scene.server().query(&["HVALS", "it"]).await;
    assert_eq!(counts, ["3"]);
    for count in [2, 1] {
        holder.unlock(lock).await;
        assert_eq!(holder.does("holds", lock).await, count);
        assert!(!other.try_lock(lock).await, "{count} are left");
    }
    holder.unlock(lock).await;
    assert!(other.try_lock(lock).await, "none is left");
    None
}

async fn a_lease_that_ends_lets_others_in(scene: &Scene) -> Option<Duration> {
    let lock = scene.lock.lease(SHORT);
    let begun = Instant::now();
    scene.holder.lock(&lock).await;
    let left = scene.other.does("left", &lock).await.as_u64();
    assert!(
        left.is_some_and(|left| (1..=SHORT).contains(&left)),
        "{left:?}"
    );
    scene.other.lock(&scene.lock).await;
    let waited = begun.elapsed();
    assert!(waited + TICK >= TTL, "{waited:?}");
    let late = scene.holder.attempt("unlock", &lock).await;
    assert!(late.is_err(), "it is another's: {late:?}");
    scene.other.unlock(&scene.lock).await;
    None
}

pub(crate) async fn a_killed_holder_blocks_for_its_ttl_at_most(scene: &Scene) -> Option<Duration> {
    let (driver, victim) = scene.alone(scene.holder.library).await;
    victim.lock(&scene.lock).await;
    let waiting = scene.waits(&scene.other, &scene.lock).await;
    scene.assert_expires_within_ttl().await;
    let begun = Instant::now();
    driver.kill();
    waiting.held().await;
    Some(begun.elapsed())
}

pub(crate) async fn a_lock_that_is_broken_is_free_for_all(scene: &Scene) -> Option<Duration> {
    let Scene {
        holder,
        other,
        lock,
        ..
    } = scene;
    holder.lock(&lock.lease(LONG)).await;
    let waiting = scene.waits(&other.other(1), lock).await;
    assert_eq!(other.does("force_unlock", lock).await, true);
    waiting.held().await;
    assert!(holder.attempt("unlock", lock).await.is_err());
    assert_eq!(holder.does("force_unlock", lock).await, true);
    assert_eq!(holder.does("force_unlock", lock).await, false);
    None
}

/// One whose lock was broken goes on for a while in the belief that it holds.
async fn who_has_lost_it_renews_nothing(scene: &Scene) -> Option<Duration> {
    let Scene {
        holder,
        other,
        lock,
        ..
    } = scene;
    holder.lock(lock).await;
    scene.server().query::<u64>(&["DEL", "it"]).await;
    other.lock(&lock.lease(LONG)).await;
    // Long enough for every renewal that may still be on its way.
    let renewals = async || scene.server().calls("evalsha").await;
    let (before, begun) = (renewals().await, Instant::now());
    eventually("the holder has asked, or has given up", async || {
        renewals().await > before || begun.elapsed() > TTL
    })
    .await;
    let left: u64 = scene.server().query(&["PTTL", "it"]).await;
    assert!(left > LONG / 2, "{left}");
    assert!(holder.attempt("unlock", lock).await.is_err());
    assert!(!holder.try_lock(lock).await, "it is another's");
    None
}
