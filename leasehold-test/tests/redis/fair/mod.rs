//! Key states of the fair lock on a real server, with Java and Leasehold waiters in one queue.
//!
//! Deliberate differences from Redisson:
//!
//! | Redisson | Leasehold | Reason |
//! |---|---|---|
//! | a waiter's score is set once: its predecessor's plus its timeout, or 300 s | each heartbeat rewrites the score | Java clients skip a dead waiter after half a minute |
//! | scores identify dead waiters | a separate sorted set tracks heartbeats | detection takes seconds, not minutes |
//! | a first waiter without a score stays forever | it counts as dead | a lost key must not block the lock |
//! | scores use client clocks | they use the server's clock | one skewed client would evict all other waiters |
//! | releasing a lock that is not held succeeds | it reports a loss | consistent with the other locks |
//! | polling detects a dead waiter when a lease expires | the next heartbeat does | waiters do not poll |

mod fixture;
mod scores;

use std::time::Duration;

use fixture::{
    Fixture, HEARTBEATS, JAVA_WAIT, LOCK, QUEUE, SCORE_TTL, SCORES, TTL, WAITER_TTL, java, ours,
};
use leasehold::{Client, Error, OptionalExtension, Refusal, testing};
use leasehold_test::proxy::{Action, Direction, Flow, Point, Trigger};
use leasehold_test::{
    HANG, LONG, Proxy, Server, WAIT, eventually, spawn, step, waiters_parked, within,
};
use tokio::time::{Instant, timeout};

/// The default wait timeout of a Java client, in ms.
const DEFAULT_WAIT: i64 = JAVA_WAIT;

/// Redisson: `RedissonFairLockTest` (`testLockAcquiredTimeoutDrift_Descrete`).
#[tokio::test]
async fn leasehold_waiters_queue_in_order_without_shifting_scores() {
    let fixture = Fixture::new().await;
    let [a, b, c] = [1, 2, 3].map(ours);
    assert!(fixture.acquire(&a).await);
    assert_eq!(fixture.server.keys().await, [LOCK]);
    assert!(!fixture.acquire(&b).await && !fixture.acquire(&c).await);
    assert_eq!(
        fixture.server.keys().await,
        [LOCK, HEARTBEATS, QUEUE, SCORES]
    );
    assert_eq!(fixture.queue().await, [&*b, &*c]);
    fixture.assert_scores(&[SCORE_TTL; 2]).await;
    for key in [QUEUE, SCORES, HEARTBEATS] {
        assert_eq!(fixture.server.query::<i64>(&["PTTL", key]).await, -1);
    }
    let mut first = fixture
        .server
        .subscribe(&format!("redisson_lock__channel:{{foo}}:{b}"))
        .await;
    assert_eq!(fixture.release(&a).await, "Freed { announced: true }");
    assert_eq!(first.next().await, "0");
    assert!(!fixture.acquire(&c).await, "C is not first in the queue");
    assert!(fixture.acquire(&b).await);
    assert_eq!(fixture.queue().await, [&*c]);
    fixture.assert_scores(&[SCORE_TTL]).await;
    assert_eq!(fixture.release(&c).await, "Gone");
    assert_eq!(fixture.server.keys().await, [LOCK]);
    fixture.release(&b).await;
    fixture.assert_no_keys().await;
}

