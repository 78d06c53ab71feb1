//! Multi-locks.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use leasehold::{Client, MultiLock};
use leasehold_test::{Backend, LONG, Random, TTL, TaskSet, eventually, limit, spawn};
use tokio::time::{Instant, sleep};

use crate::bug_cases::{kind_of, on_stores};

on_stores! {
    memory: Memory [
        contending_multi_locks_make_progress,
        a_fixed_lease_without_a_wait_timeout_is_exclusive,
        all_members_are_held_when_the_acquire_returns,
    ]
    local: Local [
        contending_multi_locks_make_progress,
        a_fixed_lease_without_a_wait_timeout_is_exclusive,
        all_members_are_held_when_the_acquire_returns,
    ]
    redis: Redis [
        contending_multi_locks_make_progress,
        a_fixed_lease_without_a_wait_timeout_is_exclusive,
        all_members_are_held_when_the_acquire_returns,
    ]
}

const NAMES: [&str; 3] = ["{t}:1", "{t}:2", "{t}:3"];

/// Returns a multi-lock that is acquired atomically, and a fenced one that is acquired lock by
/// lock.
fn variants(client: &Client, names: [&str; 3]) -> [MultiLock; 2] {
    let single = names.map(|name| client.mutex(name).fenced());
    [client.multi_lock(names), MultiLock::of(single)]
}

async fn join_tasks(mut tasks: TaskSet<()>) {
    while let Some(ended) = tasks.join_next().await {
        ended.unwrap();
    }
}

/// Report: <https://github.com/redisson/redisson/issues/4050>
async fn contending_multi_locks_make_progress(backend: Backend) {
    const HOLD: Duration = Duration::from_millis(20);
    let mut random = Random::seeded("contending multi-locks");
    let begun = Instant::now();
    let mut tasks = TaskSet::default();
    for number in 0..6 {
        let client = backend.client().await;
        let mut names = NAMES;
        names.rotate_left(usize::try_from(random.between(0, 3)).unwrap());
        let locks = variants(&client, names)[number % 2].clone();
        tasks.spawn(async move {
            for _ in 0..8 {
                let guard = locks.lock().await.unwrap();
                sleep(HOLD).await;
                guard.release().await.unwrap();
            }
        });
    }
    join_tasks(tasks).await;
    let took = begun.elapsed();
    assert!(took < limit(kind_of(&backend), 2 * 48 * HOLD), "{took:?}");
}

/// Report: <https://github.com/redisson/redisson/issues/2172>
/// Redisson: `RedissonFasterMultiLockTest` (`testConcurrency_SingleInstance`,
/// `testConcurrencyLoop_MultiInstance`, `testConcurrency_MultiInstance`).
async fn a_fixed_lease_without_a_wait_timeout_is_exclusive(backend: Backend) {
    let inside = Arc::new(AtomicU32::new(0));
    let (one, two) = backend.clients().await;
    let mut tasks = TaskSet::default();
    for (number, client) in [&one, &two].into_iter().cycle().take(8).enumerate() {
        let locks = variants(client, NAMES)[number / 2 % 2].clone();
        let locks = locks.fixed_lease(LONG);
        let inside = Arc::clone(&inside);
        tasks.spawn(async move {
            for _ in 0..15 {
                let guard = locks.lock().await.unwrap();
                assert_eq!(inside.fetch_add(1, Ordering::SeqCst), 0);
                sleep(Duration::from_millis(2)).await;
                inside.fetch_sub(1, Ordering::SeqCst);
                guard.release().await.unwrap();
            }
        });
    }
    join_tasks(tasks).await;
}

/// Derived from Redisson's source; no public report is known.
async fn all_members_are_held_when_the_acquire_returns(backend: Backend) {
    let (a, b) = backend.clients().await;
    let check = async |variant: usize, names: [&str; 3]| {
        let busy = b.mutex(names[2]).lock().await.unwrap();
        let locks = variants(&a, names)[variant].clone().fixed_lease(TTL);
        let waiting = spawn(async move { locks.lock().await.unwrap() });
        sleep(TTL * 9 / 8).await;
        let released = Instant::now();
        busy.release().await.unwrap();
        let guard = waiting.await.unwrap();
        for hold in guard.holds() {
            let left = b.mutex(&hold.name).remaining().await.unwrap().unwrap();
            assert!(b.mutex(&hold.name).is_held_by(&hold.hold).await.unwrap());
            assert!(left + released.elapsed() > TTL / 2, "{left:?}");
        }
        eventually("the leases expire", async || !guard.is_held()).await;
    };
    tokio::join!(check(0, NAMES), check(1, ["{u}:1", "{u}:2", "{u}:3"]));
}
