//! Fair lock queues, dead waiters and clock skew.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use leasehold::fair::Fair;
use leasehold::{Client, Mutex, MutexGuard, OptionalExtension, testing};
use leasehold_test::{
    HANG, Kind, LONG, Random, Server, TTL, WAIT, assert_lost_at_renewal, assert_timed_out,
    eventually, spawn, waiters_parked,
};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use crate::bug_cases::on_server;

const MILLI: Duration = Duration::from_millis(1);
const QUEUE: &str = "redisson_lock_queue:{x}";
const SCORES: &str = "redisson_lock_timeout:{x}";
const FOREIGN_HOLD: &str = "0a0f2f5c-93c1-4c53-8a5e-5a4b7a1f6c02:1";

on_server! {
    each_waiter_times_out_at_its_own_deadline,
    a_deleted_lock_goes_to_the_first_waiter,
    a_mismatch_between_queue_and_scores_does_not_block_the_lock,
    a_lost_reply_leaves_no_stale_queue_entry,
    a_dead_first_waiter_causes_no_busy_polling,
    a_grant_that_races_with_a_timeout_is_released,
    hundreds_of_waiters_do_not_stall_the_queue,
    force_unlock_skips_dead_waiters: current_thread,
    a_java_client_with_clock_skew_blocks_no_waiter,
}

async fn clients<const N: usize>(server: &Server) -> [Client; N] {
    let mut clients = vec![];
    for _ in 0..N {
        clients.push(Client::connect(&server.url()).await.unwrap());
    }
    clients.try_into().unwrap()
}

/// The lock "x" with a TTL and heartbeat interval beyond the hang guards. Only a notification can
/// wake its waiters in time, and a leaked queue entry blocks it.
fn without_timers(client: &Client) -> Mutex<Fair> {
    client.fair_mutex("x").ttl(LONG).keep_place(LONG)
}

/// Spawns a waiter and returns once it is queued.
async fn spawn_queued_waiter(server: &Server, mutex: Mutex<Fair>) -> JoinHandle<MutexGuard> {
    let before = queue_len(server).await;
    let waiting = spawn(async move { mutex.lock().await.unwrap() });
    eventually("the waiter is queued", async || {
        queue_len(server).await > before
    })
    .await;
    waiting
}

fn command(words: &[&str]) -> redis::Cmd {
    let mut command = redis::Cmd::new();
    command.arg(words);
    command
}

async fn queue_len(server: &Server) -> u64 {
    server.query(&["LLEN", QUEUE]).await
}

/// Enqueues a Leasehold waiter that never sends a heartbeat, as if its process had been killed.
async fn dead_waiter(client: &Client, place: Duration) {
    let call = testing::Call::FairAcquire {
        name: "x".to_owned(),
        hold: FOREIGN_HOLD.parse().unwrap(),
        count: 1,
        ttl: Duration::from_secs(30),
        place: Some(place),
    };
    testing::call(client, &call).await.unwrap();
}

async fn wait_for_no_lock_keys(server: &Server) {
    eventually("no key of the lock is left", async || {
        let keys = server.keys().await;
        keys.iter().all(|key| key.starts_with("leasehold:client:"))
    })
    .await;
}

/// Report: <https://github.com/redisson/redisson/issues/2883>
async fn each_waiter_times_out_at_its_own_deadline(server: Server) {
    let clients: [Client; 5] = clients(&server).await;
    let held = clients[0].fair_mutex("x").lock().await.unwrap();
    let mut tries = vec![];
    for number in 0..200 {
        let mutex = clients[number % 5].fair_mutex("x");
        tries.push(spawn(async move {
            let begun = Instant::now();
            let got = mutex.try_lock_for(2 * WAIT).await.optional().unwrap();
            assert!(got.is_none());
            // Timeouts that ran consecutively within a client would add up to two minutes.
            assert_timed_out(Kind::Redis, begun, 2 * WAIT);
        }));
    }
    for tried in tries {
        tried.await.unwrap();
    }
    eventually("the queue is empty", async || queue_len(&server).await == 0).await;
    held.release().await.unwrap();
    let next = clients[1]
        .fair_mutex("x")
        .try_lock()
        .await
        .optional()
        .unwrap();
    next.expect("the queue is empty").release().await.unwrap();
}