/// Redisson: `RedissonFairLockTest` (`testAcquireFailedTimeoutDrift_Descrete`).
#[tokio::test]
async fn java_and_leasehold_waiters_share_one_fifo_queue() {
    let fixture = Fixture::new().await;
    let (a, b, c) = (ours(1), ours(2), ours(3));
    let (j, k) = (java(1), java(2));
    assert!(fixture.acquire(&a).await);
    assert!(!fixture.acquire(&b).await);
    assert!(!fixture.java("acquire", &j, DEFAULT_WAIT, 0).await);
    assert!(!fixture.acquire(&c).await);
    assert!(!fixture.java("acquire", &k, 5_000, 0).await);
    let behind = SCORE_TTL + JAVA_WAIT;
    fixture
        .assert_scores(&[SCORE_TTL, behind, behind, behind + 5_000])
        .await;
    fixture.release(&a).await;
    assert!(!fixture.java("acquire", &j, DEFAULT_WAIT, 0).await);
    assert!(fixture.acquire(&b).await);
    // The part of the Java scores that accounted for B is removed with B.
    let first = WAITER_TTL + TTL + JAVA_WAIT;
    fixture
        .assert_scores(&[first, behind, behind + 5_000])
        .await;
    fixture.release(&b).await;
    assert!(!fixture.acquire(&c).await);
    assert!(fixture.java("acquire", &j, DEFAULT_WAIT, 0).await);
    fixture.assert_scores(&[SCORE_TTL, SCORE_TTL + 5_000]).await;
    assert_eq!(fixture.release(&j).await, "Freed { announced: true }");
    assert!(!fixture.java("try", &k, DEFAULT_WAIT, 0).await);
    assert!(fixture.acquire(&c).await);
    fixture.release(&c).await;
    assert!(fixture.java("acquire", &k, 5_000, 0).await);
    fixture.release(&k).await;
    fixture.assert_no_keys().await;
}

/// Redisson: `RedissonFairLockTest` (`testAbandonedTimeoutDrift_Descrete`).
#[tokio::test]
async fn a_dead_java_waiter_stays_queued_until_its_deadline() {
    let fixture = Fixture::new().await;
    let mutex = fixture.client.fair_mutex(LOCK);
    let guard = mutex.clone().lock().await.unwrap();
    assert!(!fixture.java("acquire", &java(1), 2_000, -TTL).await);
    let mutex = mutex.keep_place(leasehold_test::TTL);
    let next = spawn(async move { mutex.lock().await });
    eventually("the waiter is queued", async || {
        fixture.queue().await.len() == 2
    })
    .await;
    guard.release().await.unwrap();
    let next = timeout(HANG, next).await;
    let next = next.expect("the dead waiter is skipped").unwrap().unwrap();
    next.release().await.unwrap();
}

/// Redisson: `RedissonFairLockTest` (`testLockAcquiredBooleanTimeoutDrift_Descrete`).
#[tokio::test]
async fn try_lock_does_not_enqueue() {
    let fixture = Fixture::new().await;
    let guard = fixture.client.fair_mutex(LOCK).lock().await.unwrap();
    for _ in 0..3 {
        let tried = fixture
            .client
            .fair_mutex(LOCK)
            .try_lock()
            .await
            .optional()
            .unwrap();
        assert!(tried.is_none());
    }
    assert!(fixture.queue().await.is_empty());
    guard.release().await.unwrap();
    let next = fixture
        .client
        .fair_mutex(LOCK)
        .try_lock()
        .await
        .optional()
        .unwrap();
    next.expect("the queue is empty").release().await.unwrap();
}

/// Redisson: `RedissonFairLockTest` (`testLeaseTimeout`).
#[tokio::test]
async fn waiters_acquire_in_order_as_leases_expire() {
    const LEASE: Duration = Duration::from_millis(1500);
    let fixture = Fixture::new().await;
    let guard = fixture.client.fair_mutex(LOCK).lock().await.unwrap();
    let mut waiters = vec![];
    for number in 1..4 {
        let mutex = fixture.client.fair_mutex(LOCK).fixed_lease(LEASE);
        let mutex = mutex.keep_place(leasehold_test::TTL);
        waiters.push(spawn(async move {
            // Times out before the 30 s lease of the first holder would expire.
            let got = mutex.try_lock_for(HANG).await.optional().unwrap();
            let _never_released = got.expect("the waiter acquires the lock").forget();
            Instant::now()
        }));
        eventually("the waiter is queued", async || {
            fixture.queue().await.len() == number
        })
        .await;
    }
    let mut last = Instant::now();
    guard.release().await.unwrap();
    for waiter in waiters {
        let at = waiter.await.unwrap();
        assert!(at > last, "a waiter acquired out of order");
        last = at;
    }
}

