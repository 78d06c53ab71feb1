//! Multi-locks under crashes, lost replies and contention with other processes.

use std::process::Command;
use std::time::Duration;

use leasehold::testing::stats;
use leasehold::{Client, Member, MultiLock, Mutex, MutexGuard, OptionalExtension};
use leasehold_test::holder::mixed;
use leasehold_test::proxy::{Action, Point, Trigger};
use leasehold_test::{
    Backend, HANG, HolderProcess, Kind, LONG, Proxy, Random, Server, eventually, isolated_async,
    long_timeouts, spawn, step, within,
};
use tokio::runtime::Handle;
use tokio::task::{JoinSet, LocalSet};
use tokio::time::{Instant, sleep};

use crate::support::{assert_expires_within, connect};

const HOLDER_BIN: &str = env!("CARGO_BIN_EXE_holder");
const NAMES: [&str; 3] = ["{t}:a", "{t}:b", "{t}:c"];
/// Extra holder options. A plain multi-lock is acquired atomically, a fenced one member by member.
const MODES: [&[&str]; 2] = [&[], &["--fenced"]];

/// Spawns a process that acquires a multi-lock with the members in this order.
fn spawn_holder(url: &str, names: [&str; 3], options: &[&str]) -> HolderProcess {
    let others = [names[1], names[2]].join(",");
    let options = [&["--and", &others], options].concat();
    HolderProcess::spawn(HOLDER_BIN, url, names[0], &options)
}

/// Kills one process that holds all the locks, and others while they acquire or release them. The
/// next caller must acquire all locks each time.
async fn kill_holders(kind: Kind, ttl: &str) {
    let store = Backend::start(kind).await;
    let (url, next) = (store.url().unwrap(), store.client().await);
    let mut random = Random::seeded("kill a multi-lock holder");
    for mode in MODES {
        for round in 0..5 {
            let mut options = [&["--ttl", ttl], mode].concat();
            options.extend((round > 0).then_some("--loop"));
            let mut process = spawn_holder(&url, NAMES, &options);
            process.line().await;
            sleep(random.up_to(Duration::from_millis(10))).await;
            process.kill().await;
            for name in NAMES {
                assert_expires_within(&store, name, ttl).await;
            }
            let guard = step("the lock", next.multi_lock(NAMES).lock())
                .await
                .unwrap();
            guard.release().await.unwrap();
        }
    }
}

/// Redisson: `RedissonFasterMultiLockTest` (`testAutoExpire`).
#[tokio::test]
async fn a_killed_holders_redis_multi_lock_expires_within_the_ttl() {
    kill_holders(Kind::Redis, "2000").await;
}

#[tokio::test]
async fn a_killed_holders_local_multi_lock_is_freed_immediately() {
    kill_holders(Kind::Local, "600000").await;
}

/// Kills a process that has some of the locks and waits for the last, then acquires them all.
async fn kill_partial_holder(kind: Kind, ttl: Duration) {
    let store = Backend::start(kind).await;
    let (url, client) = (store.url().unwrap(), store.client().await);
    let first = client.mutex(NAMES[0]);
    let last = client.fair_mutex(NAMES[2]);
    let mut busy = last.lock().await.unwrap();
    let millis = ttl.as_millis().to_string();
    let process = spawn_holder(&url, NAMES, &["--mixed", "--ttl", &millis]);
    loop {
        eventually("the process waits for the last member", async || {
            let status = client.status(NAMES[2]).await.unwrap();
            status.is_some_and(|status| !status.waiters.is_empty())
        })
        .await;
        process.pause();
        match first.is_locked().await {
            Ok(true) => break,
            Ok(false) => {}
            // The process was paused while it had the file locked.
            Err(error) => assert!(kind == Kind::Local && error.is_retryable(), "{error:?}"),
        }
        process.resume();
        // The process waits without holding any member. Let it acquire the last one while the first
        // is busy: it then releases the last and restarts with the first.
        let other = first.lock().await.unwrap();
        busy.release().await.unwrap();
        busy = last.lock().await.unwrap();
        other.release().await.unwrap();
    }
    process.kill().await;
    for name in &NAMES[..2] {
        assert_expires_within(&store, name, &millis).await;
    }
    busy.release().await.unwrap();
    let guard = step("the lock", mixed(&client, NAMES, LONG).lock())
        .await
        .unwrap();
    guard.release().await.unwrap();
}