/// Report: <https://github.com/redisson/redisson/issues/3829>
async fn a_deleted_lock_goes_to_the_first_waiter(server: Server) {
    let [a, b, c] = clients(&server).await;
    let ttl = 2000 * MILLI;
    let held = a.fair_mutex("x").ttl(ttl).lock().await.unwrap();
    let first = spawn_queued_waiter(&server, b.fair_mutex("x").ttl(ttl)).await;
    let second = spawn_queued_waiter(&server, c.fair_mutex("x").ttl(ttl)).await;
    assert_eq!(server.query::<u64>(&["DEL", "x"]).await, 1);
    let first = timeout(HANG, first).await.expect("B acquires the lock");
    held.lost().await;
    assert!(!second.is_finished());
    first.unwrap().release().await.unwrap();
    let second = timeout(HANG, second).await.expect("C acquires the lock");
    second.unwrap().release().await.unwrap();
}

/// Report: <https://github.com/redisson/redisson/issues/4153>
async fn a_mismatch_between_queue_and_scores_does_not_block_the_lock(server: Server) {
    let [b] = clients(&server).await;
    let entry = &["RPUSH", QUEUE, FOREIGN_HOLD][..];
    let other = &["ZADD", SCORES, "9999999999999", "not queued"][..];
    for left in [&[entry][..], &[entry, other], &[other]] {
        for command in left {
            server.query::<u64>(command).await;
        }
        let before = server.calls("evalsha").await;
        let got = b
            .fair_mutex("x")
            .try_lock_for(HANG)
            .await
            .optional()
            .unwrap();
        assert!(server.calls("evalsha").await - before <= 2);
        got.expect("B acquires the lock").release().await.unwrap();
        wait_for_no_lock_keys(&server).await;
    }
}

/// Report: <https://github.com/redisson/redisson/issues/4323>
/// Redisson: `RedissonFairLockTest` (`testAcquireFailedNotCalledOnRedisTimeout`).
async fn a_lost_reply_leaves_no_stale_queue_entry(server: Server) {
    let [a, c] = clients(&server).await;
    let builder = Client::builder().response_timeout(200 * MILLI);
    let b = builder.connect(&server.url()).await.unwrap();
    let held = a.fair_mutex("x").lock().await.unwrap();
    server.pause();
    let tried = b.fair_mutex("x").try_lock_for(800 * MILLI).await.optional();
    assert!(tried.is_err(), "a busy result requires a reply");
    server.resume();
    eventually("B has dequeued", async || {
        testing::stats(&b).owed == 0 && queue_len(&server).await == 0
    })
    .await;
    held.release().await.unwrap();
    let next = c.fair_mutex("x").try_lock().await.optional().unwrap();
    next.expect("the queue is empty").release().await.unwrap();
}

/// Related: <https://github.com/redisson/redisson/issues/3202>
/// Redisson: `RedissonFairLockTest` (`testAbandonedTimeoutDrift_Descrete`).
async fn a_dead_first_waiter_causes_no_busy_polling(server: Server) {
    let [a, b] = clients(&server).await;
    let place = TTL;
    let held = a.fair_mutex("x").lock().await.unwrap();
    dead_waiter(&a, place).await;
    let next = spawn_queued_waiter(&server, b.fair_mutex("x").keep_place(place)).await;
    held.release().await.unwrap();
    let before = server.calls("evalsha").await;
    let next = timeout(HANG, next).await;
    let calls = server.calls("evalsha").await - before;
    assert!(calls < 12, "{calls} calls");
    let next = next.expect("B acquires the lock").unwrap();
    next.release().await.unwrap();
}

/// Report: <https://github.com/amphp/redis/issues/61>
async fn a_grant_that_races_with_a_timeout_is_released(server: Server) {
    let [a, b, c] = clients(&server).await;
    let mut random = Random::seeded("grant at the timeout");
    let mut has_timed_out = false;
    for round in 1.. {
        let held = a.fair_mutex("x").lock().await.unwrap();
        let hold = 40 * MILLI;
        let wait = hold - 5 * MILLI + random.up_to(10 * MILLI);
        let mutex = without_timers(&b);
        let tried = spawn(async move {
            // A reply that misses the timeout is an error, which also leaves no hold.
            let got = mutex.try_lock_for(wait).await.optional().ok().flatten();
            let timed_out = got.is_none();
            if let Some(guard) = got {
                guard.release().await.unwrap();
            }
            timed_out
        });
        let next = without_timers(&c);
        let next = spawn(async move { next.lock().await.unwrap() });
        sleep(hold).await;
        held.release().await.unwrap();
        let next = timeout(HANG, next).await;
        let next = next.unwrap_or_else(|_| panic!("round {round}: C waits behind a stale entry"));
        next.unwrap().release().await.unwrap();
        has_timed_out |= tried.await.unwrap();
        if round >= 30 && has_timed_out {
            break;
        }
    }
    wait_for_no_lock_keys(&server).await;
}