/// Redisson: `RedissonFairLockTest` (`testNameMapper`).
#[tokio::test]
async fn every_queue_key_is_prefixed() {
    let fixture = Fixture::new().await;
    let builder = Client::builder().prefix("app:");
    let client = builder.connect(&fixture.server.url()).await.unwrap();
    let guard = client.fair_mutex("m").lock().await.unwrap();
    let mutex = client.fair_mutex("m");
    let next = spawn(async move { mutex.lock().await.unwrap() });
    let expected = [
        "app:m",
        "leasehold_waiting:{app:m}",
        "redisson_lock_queue:{app:m}",
        "redisson_lock_timeout:{app:m}",
    ];
    eventually("the waiter is queued", async || {
        let mut keys = fixture.server.keys().await;
        keys.retain(|key| !key.starts_with("leasehold:client:"));
        keys == expected
    })
    .await;
    guard.release().await.unwrap();
    next.await.unwrap().release().await.unwrap();
}

#[tokio::test]
async fn a_handover_takes_one_release_and_one_acquire() {
    const TURNS: u64 = 6;
    let fixture = Fixture::new().await;
    // Dropping a client could send requests of its own.
    let mut clients = vec![];
    let mut commands = vec![];
    for fair in [false, true] {
        let lock = move |client: Client| async move {
            match fair {
                // No heartbeat may add to the count.
                true => client.fair_mutex(LOCK).keep_place(LONG).lock().await,
                false => client.mutex(LOCK).lock().await,
            }
        };
        let mut guard = lock(fixture.client.clone()).await.unwrap();
        let mut count = 0;
        for _ in 0..TURNS {
            // A client that has held the lock might yield, and so send a read first.
            let builder = Client::builder().key_tracking(false);
            let next = builder.connect(&fixture.server.url()).await.unwrap();
            clients.push(next.clone());
            let waiting = spawn(lock(next.clone()));
            waiters_parked(&next).await;
            let before = fixture.server.calls("evalsha").await;
            guard.release().await.unwrap();
            guard = step("the waiter", waiting).await.unwrap().unwrap();
            count += fixture.server.calls("evalsha").await - before;
        }
        guard.release().await.unwrap();
        commands.push(count);
    }
    // The release of an unfair mutex needs no script.
    assert_eq!(commands, [TURNS, 2 * TURNS]);
}

/// The cost of a handover grows by less than 0.1% per waiter.
#[tokio::test]
async fn handover_command_count_is_independent_of_queue_length() {
    let (short, long) = (Fixture::new().await, Fixture::new().await);
    for (fixture, count) in [(&short, 2), (&long, 1_000)] {
        let holds: Vec<_> = (0..count).map(ours).collect();
        for hold in &holds {
            fixture.acquire(hold).await;
        }
        fixture.heartbeat(&holds[1..]).await;
    }
    // This counts commands; the benchmark measures the time.
    let mut commands = [0; 2];
    for turn in 0..100 {
        for (cost, (fixture, count)) in commands.iter_mut().zip([(&short, 2), (&long, 1_000)]) {
            let before = fixture.commands_executed().await;
            fixture.release(&ours(turn)).await;
            assert!(fixture.acquire(&ours(turn + 1)).await);
            assert!(!fixture.acquire(&ours(turn + count)).await);
            *cost += fixture.commands_executed().await - before;
        }
    }
    assert!(commands[1] < commands[0] * 3 / 2, "{commands:?}");
}

