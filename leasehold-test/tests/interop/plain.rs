//! The plain format, beside libraries in Rust, Go, Python and Node.
//!
//! They are not told of a release, and ask again and again.

use std::time::Duration;

use leasehold_test::{Library, eventually};
use tokio::time::Instant;

use crate::fixture::{LONG, SHORT, Scene, TICK, TTL, WAIT, Waiting, facts};

macro_rules! with {
    ($($module:ident: $library:ident)+) => {$(
        mod $module {
            use super::*;

            facts! { $library, plain: {
                who_holds_keeps_others_out
                a_release_lets_in_who_waits
                a_lease_that_ends_lets_others_in
                a_killed_holder_blocks_for_its_lease_at_most
                an_extended_lease_lasts
                who_is_late_frees_nothing_of_the_next
                a_foreign_lock_can_be_broken
            } }
        }
    )+};
}

with! {
    rslock: Rslock
    redsync: Redsync
    redislock: Redislock
    redis_py: RedisPy
    pottery: Pottery
    redlock: Redlock
}

/// How often a wake-up is measured.
const ROUNDS: usize = 5;

async fn who_holds_keeps_others_out(scene: &Scene) -> Option<Duration> {
    let Scene { holder, other, .. } = scene;
    let lock = scene.lock.lease(LONG);
    holder.lock(&lock).await;
    assert!(!other.try_lock(&lock).await, "somebody holds");
    assert_eq!(other.does("lock", &lock.with("wait", WAIT)).await, false);
    holder.unlock(&lock).await;
    assert!(other.try_lock(&lock).await, "nobody holds");
    assert!(!holder.try_lock(&lock).await, "somebody holds");
    None
}

/// From before the release to after the `lock` of the other: the median.
async fn a_release_lets_in_who_waits(scene: &Scene) -> Option<Duration> {
    let lock = scene.lock.lease(LONG);
    let mut times = vec![];
    for _ in 0..ROUNDS {
        scene.holder.lock(&lock).await;
        let before = tries(scene).await;
        let waiting = Waiting::begin(&scene.other, &lock);
        eventually("it was refused", async || tries(scene).await > before).await;
        let released = scene.holder.attempt("unlock", &lock).await;
        let released = released.expect("it holds").began;
        times.push(Duration::from_nanos(waiting.held().await.ended - released));
        scene.other.unlock(&lock).await;
    }
    times.sort_unstable();
    Some(times[ROUNDS / 2])
}

/// How often somebody has asked for a lock, in whatever way.
async fn tries(scene: &Scene) -> u64 {
    let mut sum = 0;
    for command in ["set", "eval", "evalsha"] {
        sum += scene.server().calls(command).await;
    }
    sum
}

async fn a_lease_that_ends_lets_others_in(scene: &Scene) -> Option<Duration> {
    let begun = Instant::now();
    scene.holder.lock(&scene.lock.lease(SHORT)).await;
    scene.assert_expires_within_ttl().await;
    scene.other.lock(&scene.lock.lease(LONG)).await;
    let waited = begun.elapsed();
    assert!(waited + TICK >= TTL, "{waited:?}");
    None
}

async fn a_killed_holder_blocks_for_its_lease_at_most(scene: &Scene) -> Option<Duration> {
    let (driver, victim) = scene.alone(scene.holder.library).await;
    victim.lock(&scene.lock.lease(SHORT)).await;
    scene.assert_expires_within_ttl().await;
    let begun = Instant::now();
    driver.kill();
    scene.other.lock(&scene.lock.lease(LONG)).await;
    Some(begun.elapsed())
}

async fn an_extended_lease_lasts(scene: &Scene) -> Option<Duration> {
    let Scene { holder, other, .. } = scene;
    let (short, long) = (scene.lock.lease(SHORT), scene.lock.lease(LONG));
    holder.lock(&short).await;
    assert_eq!(holder.does("extend", &long).await, true);
    let past_expiry = long.with("wait", SHORT + 200);
    assert_eq!(other.does("lock", &past_expiry).await, false);
    holder.unlock(&short).await;
    assert!(other.try_lock(&long).await, "nobody holds");
    None
}

async fn who_is_late_frees_nothing_of_the_next(scene: &Scene) -> Option<Duration> {
    let Scene { holder, other, .. } = scene;
    let (short, long) = (scene.lock.lease(SHORT / 2), scene.lock.lease(LONG));
    holder.lock(&short).await;
    other.lock(&long).await;
    let late = holder.attempt("unlock", &short).await;
    assert!(late.is_err(), "it is another's: {late:?}");
    assert!(!holder.other(1).try_lock(&long).await, "somebody holds");
    other.unlock(&long).await;
    None
}

/// By this library: the others have no word for it.
async fn a_foreign_lock_can_be_broken(scene: &Scene) -> Option<Duration> {
    let (ours, theirs) = match scene.holder.library {
        Library::Leasehold => (&scene.holder, &scene.other),
        _ => (&scene.other, &scene.holder),
    };
    let lock = scene.lock.lease(LONG);
    theirs.lock(&lock).await;
    assert_eq!(ours.does("force_unlock", &lock).await, true);
    assert!(ours.try_lock(&lock).await, "nobody holds");
    assert!(theirs.attempt("unlock", &lock).await.is_err());
    assert!(!theirs.other(1).try_lock(&lock).await, "it is ours now");
    None
}