#[tokio::test]
async fn a_killed_process_frees_a_partially_acquired_multi_lock() {
    // On the local store its holds end when it dies, and its queue entry expires a second later.
    for (kind, ttl) in [(Kind::Redis, 2), (Kind::Local, 600)] {
        let killed = kill_partial_holder(kind, Duration::from_secs(ttl));
        within("the next acquire", killed).await;
    }
}

#[tokio::test]
async fn processes_that_lock_in_different_orders_do_not_deadlock() {
    for kind in [Kind::Redis, Kind::Local] {
        let store = Backend::start(kind).await;
        let (url, client) = (store.url().unwrap(), store.client().await);
        let [a, b, c] = NAMES;
        let mut holders = vec![];
        for (order, mode) in [([a, b, c], 0), ([c, b, a], 1), ([b, a, c], 1)] {
            holders.push(spawn_holder(
                &url,
                order,
                &[&["--loop"], MODES[mode]].concat(),
            ));
        }
        for process in &mut holders {
            assert_eq!(process.line().await, "looping", "{kind:?}");
        }
        let mine = async {
            for order in [[c, a], [b, c], [a, b], [c, b]]
                .into_iter()
                .cycle()
                .take(40)
            {
                let guard = client.multi_lock(order).lock().await.unwrap();
                guard.release().await.unwrap();
            }
        };
        within("this process", mine).await;
        for process in holders {
            process.kill().await;
        }
    }
}

/// Imitates Redisson's multi-lock: acquires the locks in the given order, holds them while it waits
/// for the next, and starts over after 1.5 s per lock.
async fn redisson_acquire(locks: &[Mutex], timeouts: &mut u32) -> Vec<MutexGuard> {
    let limit = Duration::from_millis(1_500) * u32::try_from(locks.len()).unwrap();
    loop {
        let (started, mut held) = (Instant::now(), vec![]);
        for mutex in locks {
            let left = limit.saturating_sub(started.elapsed());
            match mutex.try_lock_for(left).await.optional().unwrap() {
                Some(guard) => held.push(guard),
                None => break,
            }
        }
        if held.len() == locks.len() {
            return held;
        }
        *timeouts += 1;
        for guard in held {
            guard.release().await.unwrap();
        }
    }
}

async fn contend_like_redisson(client: Client, rounds: usize) {
    let locks = [NAMES[2], NAMES[1], NAMES[0]].map(|name| client.mutex(name));
    let mut timeouts = 0;
    for _ in 0..rounds {
        let held = redisson_acquire(&locks, &mut timeouts).await;
        sleep(Duration::from_millis(2)).await;
        for guard in held {
            guard.release().await.unwrap();
        }
    }
    // Repeated timeouts would mean that the two clients keep deadlocking.
    assert!(timeouts < 9, "{timeouts} timeouts");
}

async fn contend(locks: MultiLock, rounds: usize) {
    for _ in 0..rounds {
        let guard = locks.lock().await.unwrap();
        sleep(Duration::from_millis(2)).await;
        guard.release().await.unwrap();
    }
}

#[tokio::test]
async fn a_multi_lock_does_not_livelock_with_redissons_algorithm() {
    let store = Backend::start(Kind::Redis).await;
    let (java, ours) = store.clients().await;
    let atomic = ours.multi_lock(NAMES);
    let single = MultiLock::of(NAMES.map(|name| ours.mutex(name).fenced()));
    let all = async {
        tokio::join!(
            contend_like_redisson(java.clone(), 30),
            contend_like_redisson(java, 30),
            contend(atomic, 30),
            contend(single, 30),
        )
    };
    within("the contenders", all).await;
}

/// Returns one client that connects through the proxy and one that connects directly.
async fn start_with_proxy() -> (Server, Proxy, Client, Client) {
    let server = Server::start().await;
    let proxy = Proxy::start(server.port()).await;
    let builder = long_timeouts().response_timeout(Duration::from_secs(1));
    let one = builder.connect(&proxy.url()).await.unwrap();
    let two = connect(&server.url()).await;
    (server, proxy, one, two)
}