/// A script blocks the server, so its number of commands matters.
#[tokio::test]
async fn heartbeats_and_pruning_batch_hundreds_of_waiters() {
    let fixture = Fixture::new().await;
    let holds: Vec<_> = (0..500).map(ours).collect();
    for hold in &holds {
        fixture.acquire(hold).await;
    }
    let zset_calls = async || {
        let reads = fixture.server.calls("zscore").await;
        reads + fixture.server.calls("zadd").await + fixture.server.calls("zrem").await
    };
    let before = zset_calls().await;
    let queued = fixture.heartbeat(&holds[1..]).await;
    assert!(!queued.contains("false"));
    assert!(zset_calls().await - before < 5);
    let mut past = vec!["ZADD", HEARTBEATS];
    past.extend(holds[1..].iter().flat_map(|hold| ["1", hold]));
    assert_eq!(fixture.server.query::<i64>(&past).await, 0);
    let before = zset_calls().await;
    fixture.release(&holds[0]).await;
    assert!(
        zset_calls().await - before < 520,
        "more than one command per waiter"
    );
    fixture.assert_no_keys().await;
}

#[tokio::test]
async fn the_queue_recovers_from_a_deleted_key() {
    for lost in [
        &[SCORES][..],
        &[HEARTBEATS],
        &[QUEUE],
        &[SCORES, HEARTBEATS],
        &[QUEUE, HEARTBEATS],
    ] {
        let fixture = Fixture::new().await;
        let guard = fixture.client.fair_mutex(LOCK).lock().await.unwrap();
        let mut waiters = vec![];
        for number in 1..4 {
            let mutex = fixture.client.fair_mutex(LOCK);
            let mutex = mutex.keep_place(leasehold_test::TTL);
            waiters.push(spawn(async move {
                let guard = mutex.lock().await.unwrap();
                guard.release().await.unwrap();
            }));
            eventually("the waiter is queued", async || {
                fixture.queue().await.len() == number
            })
            .await;
        }
        let delete = [&["DEL"], lost].concat();
        assert_eq!(fixture.server.query::<usize>(&delete).await, lost.len());
        eventually("all waiters are queued again", async || {
            let scores = fixture.scores().await;
            let heartbeats: usize = fixture.server.query(&["ZCARD", HEARTBEATS]).await;
            (scores.len(), heartbeats) == (3, 3) && scores.iter().all(Option::is_some)
        })
        .await;
        guard.release().await.unwrap();
        for waiter in waiters {
            within("a waiter", waiter).await.unwrap();
        }
        let record = |key: &String| key.starts_with("leasehold:client:");
        let keys = fixture.server.keys().await;
        assert!(keys.iter().all(record), "{lost:?}: {keys:?}");
    }
}

#[tokio::test]
async fn a_heartbeat_raises_a_low_score_before_java_clients_evict_the_waiter() {
    let fixture = Fixture::new().await;
    let (a, b) = (ours(1), ours(2));
    assert!(fixture.acquire(&a).await && !fixture.acquire(&b).await);
    let past = ["ZADD", SCORES, "1", &b];
    assert_eq!(fixture.server.query::<i64>(&past).await, 0);
    assert_eq!(
        fixture.heartbeat(&[b.clone(), a.clone()]).await,
        "[true, false]"
    );
    fixture.assert_scores(&[SCORE_TTL]).await;
    assert!(!fixture.java("try", &java(1), DEFAULT_WAIT, 0).await);
    assert_eq!(fixture.queue().await, [b]);
}

/// Redis checks ACLs per command, so the script can fail after it has written the lock.
#[tokio::test]
async fn an_acquire_without_permission_to_dequeue_leaves_no_lock() {
    for missing in ["lrem", "zrem"] {
        let fixture = Fixture::new().await;
        let (a, b) = (ours(1), ours(2));
        assert!(fixture.acquire(&a).await && !fixture.acquire(&b).await);
        assert_eq!(fixture.release(&a).await, "Freed { announced: true }");
        let (deny, port) = (format!("-{missing}"), fixture.server.port());
        let user = [
            "ACL", "SETUSER", "u", "on", "nopass", "~*", "&*", "+@all", &deny,
        ];
        fixture.server.query::<()>(&user).await;
        let url = format!("redis://u:any@127.0.0.1:{port}/");
        let client = Client::connect(&url).await.unwrap();
        let error = testing::call(&client, &fixture::acquire_call(&b))
            .await
            .unwrap_err();
        assert!(matches!(error, Error::Refused(Refusal::Permission(_))));
        let left: u64 = fixture.server.query(&["EXISTS", LOCK]).await;
        assert_eq!(left, 0, "without {missing}");
    }
}

