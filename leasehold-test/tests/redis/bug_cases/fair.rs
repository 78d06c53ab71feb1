//! FQ: queues of fair locks, their dead, and their clocks.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use leasehold::fair::Fair;
use leasehold::{Client, Mutex, MutexGuard, testing};
use leasehold_test::{
    HANG, Kind, LONG, Random, Server, TTL, WAIT, assert_lost_at_renewal, assert_timed_out,
    eventually, waiters_parked,
};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use crate::bug_cases::on_server;

const MILLI: Duration = Duration::from_millis(1);
const QUEUE: &str = "redisson_lock_queue:{x}";
const SCORES: &str = "redisson_lock_timeout:{x}";
const STRANGER: &str = "0a0f2f5c-93c1-4c53-8a5e-5a4b7a1f6c02:1";

on_server! {
    fq_02_a_timed_out_fair_try_leaves_nothing_behind,
    fq_03_every_contender_gets_its_answer_by_its_own_deadline,
    fq_07_a_lock_that_vanishes_goes_to_the_first_who_waits,
    fq_08_entries_without_scores_and_scores_without_entries_close_no_lock,
    fq_09_a_reply_that_is_lost_leaves_no_ghost,
    fq_12_a_dead_head_makes_nobody_ask_without_pause,
    fq_14_a_grant_that_meets_a_time_out_is_given_back,
    fq_15_first_come_first_served_but_for_re_entry,
    fq_16_hundreds_of_waiters_do_not_freeze_the_queue,
    fu_01_a_broken_lock_passes_the_dead_by: current_thread,
    ck_01_a_java_client_with_a_wrong_clock_stops_nobody,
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

/// Starts to wait, and stands in the queue then.
async fn waits(server: &Server, mutex: Mutex<Fair>) -> JoinHandle<MutexGuard> {
    let before = standing(server).await;
    let waiting = tokio::spawn(async move { mutex.lock().await.unwrap() });
    eventually("it stands in the queue", async || {
        standing(server).await > before
    })
    .await;
    waiting
}

fn command(words: &[&str]) -> redis::Cmd {
    let mut command = redis::Cmd::new();
    command.arg(words);
    command
}

async fn standing(server: &Server) -> u64 {
    server.query(&["LLEN", QUEUE]).await
}

/// A waiter of ours that never gives a sign of life again, as one that was killed.
async fn dead_waiter(client: &Client, place: Duration) {
    let call = testing::Call::FairAcquire {
        name: "x".to_owned(),
        hold: STRANGER.parse().unwrap(),
        count: 1,
        ttl: Duration::from_secs(30),
        place: Some(place),
    };
    testing::call(client, &call).await.unwrap();
}

async fn no_key_is_left(server: &Server) {
    eventually("no key of the lock is left", async || {
        let keys = server.keys().await;
        keys.iter().all(|key| key.starts_with("leasehold:client:"))
    })
    .await;
}

async fn fq_02_a_timed_out_fair_try_leaves_nothing_behind(server: Server) {
    let [a, b, c] = clients(&server).await;
    let held = a.fair_mutex("x").lock().await.unwrap();
    let tried = without_timers(&b).try_lock_for(WAIT).await.unwrap();
    assert!(tried.is_none());
    // After a slow reply, the client finishes dequeuing in the background.
    eventually("B has dequeued", async || testing::stats(&b).owed == 0).await;
    assert_eq!(server.query::<u64>(&["EXISTS", QUEUE, SCORES]).await, 0);
    let next = waits(&server, without_timers(&c)).await;
    held.release().await.unwrap();
    let next = timeout(HANG, next).await.expect("C has it at once");
    next.unwrap().release().await.unwrap();
    no_key_is_left(&server).await;
}

async fn fq_03_every_contender_gets_its_answer_by_its_own_deadline(server: Server) {
    let clients: [Client; 5] = clients(&server).await;
    let held = clients[0].fair_mutex("x").lock().await.unwrap();
    let mut tries = vec![];
    for number in 0..200 {
        let mutex = clients[number % 5].fair_mutex("x");
        tries.push(tokio::spawn(async move {
            let begun = Instant::now();
            let got = mutex.try_lock_for(2 * WAIT).await.unwrap();
            assert!(got.is_none());
            // Timeouts that ran consecutively within a client would add up to two minutes.
            assert_timed_out(Kind::Redis, begun, 2 * WAIT);
        }));
    }
    for tried in tries {
        tried.await.unwrap();
    }
    eventually("the queue is empty", async || standing(&server).await == 0).await;
    held.release().await.unwrap();
    let next = clients[1].fair_mutex("x").try_lock().await.unwrap();
    next.expect("nobody waits").release().await.unwrap();
}

async fn fq_07_a_lock_that_vanishes_goes_to_the_first_who_waits(server: Server) {
    let [a, b, c] = clients(&server).await;
    let ttl = 2000 * MILLI;
    let held = a.fair_mutex("x").ttl(ttl).lock().await.unwrap();
    let first = waits(&server, b.fair_mutex("x").ttl(ttl)).await;
    let second = waits(&server, c.fair_mutex("x").ttl(ttl)).await;
    assert_eq!(server.query::<u64>(&["DEL", "x"]).await, 1);
    let first = timeout(HANG, first).await.expect("B has it");
    held.lost().await;
    assert!(!second.is_finished());
    first.unwrap().release().await.unwrap();
    let second = timeout(HANG, second).await.expect("C has it");
    second.unwrap().release().await.unwrap();
}

async fn fq_08_entries_without_scores_and_scores_without_entries_close_no_lock(server: Server) {
    let [b] = clients(&server).await;
    let entry = &["RPUSH", QUEUE, STRANGER][..];
    let other = &["ZADD", SCORES, "9999999999999", "somebody else"][..];
    for left in [&[entry][..], &[entry, other], &[other]] {
        for command in left {
            server.query::<u64>(command).await;
        }
        let before = server.calls("evalsha").await;
        let got = b.fair_mutex("x").try_lock_for(HANG).await.unwrap();
        assert!(server.calls("evalsha").await - before <= 2);
        got.expect("B has it").release().await.unwrap();
        no_key_is_left(&server).await;
    }
}

async fn fq_09_a_reply_that_is_lost_leaves_no_ghost(server: Server) {
    let [a, c] = clients(&server).await;
    let hasty = Client::builder().response_timeout(200 * MILLI);
    let b = hasty.connect(&server.url()).await.unwrap();
    let held = a.fair_mutex("x").lock().await.unwrap();
    server.pause();
    let tried = b.fair_mutex("x").try_lock_for(800 * MILLI).await;
    assert!(tried.is_err(), "nobody can know that it is busy");
    server.resume();
    eventually("B is in no queue", async || {
        testing::stats(&b).owed == 0 && standing(&server).await == 0
    })
    .await;
    held.release().await.unwrap();
    let next = c.fair_mutex("x").try_lock().await.unwrap();
    next.expect("nobody waits").release().await.unwrap();
}

async fn fq_12_a_dead_head_makes_nobody_ask_without_pause(server: Server) {
    let [a, b] = clients(&server).await;
    let place = TTL;
    let held = a.fair_mutex("x").lock().await.unwrap();
    dead_waiter(&a, place).await;
    let next = waits(&server, b.fair_mutex("x").keep_place(place)).await;
    held.release().await.unwrap();
    let before = server.calls("evalsha").await;
    let next = timeout(HANG, next).await;
    let calls = server.calls("evalsha").await - before;
    assert!(calls < 12, "{calls} calls");
    let next = next.expect("B has it").unwrap();
    next.release().await.unwrap();
}

async fn fq_14_a_grant_that_meets_a_time_out_is_given_back(server: Server) {
    let [a, b, c] = clients(&server).await;
    let mut random = Random::seeded("fq_14");
    for round in 0..30 {
        let held = a.fair_mutex("x").lock().await.unwrap();
        let hold = 40 * MILLI;
        let wait = hold - 5 * MILLI + random.up_to(10 * MILLI);
        let mutex = without_timers(&b);
        let tried = tokio::spawn(async move {
            // Late for an answer is an error; it holds nothing then, either.
            let got = mutex.try_lock_for(wait).await.ok().flatten();
            if let Some(guard) = got {
                guard.release().await.unwrap();
            }
        });
        let next = without_timers(&c);
        let next = tokio::spawn(async move { next.lock().await.unwrap() });
        sleep(hold).await;
        held.release().await.unwrap();
        let next = timeout(HANG, next).await;
        let next = next.unwrap_or_else(|_| panic!("round {round}: C waits for a ghost"));
        next.unwrap().release().await.unwrap();
        tried.await.unwrap();
    }
    no_key_is_left(&server).await;
}

async fn fq_15_first_come_first_served_but_for_re_entry(server: Server) {
    let clients: [Client; 3] = clients(&server).await;
    let owner = clients[0].owner();
    let mutex = clients[0].fair_mutex("x").owner(&owner);
    let held = [mutex.lock().await.unwrap(), mutex.lock().await.unwrap()];
    let next = Arc::new(AtomicU64::new(0));
    let mut waiters = vec![];
    for number in 0..12 {
        let client = &clients[usize::try_from(number).unwrap() * 2 % 3];
        let owner = client.owner();
        let mutex = client.fair_mutex("x").owner(&owner);
        let waiting = waits(&server, mutex.clone()).await;
        let next = Arc::clone(&next);
        waiters.push(tokio::spawn(async move {
            let outer = waiting.await.unwrap();
            let inner = mutex.lock().await.unwrap();
            let turn = next.fetch_add(1, Ordering::SeqCst);
            inner.release().await.unwrap();
            outer.release().await.unwrap();
            assert_eq!(turn, number);
        }));
    }
    for guard in held {
        assert_eq!(next.load(Ordering::SeqCst), 0);
        guard.release().await.unwrap();
    }
    for waiter in waiters {
        waiter.await.unwrap();
    }
    no_key_is_left(&server).await;
}

async fn fq_16_hundreds_of_waiters_do_not_freeze_the_queue(server: Server) {
    let clients: [Client; 6] = clients(&server).await;
    let inside = Arc::new(AtomicU64::new(0));
    let mut tasks = vec![];
    for number in 0..200 {
        let mutex = without_timers(&clients[number % 6]);
        let inside = Arc::clone(&inside);
        tasks.push(tokio::spawn(async move {
            for _ in 0..2 {
                let guard = mutex.lock().await.unwrap();
                assert_eq!(inside.fetch_add(1, Ordering::SeqCst), 0, "two have it");
                tokio::task::yield_now().await;
                inside.fetch_sub(1, Ordering::SeqCst);
                guard.release().await.unwrap();
            }
        }));
    }
    for task in tasks {
        task.await.unwrap();
    }
    no_key_is_left(&server).await;
}

async fn fu_01_a_broken_lock_passes_the_dead_by(server: Server) {
    let [a, b, operator] = clients(&server).await;
    let ttl = 3000 * MILLI;
    let held = a.fair_mutex("x").ttl(ttl).lock().await.unwrap();
    // B must not be woken by the expiry of the lock.
    assert!(server.query::<bool>(&["PEXPIRE", "x", "600000"]).await);
    dead_waiter(&a, LONG).await;
    let next = waits(&server, without_timers(&b)).await;
    waiters_parked(&b).await;
    let expire = ["ZADD", "leasehold_waiting:{x}", "1", STRANGER];
    assert_eq!(server.query::<u64>(&expire).await, 0);
    assert!(operator.fair_mutex("x").force_unlock().await.unwrap());
    let next = timeout(HANG, next).await.expect("B has it at once");
    timeout(HANG, held.lost()).await.expect("A is told");
    assert_lost_at_renewal(held.release().await);
    next.unwrap().release().await.unwrap();
    assert!(!operator.fair_mutex("x").force_unlock().await.unwrap());
    no_key_is_left(&server).await;
}

async fn ck_01_a_java_client_with_a_wrong_clock_stops_nobody(server: Server) {
    let [a, b] = clients(&server).await;
    let held = a.fair_mutex("x").lock().await.unwrap();
    let mutex = || b.fair_mutex("x").keep_place(TTL);
    let waiters = [waits(&server, mutex()).await, waits(&server, mutex()).await];
    // Eleven minutes fast: it takes everybody for dead.
    let script = include_str!("../fair/java.lua");
    let java = [
        "EVAL", script, "3", "x", QUEUE, SCORES, "try", STRANGER, "0", "660000",
    ];
    // In one piece, since those that live stand again soon.
    let mut both = redis::pipe();
    both.atomic().add_command(command(&java)).ignore();
    both.cmd("LLEN").arg(QUEUE);
    let standing_then = both.query_async(&mut server.connection().await).await;
    assert_eq!(standing_then, Ok((0,)));
    eventually("they stand again", async || standing(&server).await == 2).await;
    held.release().await.unwrap();
    // They may stand in another order now, so each gives the lock back at once.
    let passes = waiters.map(|waiter| tokio::spawn(async { drop(waiter.await.unwrap()) }));
    for pass in passes {
        let passed = timeout(HANG, pass).await;
        passed.expect("it has had the lock").unwrap();
    }
    no_key_is_left(&server).await;
}
