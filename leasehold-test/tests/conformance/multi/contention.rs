//! Contention between multi-locks with overlapping members.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use leasehold::testing::stats;
use leasehold::{Client, MultiLock, OptionalExtension};
use leasehold_test::timing::at_once;
use leasehold_test::{Backend, HANG, Kind, Random, TaskSet, eventually};
use tokio::time::{Instant, sleep};

use super::{NAMES, held_count};

/// The number of tasks in each lock's critical section.
type Occupancy = Arc<[AtomicU64; 3]>;

/// Returns the indices of two or three locks in random order.
fn random_members(random: &mut Random) -> Vec<usize> {
    let mut all = vec![0, 1, 2];
    let count = random.between(2, 4);
    let mut chosen = vec![];
    for _ in 0..count {
        let last = all.len() as u64;
        chosen.push(all.remove(usize::try_from(random.between(0, last)).unwrap()));
    }
    chosen
}

/// Groups of strategies for `locks`: unfair (atomic or sequential) and fair. Concurrent users of a
/// lock must be all fair or all unfair.
const STRATEGIES: [Range<u64>; 2] = [0..2, 2..3];

fn locks(client: &Client, numbers: &[usize], strategy: u64) -> MultiLock {
    let names = numbers.iter().map(|number| NAMES[*number]);
    match strategy {
        0 => client.multi_lock(names),
        1 => super::sequential(client, &names.collect::<Vec<_>>()),
        _ => MultiLock::of(names.map(|name| client.fair_mutex(name))),
    }
}

async fn assert_exclusive(inside: &Occupancy, numbers: &[usize]) {
    for number in numbers {
        assert_eq!(inside[*number].fetch_add(1, Ordering::SeqCst), 0);
    }
    tokio::task::yield_now().await;
    for number in numbers {
        inside[*number].fetch_sub(1, Ordering::SeqCst);
    }
}

async fn lock_random_members(
    client: Client,
    strategies: Range<u64>,
    mut random: Random,
    inside: Occupancy,
    rounds: u32,
) {
    for _ in 0..rounds {
        let numbers = random_members(&mut random);
        let strategy = random.between(strategies.start, strategies.end);
        let guard = locks(&client, &numbers, strategy).lock().await.unwrap();
        assert_exclusive(&inside, &numbers).await;
        guard.release().await.unwrap();
    }
}

async fn finish(mut tasks: TaskSet<()>) {
    while let Some(ended) = tasks.join_next().await {
        ended.unwrap();
    }
}

/// Report: <https://github.com/redisson/redisson/issues/467>
/// Redisson: `RedissonFasterMultiLockTest` (`testConcurrency_SingleInstance`,
/// `testConcurrencyLoop_MultiInstance`, `testConcurrency_MultiInstance`).
pub(super) async fn opposite_lock_orders_do_not_deadlock(kind: Kind) {
    let store = Backend::start(kind).await;
    let mut random = Random::seeded("opposite_lock_orders_do_not_deadlock");
    let inside = Occupancy::default();
    let (one, two) = store.clients().await;
    for strategies in STRATEGIES {
        let mut tasks = TaskSet::default();
        for client in [&one, &two, &one, &two, &one, &two] {
            let (client, random) = (client.clone(), Random::fixed(random.number()));
            tasks.spawn(lock_random_members(
                client,
                strategies.clone(),
                random,
                Arc::clone(&inside),
                5,
            ));
        }
        finish(tasks).await;
        assert_eq!(held_count(&one).await, 0);
    }
    for client in [one, two] {
        eventually("no state remains", async || stats(&client).left() == 0).await;
    }
}

/// Redisson: `RedissonMultiLockTest` (`testWaitAndLeaseTimeouts`).
pub(super) async fn exactly_one_concurrent_try_lock_succeeds(kind: Kind) {
    let store = Backend::start(kind).await;
    let (one, two) = store.clients().await;
    for strategy in [0, 1, 2] {
        let begun = Instant::now();
        let mut tasks = TaskSet::default();
        for client in [&one, &two].into_iter().cycle().take(10) {
            let locks = super::variants(client)[strategy].clone();
            let locks = locks.fixed_lease(3 * HANG);
            tasks.spawn(async move { locks.try_lock().await.optional().unwrap() });
        }
        let guards: Vec<_> = tasks.join_all().await.into_iter().flatten().collect();
        assert_eq!(guards.len(), 1);
        assert!(begun.elapsed() < at_once(kind));
        for guard in guards {
            guard.release().await.unwrap();
        }
    }
}

/// The single-lock tasks keep each lock busy, so the members are rarely all free at once. The test
/// uses one client because waiters are ordered only within a client.
pub(super) async fn single_lock_contention_does_not_starve_a_multi_lock(kind: Kind) {
    let store = Backend::start(kind).await;
    let mut random = Random::seeded("single_lock_contention");
    for strategies in STRATEGIES {
        let (inside, done) = (Occupancy::default(), Arc::new(AtomicBool::new(false)));
        let client = store.client().await;
        let (mut others, mut tasks) = (TaskSet::default(), TaskSet::default());
        for number in [0, 1, 2, 0, 1, 2] {
            let single = locks(&client, &[number], strategies.start);
            let (inside, done) = (Arc::clone(&inside), Arc::clone(&done));
            others.spawn(async move {
                while !done.load(Ordering::SeqCst) {
                    let guard = single.lock().await.unwrap();
                    assert_exclusive(&inside, &[number]).await;
                    sleep(Duration::from_millis(10)).await;
                    guard.release().await.unwrap();
                }
            });
        }
        for _ in 0..2 {
            let random = Random::fixed(random.number());
            let inside = Arc::clone(&inside);
            tasks.spawn(lock_random_members(
                client.clone(),
                strategies.clone(),
                random,
                inside,
                3,
            ));
        }
        finish(tasks).await;
        done.store(true, Ordering::SeqCst);
        finish(others).await;
        assert_eq!(held_count(&client).await, 0);
    }
}