async fn assert_no_leaks(server: &Server, client: &Client) {
    eventually("the client has no pending work", async || {
        stats(client).left() == 0
    })
    .await;
    assert_eq!(server.keys().await, Vec::<String>::new());
}

/// Loses the request or reply of an acquire, and then awaits or cancels the call.
async fn acquire_with_fault(point: Point, then: Action, awaited: bool) {
    let case = format!("{point:?} {then:?} {awaited}");
    let (server, proxy, one, two) = start_with_proxy().await;
    let fault = proxy.inject(Trigger::script("multi_acquire"), point, then);
    let locks = one.multi_lock(NAMES);
    let acquiring = spawn(async move { locks.lock().await });
    fault.fired().await;
    if awaited {
        let guard = within(&case, acquiring).await.unwrap().unwrap();
        let other = two.multi_lock(NAMES).try_lock().await.optional();
        assert!(other.unwrap().is_none(), "{case}");
        guard.release().await.unwrap();
    } else {
        acquiring.abort();
        let _ = acquiring.await;
    }
    let next = step("the lock", two.multi_lock(NAMES).lock())
        .await
        .unwrap();
    fault.resume();
    next.release().await.unwrap();
    assert_no_leaks(&server, &one).await;
}

#[tokio::test]
async fn a_lost_reply_leaves_all_locks_or_none() {
    let (local, mut cases) = (LocalSet::new(), JoinSet::new());
    for point in [Point::BeforeExecution, Point::AfterExecution] {
        for then in [Action::Disconnect, Action::Stall] {
            for awaited in [true, false] {
                cases.spawn_local_on(acquire_with_fault(point, then, awaited), &local);
            }
        }
    }
    let all = async {
        while let Some(ended) = cases.join_next().await {
            ended.unwrap();
        }
    };
    local.run_until(all).await;
}

#[tokio::test]
async fn a_duplicate_acquire_that_arrives_after_the_release_leaks_no_lock() {
    let (server, proxy, _, two) = start_with_proxy().await;
    // A client that may not run `CLIENT KILL` must release whatever a request on its old connection
    // acquires.
    let acl = "ACL SETUSER restricted on nopass ~* &* +@all -client";
    let acl: Vec<_> = acl.split(' ').collect();
    server.query::<()>(&acl).await;
    let url = proxy.url().replace("redis://", "redis://restricted@");
    let builder = long_timeouts().response_timeout(Duration::from_secs(1));
    let one = builder.connect(&url).await.unwrap();
    let acquire = Trigger::script("multi_acquire");
    let fault = proxy.inject(acquire, Point::BeforeExecution, Action::Stall);
    let guard = one.multi_lock(NAMES).lock().await.unwrap();
    guard.release().await.unwrap();
    fault.resume();
    sleep(Duration::from_millis(100)).await;
    let next = two
        .multi_lock(NAMES)
        .try_lock_for(HANG)
        .await
        .optional()
        .unwrap();
    next.expect("the members are free").release().await.unwrap();
    assert_no_leaks(&server, &one).await;
}

/// The first member's lease expires while the reply for the second is in flight.
#[tokio::test]
async fn a_guard_is_never_returned_with_an_expired_member() {
    let server = Server::start().await;
    let proxy = Proxy::start(server.port()).await;
    let one = connect(&proxy.url()).await;
    let short = one.mutex("a").fixed_lease(Duration::from_secs(2));
    let locks = MultiLock::of([short.into(), Member::Read(one.rw_lock("b"))]);
    let late = Action::Delay(Duration::from_millis(2_100));
    let fault = proxy.inject(Trigger::script("rw_read"), Point::AfterExecution, late);
    let guard = locks.lock().await.unwrap();
    assert!(guard.is_held());
    fault.fired().await;
    let _ = guard.release().await;
    assert_no_leaks(&server, &one).await;
}