/// Report: <https://github.com/redisson/redisson/issues/2278>
/// Redisson: `RedissonFairLockTest` (`testMultipleLocks`).
async fn hundreds_of_waiters_do_not_stall_the_queue(server: Server) {
    let clients: [Client; 6] = clients(&server).await;
    let inside = Arc::new(AtomicU64::new(0));
    let mut tasks = vec![];
    for number in 0..200 {
        let mutex = without_timers(&clients[number % 6]);
        let inside = Arc::clone(&inside);
        tasks.push(spawn(async move {
            for _ in 0..2 {
                let guard = mutex.lock().await.unwrap();
                assert_eq!(inside.fetch_add(1, Ordering::SeqCst), 0, "two holders");
                tokio::task::yield_now().await;
                inside.fetch_sub(1, Ordering::SeqCst);
                guard.release().await.unwrap();
            }
        }));
    }
    for task in tasks {
        task.await.unwrap();
    }
    wait_for_no_lock_keys(&server).await;
}

/// Derived from a fix in Redisson.
async fn force_unlock_skips_dead_waiters(server: Server) {
    let [a, b, operator] = clients(&server).await;
    let ttl = 3000 * MILLI;
    let held = a.fair_mutex("x").ttl(ttl).lock().await.unwrap();
    // B must not be woken by the expiry of the lock.
    assert!(server.query::<bool>(&["PEXPIRE", "x", "600000"]).await);
    dead_waiter(&a, LONG).await;
    let next = spawn_queued_waiter(&server, without_timers(&b)).await;
    waiters_parked(&b).await;
    let expire = ["ZADD", "leasehold_waiting:{x}", "1", FOREIGN_HOLD];
    assert_eq!(server.query::<u64>(&expire).await, 0);
    assert!(operator.fair_mutex("x").force_unlock().await.unwrap());
    let next = timeout(HANG, next).await.expect("B acquires immediately");
    timeout(HANG, held.lost())
        .await
        .expect("A detects the loss");
    assert_lost_at_renewal(held.release().await);
    next.unwrap().release().await.unwrap();
    assert!(!operator.fair_mutex("x").force_unlock().await.unwrap());
    wait_for_no_lock_keys(&server).await;
}

/// Related: <https://github.com/errorception/redis-lock/issues/30>
async fn a_java_client_with_clock_skew_blocks_no_waiter(server: Server) {
    let [a, b] = clients(&server).await;
    let held = a.fair_mutex("x").lock().await.unwrap();
    let mutex = || b.fair_mutex("x").keep_place(TTL);
    let waiters = [
        spawn_queued_waiter(&server, mutex()).await,
        spawn_queued_waiter(&server, mutex()).await,
    ];
    // A Java client whose clock is eleven minutes ahead evicts every waiter as dead.
    let script = include_str!("../fair/java.lua");
    let java = [
        "EVAL",
        script,
        "3",
        "x",
        QUEUE,
        SCORES,
        "try",
        FOREIGN_HOLD,
        "0",
        "660000",
    ];
    // Use a transaction, because live waiters soon enqueue again.
    let mut both = redis::pipe();
    both.atomic().add_command(command(&java)).ignore();
    both.cmd("LLEN").arg(QUEUE);
    let len_after_eviction = both.query_async(&mut server.connection().await).await;
    assert_eq!(len_after_eviction, Ok((0,)));
    eventually("both waiters are queued again", async || {
        queue_len(&server).await == 2
    })
    .await;
    held.release().await.unwrap();
    // The order may have changed, so each waiter releases immediately.
    let passes = waiters.map(|waiter| spawn(async { drop(waiter.await.unwrap()) }));
    for pass in passes {
        let passed = timeout(HANG, pass).await;
        passed.expect("the waiter acquires the lock").unwrap();
    }
    wait_for_no_lock_keys(&server).await;
}