#[tokio::test]
async fn a_canceled_waiter_does_not_read_a_queue_without_redisson_waiters() {
    const WAITERS: usize = 300;
    let server = Server::start().await;
    let client = Client::connect(&server.url()).await.unwrap();
    let mutex = client.fair_mutex("x").keep_place(LONG);
    let _guard = mutex.lock().await.unwrap();
    let queued = async || {
        server
            .query::<usize>(&["LLEN", "redisson_lock_queue:{x}"])
            .await
    };
    let waiters = futures_util::future::join_all((0..WAITERS).map(|_| mutex.lock()));
    tokio::select! {
        _ = waiters => panic!("the lock is held"),
        () = eventually("all waiters are queued", async || queued().await == WAITERS) => {}
    }
    eventually("all waiters leave", async || queued().await == 0).await;
    // Pruning reads the queue once it is empty.
    assert!(server.calls("lrange").await <= 1);
}

/// The server keeps its subscribers, so only the heartbeats show that something is wrong.
#[tokio::test]
async fn waiters_report_an_outage_that_leaves_their_subscription_active() {
    let new_master = Server::start().await;
    let demote = ["REPLICAOF", "127.0.0.1", &new_master.port().to_string()];
    tokio::join!(
        assert_waiters_fail_after(async |server, _| server.query::<()>(&demote).await),
        // Redis 6.2.6 would not apply `min-replicas-to-write` to scripts.
        assert_waiters_fail_after(async |_, proxy| {
            let scripts = Trigger::command("EVALSHA").repeating();
            proxy.reject(scripts, "NOREPLICAS too few replicas");
        }),
    );
}

async fn assert_waiters_fail_after(fault: impl AsyncFnOnce(&Server, &Proxy)) {
    let server = Server::start().await;
    let proxy = Proxy::start(server.port()).await;
    let client = Client::connect(&proxy.url()).await.unwrap();
    let lock = client.fair_mutex(LOCK).fixed_lease(LONG);
    let _guard = lock.lock().await.unwrap();
    let waiters = [(); 2].map(|()| {
        let lock = lock.clone().outage(WAIT);
        spawn(async move { lock.lock().await })
    });
    eventually("both waiters have subscribed", async || {
        testing::stats(&client).live == 2
    })
    .await;
    waiters_parked(&client).await;
    fault(&server, &proxy).await;
    for waiter in waiters {
        let error = step("the outage", waiter).await.unwrap().unwrap_err();
        assert!(error.is_retryable(), "{error}");
    }
}

#[tokio::test]
async fn waiters_send_nothing_because_a_heartbeat_is_late() {
    let server = Server::start().await;
    let proxy = Proxy::start(server.port()).await;
    let builder = Client::builder().response_timeout(HANG);
    let client = builder.connect(&proxy.url()).await.unwrap();
    let lock = client.fair_mutex(LOCK).fixed_lease(LONG);
    let _guard = lock.lock().await.unwrap();
    let lock = lock.keep_place(Duration::from_secs(3));
    let waiter = spawn(async move { lock.lock().await });
    let watch = |trigger| {
        proxy.inject(
            trigger,
            Point::BeforeExecution,
            Action::Delay(Duration::ZERO),
        )
    };
    eventually("the waiter has subscribed", async || {
        testing::stats(&client).live == 1
    })
    .await;
    waiters_parked(&client).await;
    proxy.set_flow(Direction::Replies, Flow::Stopped);
    let acquire = watch(Trigger::script("fair_acquire"));
    watch(Trigger::script("fair_attend").nth(3)).fired().await;
    assert!(!acquire.has_fired());
    waiter.abort();
}