#[tokio::test]
async fn losing_a_member_before_the_reply_restarts_the_acquire() {
    let (server, proxy, one, two) = start_with_proxy().await;
    let acquire = Trigger::script("multi_acquire");
    let fault = proxy.inject(acquire, Point::AfterExecution, Action::Stall);
    let locks = one.multi_lock(NAMES);
    let acquiring = spawn(async move { locks.lock().await });
    fault.fired().await;
    assert!(two.mutex(NAMES[1]).force_unlock().await.unwrap());
    let other = two.mutex(NAMES[1]).lock().await.unwrap();
    // The retry finds one member busy, so it releases the others.
    eventually("the other members are released", async || {
        !two.mutex(NAMES[0]).is_locked().await.unwrap()
    })
    .await;
    other.release().await.unwrap();
    let guard = within("the locks", acquiring).await.unwrap().unwrap();
    fault.resume();
    for hold in guard.holds() {
        let held = two.mutex(&hold.name).is_held_by(&hold.hold).await;
        assert!(held.unwrap(), "{}", hold.name);
    }
    guard.release().await.unwrap();
    assert_no_leaks(&server, &one).await;
}

/// Redisson: `RedissonFasterMultiLockTest` (`testRedisFailed`).
#[tokio::test]
async fn an_unresponsive_server_does_not_leak_locks_on_other_servers() {
    let (here, there) = (Server::start().await, Server::start().await);
    let builder = long_timeouts().call_timeout(Duration::from_secs(2));
    let far = builder.connect(&there.url()).await.unwrap();
    let near = connect(&here.url()).await;
    let locks = MultiLock::of([
        far.mutex("a").into(),
        near.fair_mutex("b").into(),
        Member::Write(near.rw_lock("c")),
        Member::Read(near.rw_lock("d")),
    ]);
    let guard = locks.lock().await.unwrap();
    there.pause();
    assert!(guard.release().await.unwrap_err().is_retryable());
    assert!(here.keys().await.iter().all(|key| key.len() > 1));
    // A failed acquire must not keep the members on the healthy server either.
    assert!(locks.try_lock().await.optional().is_err());
    let wait = Duration::from_millis(300);
    assert!(locks.try_lock_for(wait).await.optional().is_err());
    eventually("the members are free", async || {
        near.list("*").await.unwrap().is_empty()
    })
    .await;
    there.resume();
    let guard = within("the locks", locks.lock()).await.unwrap();
    guard.release().await.unwrap();
}

#[tokio::test]
async fn transferred_locks_are_held_until_the_last_process_exits() {
    // The children of other tests would inherit the hold files.
    isolated_async(async {
        let store = Backend::start(Kind::Local).await;
        let (one, two) = store.clients().await;
        let guard = one.multi_lock(NAMES).lock().await.unwrap();
        let mut child = {
            let files = guard.hold_files().unwrap();
            assert_eq!(files.len(), NAMES.len());
            Command::new("sleep").arg("600").spawn().unwrap()
        };
        assert!(guard.hand_over().await.unwrap());
        one.close().await;
        for name in NAMES {
            assert!(two.mutex(name).is_locked().await.unwrap(), "{name}");
        }
        child.kill().unwrap();
        child.wait().unwrap();
        let next = step("the lock", two.multi_lock(NAMES).lock()).await;
        next.unwrap().release().await.unwrap();
    })
    .await;
}

#[tokio::test]
async fn members_of_a_forgotten_guard_can_be_adopted_individually() {
    let store = Backend::start(Kind::Redis).await;
    let (one, two) = store.clients().await;
    let holds = one.multi_lock(NAMES).lock().await.unwrap().forget();
    assert_eq!(one.close().await.outstanding, 0);
    for hold in holds {
        let guard = two.mutex(&hold.name).adopt(hold.hold).await.unwrap();
        guard.release().await.unwrap();
    }
    let next = two.multi_lock(NAMES).try_lock().await.optional().unwrap();
    next.expect("all members are free").release().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_released_or_dropped_guard_leaks_no_task() {
    let client = Client::memory();
    // The outer hold outlives every reentrant acquisition by the multi-lock.
    let mutex = client.mutex("a").owner(&client.owner());
    let outer = mutex.lock().await.unwrap();
    let both = MultiLock::of([mutex, client.mutex("b")]);
    let tasks = || Handle::current().metrics().num_alive_tasks();
    let before = tasks();
    for round in 0..20 {
        let guard = both.lock().await.unwrap();
        match round % 2 {
            0 => guard.release().await.unwrap(),
            _ => drop(guard),
        }
    }
    eventually("no task is left", async || tasks() == before).await;
    outer.release().await.unwrap();
}
