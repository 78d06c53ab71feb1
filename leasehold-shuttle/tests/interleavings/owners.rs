//! Several tasks share one owner, and nobody else wants its locks.

use leasehold_shuttle::shuttle::future::{JoinHandle, spawn, yield_now};
use leasehold_shuttle::shuttle::thread;
use leasehold_shuttle::testing::stats;
use leasehold_shuttle::{Client, Member, MultiLock, OptionalExtension, advance};

use super::{SECOND, explore, two_clients};

/// Spawns a task that acquires twice with `$try`, and releases once explicitly and once by drop.
macro_rules! cycles {
    ($handle:expr, $try:ident) => {{
        let handle = $handle.clone();
        spawn(async move {
            let guard = handle.$try().await.expect("the owner finds its lock busy");
            guard.release().await.unwrap();
            drop(handle.$try().await.expect("the owner finds its lock busy"));
        })
    }};
}

/// Cancels the first task, and checks that the others finish and leave nothing behind.
async fn finish(client: Client, [canceled, second, third]: [JoinHandle<()>; 3]) {
    (0..30).for_each(|_| thread::yield_now());
    canceled.abort();
    second.await.unwrap();
    third.await.unwrap();
    let _ = canceled.await;
    assert!(client.list("*").await.unwrap().is_empty());
    // A release that has crossed a decrement is repeated after a delay.
    while stats(&client).left() > 0 {
        advance(SECOND / 10);
        yield_now().await;
    }
}

#[test]
fn the_tasks_of_an_owner_always_get_its_mutex() {
    explore("the_tasks_of_an_owner", async || {
        let (client, _) = two_clients();
        let mutex = client.mutex("x").owner(&client.owner());
        finish(client, [(); 3].map(|()| cycles!(mutex, try_lock))).await;
    });
}

#[test]
fn an_owner_always_reads_beside_its_writes() {
    explore("an_owner_always_reads", async || {
        let (client, _) = two_clients();
        let lock = client.rw_lock("x").owner(&client.owner());
        let writes = || {
            let lock = lock.clone();
            spawn(async move { drop(lock.try_write().await.optional().unwrap()) })
        };
        finish(client, [writes(), writes(), cycles!(lock, try_read)]).await;
    });
}

#[test]
fn an_owner_gets_a_free_fair_mutex_for_which_it_waits() {
    explore("an_owner_gets_a_free_fair_mutex", async || {
        let (client, other) = two_clients();
        let held = other.fair_mutex("x").lock().await.unwrap();
        let mutex = client.fair_mutex("x").owner(&client.owner());
        let [first, second] = [mutex.clone(), mutex.clone()]
            .map(|mutex| spawn(async move { drop(mutex.lock().await.unwrap()) }));
        while stats(&client).listening == 0 {
            yield_now().await;
        }
        drop(held);
        finish(client, [first, second, cycles!(mutex, try_lock)]).await;
    });
}

#[test]
fn the_multi_locks_of_an_owner_do_not_exclude_each_other() {
    explore("the_multi_locks_of_an_owner", async || {
        let (client, _) = two_clients();
        let owner = client.owner();
        let lock = client.rw_lock("x").owner(&owner);
        let fair = client.fair_mutex("y").owner(&owner);
        let both = MultiLock::of([Member::Write(lock.clone()), fair.into()]);
        let tasks = [
            cycles!(both, try_lock),
            cycles!(both, try_lock),
            cycles!(lock, try_write),
        ];
        finish(client, tasks).await;
    });
}
