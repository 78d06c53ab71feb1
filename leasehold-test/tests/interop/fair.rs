//! A queue in which clients of two libraries stand.

use std::time::Duration;

use leasehold_test::{Library, Peer, eventually};
use tokio::time::Instant;

use crate::fixture::{LONG, SHORT, Scene, WAIT, Waiting, facts};

/// How long a place of ours outlives a sign of life, in ms.
const PLACE: u64 = 2_000;
/// How long theirs want to wait that are killed, in ms.
const PATIENCE: u64 = 3_000;

facts! { Redisson, fair: {
    a_mixed_queue_keeps_its_order
    a_killed_waiter_is_passed_by
    several_killed_waiters_are_passed_by
    who_gives_up_leaves_the_queue
    one_try_passes_nobody_by
} }

/// Returns once the peer stands in the queue as the last of so many.
async fn stands(scene: &Scene, peer: &Peer, place: u64) -> Waiting {
    let waiting = Waiting::begin(peer, &scene.lock);
    is_long(scene, place).await;
    waiting
}

async fn is_long(scene: &Scene, length: u64) {
    let queue = ["LLEN", "redisson_lock_queue:{it}"];
    eventually("the queue is as long as it should be", async || {
        scene.server().query::<u64>(&queue).await == length
    })
    .await;
}

pub(crate) async fn a_mixed_queue_keeps_its_order(scene: &Scene) -> Option<Duration> {
    let Scene {
        holder,
        other,
        lock,
        ..
    } = scene;
    holder.lock(lock).await;
    let mut queue = vec![];
    for place in 1..=6 {
        let side = if place % 2 == 0 { holder } else { other };
        let peer = side.other(place);
        queue.push((stands(scene, &peer, place).await, peer));
    }
    holder.unlock(lock).await;
    let mut last = 0;
    for (waiting, peer) in queue {
        let held = waiting.held().await.ended;
        assert!(held > last, "they come in the order in which they asked");
        last = held;
        peer.unlock(lock).await;
    }
    is_long(scene, 0).await;
    None
}

pub(crate) async fn a_killed_waiter_is_passed_by(scene: &Scene) -> Option<Duration> {
    passes_by(scene, 1).await
}

async fn several_killed_waiters_are_passed_by(scene: &Scene) -> Option<Duration> {
    passes_by(scene, 3).await
}

/// Kills the first so many of the queue. How long the next then waits for the free lock; those
/// behind it come in their order.
async fn passes_by(scene: &Scene, killed: u64) -> Option<Duration> {
    let library = scene.other.library;
    let (driver, victim) = scene.alone(library).await;
    let lock = scene.lock.with("place", PLACE);
    let (dead, bound) = match library {
        // Whoever they are: from the last sign of life on, a place stands for six times as long.
        Library::Leasehold => (lock.clone(), 6 * PLACE),
        // One after the other, and the first from the end of the lease on.
        _ => (lock.with("wait", PATIENCE), SHORT + killed * PATIENCE),
    };
    scene.holder.lock(&lock).await;
    // A new JVM loads its classes on this call, before the victims' timeouts start.
    assert!(!victim.try_lock(&lock).await, "the lock is held");
    let mut waiting = vec![];
    for place in 1..=killed {
        waiting.push(Waiting::begin(&victim.other(place), &dead));
        is_long(scene, place).await;
    }
    let deadlines = "redisson_lock_timeout:{it}";
    scene
        .assert_deadlines_within(deadlines, killed, bound)
        .await;
    let next = scene.holder.other(1);
    let first = Waiting::begin(&next, &lock);
    is_long(scene, killed + 1).await;
    let mut behind = vec![];
    for place in 2..=4 {
        let side = [&scene.other, &scene.holder][usize::from(place % 2 == 1)];
        let peer = side.other(place);
        behind.push((Waiting::begin(&peer, &lock), peer));
        is_long(scene, killed + place).await;
    }
    driver.kill();
    drop(waiting);
    let begun = Instant::now();
    scene.holder.unlock(&lock).await;
    let mut last = first.held().await.ended;
    let waited = begun.elapsed();
    next.unlock(&lock).await;
    for (waiting, peer) in behind {
        let held = waiting.held().await.ended;
        assert!(held > last, "they come in the order in which they asked");
        last = held;
        peer.unlock(&lock).await;
    }
    Some(waited)
}

async fn who_gives_up_leaves_the_queue(scene: &Scene) -> Option<Duration> {
    let Scene {
        holder,
        other,
        lock,
        ..
    } = scene;
    holder.lock(&lock.lease(LONG)).await;
    let next = stands(scene, &other.other(1), 1).await;
    assert_eq!(other.does("lock", &lock.with("wait", WAIT)).await, false);
    assert_eq!(
        holder.other(1).does("lock", &lock.with("wait", WAIT)).await,
        false
    );
    is_long(scene, 1).await;
    holder.unlock(lock).await;
    next.held().await;
    None
}

async fn one_try_passes_nobody_by(scene: &Scene) -> Option<Duration> {
    let (driver, first) = scene.alone(scene.other.library).await;
    scene.holder.lock(&scene.lock.lease(LONG)).await;
    let waiting = stands(scene, &first, 1).await;
    // The lock is free, and the first in the queue does not come for it yet.
    driver.pause();
    scene.holder.unlock(&scene.lock).await;
    assert!(
        !scene.holder.try_lock(&scene.lock).await,
        "it is another's turn"
    );
    driver.resume();
    waiting.held().await;
    assert!(!scene.holder.try_lock(&scene.lock).await);
    None
}
