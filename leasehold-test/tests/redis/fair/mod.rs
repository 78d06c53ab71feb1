//! Key states of the fair lock on a real server, and Java's clients beside ours in its queue.
//!
//! Where we deviate from Redisson, and on purpose:
//!
//! | Redisson | we | why |
//! |---|---|---|
//! | a waiter adds what it waits, or 300 s, to the score of the one in front, once | ours write theirs anew with each sign of life | Java's clients pass a dead one by in half a minute |
//! | scores tell who is dead | of ours, a sorted set of our own does | in seconds, not minutes |
//! | a head without a score stays for ever | it counts as dead | a lost key must not close a lock |
//! | scores go by the clocks of clients | by that of the server | a wrong clock throws out all others |
//! | a release of nothing succeeds | it is a loss | so it is for every lock |
//! | who died at the end of a lease is found by who polls | by the next sign of life | nobody asks again and again |

mod bench;
mod scores;

use std::time::Duration;

use bench::{ALLOWANCE, Bench, LEAD, LOCK, PLACE, QUEUE, SCORES, SIGNS, TTL, java, ours};
use leasehold::{Client, Error, Refusal, testing};
use leasehold_test::{HANG, LONG, eventually, step, waiters_parked, within};
use tokio::time::{Instant, timeout};

/// What a Java client waits that was not told how long.
const ALWAYS: i64 = ALLOWANCE;

#[tokio::test]
async fn ours_stand_behind_each_other_and_shift_nobody() {
    let bench = Bench::new().await;
    let [a, b, c] = [1, 2, 3].map(ours);
    assert!(bench.asks(&a).await);
    assert_eq!(bench.server.keys().await, [LOCK]);
    assert!(!bench.asks(&b).await && !bench.asks(&c).await);
    assert_eq!(bench.server.keys().await, [LOCK, SIGNS, QUEUE, SCORES]);
    assert_eq!(bench.queue().await, [&*b, &*c]);
    bench.scored(&[LEAD; 2]).await;
    for key in [QUEUE, SCORES, SIGNS] {
        assert_eq!(bench.server.query::<i64>(&["PTTL", key]).await, -1);
    }
    let mut first = bench
        .server
        .listen(&format!("redisson_lock__channel:{{foo}}:{b}"))
        .await;
    assert_eq!(bench.leaves(&a).await, "Freed { announced: true }");
    assert_eq!(first.next().await, "0");
    assert!(!bench.asks(&c).await, "it is not its turn");
    assert!(bench.asks(&b).await);
    assert_eq!(bench.queue().await, [&*c]);
    bench.scored(&[LEAD]).await;
    assert_eq!(bench.leaves(&c).await, "Gone");
    assert_eq!(bench.server.keys().await, [LOCK]);
    bench.leaves(&b).await;
    bench.is_empty().await;
}

#[tokio::test]
async fn a_java_client_is_an_equal_in_the_queue() {
    let bench = Bench::new().await;
    let (a, b, c) = (ours(1), ours(2), ours(3));
    let (j, k) = (java(1), java(2));
    assert!(bench.asks(&a).await);
    assert!(!bench.asks(&b).await);
    assert!(!bench.java("acquire", &j, ALWAYS, 0).await);
    assert!(!bench.asks(&c).await);
    assert!(!bench.java("acquire", &k, 5_000, 0).await);
    let behind = LEAD + ALLOWANCE;
    bench.scored(&[LEAD, behind, behind, behind + 5_000]).await;
    bench.leaves(&a).await;
    assert!(!bench.java("acquire", &j, ALWAYS, 0).await);
    assert!(bench.asks(&b).await);
    // What Java added on our account goes with ours.
    let first = PLACE + TTL + ALLOWANCE;
    bench.scored(&[first, behind, behind + 5_000]).await;
    bench.leaves(&b).await;
    assert!(!bench.asks(&c).await);
    assert!(bench.java("acquire", &j, ALWAYS, 0).await);
    bench.scored(&[LEAD, LEAD + 5_000]).await;
    assert_eq!(bench.leaves(&j).await, "Freed { announced: true }");
    assert!(!bench.java("try", &k, ALWAYS, 0).await);
    assert!(bench.asks(&c).await);
    bench.leaves(&c).await;
    assert!(bench.java("acquire", &k, 5_000, 0).await);
    bench.leaves(&k).await;
    bench.is_empty().await;
}

#[tokio::test]
async fn a_java_client_that_died_keeps_its_place_until_its_score_has_passed() {
    let bench = Bench::new().await;
    let mutex = bench.client.fair_mutex(LOCK);
    let guard = mutex.clone().lock().await.unwrap();
    assert!(!bench.java("acquire", &java(1), 2_000, -TTL).await);
    let mutex = mutex.keep_place(leasehold_test::TTL);
    let next = tokio::spawn(async move { mutex.lock().await });
    eventually("it stands there", async || bench.queue().await.len() == 2).await;
    guard.release().await.unwrap();
    let next = timeout(HANG, next).await;
    let next = next.expect("the dead one is passed by").unwrap().unwrap();
    next.release().await.unwrap();
}

#[tokio::test]
async fn a_single_try_takes_no_place() {
    let bench = Bench::new().await;
    let guard = bench.client.fair_mutex(LOCK).lock().await.unwrap();
    for _ in 0..3 {
        let tried = bench.client.fair_mutex(LOCK).try_lock().await.unwrap();
        assert!(tried.is_none());
    }
    assert!(bench.queue().await.is_empty());
    guard.release().await.unwrap();
    let next = bench.client.fair_mutex(LOCK).try_lock().await.unwrap();
    next.expect("nobody waits").release().await.unwrap();
}

#[tokio::test]
async fn leases_that_run_out_serve_all_in_order() {
    const LEASE: Duration = Duration::from_millis(1500);
    let bench = Bench::new().await;
    let guard = bench.client.fair_mutex(LOCK).lock().await.unwrap();
    let mut waiters = vec![];
    for number in 1..4 {
        let mutex = bench.client.fair_mutex(LOCK).fixed_lease(LEASE);
        let mutex = mutex.keep_place(leasehold_test::TTL);
        waiters.push(tokio::spawn(async move {
            // Times out before the 30 s lease of the first holder would expire.
            let got = mutex.try_lock_for(HANG).await.unwrap();
            let _never_given_back = got.expect("it has its turn").forget();
            Instant::now()
        }));
        eventually("it stands in the queue", async || {
            bench.queue().await.len() == number
        })
        .await;
    }
    let mut last = Instant::now();
    guard.release().await.unwrap();
    for waiter in waiters {
        let at = waiter.await.unwrap();
        assert!(at > last, "one came before another that had come before it");
        last = at;
    }
}

#[tokio::test]
async fn a_prefix_is_in_the_names_of_all_keys_of_the_queue() {
    let bench = Bench::new().await;
    let builder = Client::builder().prefix("app:");
    let client = builder.connect(&bench.server.url()).await.unwrap();
    let guard = client.fair_mutex("m").lock().await.unwrap();
    let mutex = client.fair_mutex("m");
    let next = tokio::spawn(async move { mutex.lock().await.unwrap() });
    let expected = [
        "app:m",
        "leasehold_waiting:{app:m}",
        "redisson_lock_queue:{app:m}",
        "redisson_lock_timeout:{app:m}",
    ];
    eventually("it stands in the queue", async || {
        let mut keys = bench.server.keys().await;
        keys.retain(|key| !key.starts_with("leasehold:client:"));
        keys == expected
    })
    .await;
    guard.release().await.unwrap();
    next.await.unwrap().release().await.unwrap();
}

#[tokio::test]
async fn a_hand_over_is_as_many_commands_as_without_a_queue() {
    const TURNS: u64 = 6;
    let bench = Bench::new().await;
    let other = Client::connect(&bench.server.url()).await.unwrap();
    let mut commands = vec![];
    for fair in [false, true] {
        let lock = move |client: Client| async move {
            match fair {
                // No heartbeat may add to the count.
                true => client.fair_mutex(LOCK).keep_place(LONG).lock().await,
                false => client.mutex(LOCK).lock().await,
            }
        };
        let mut guard = lock(bench.client.clone()).await.unwrap();
        let mut count = 0;
        for turn in 0..TURNS {
            let next = [&other, &bench.client][usize::from(turn % 2 == 1)];
            let waiting = tokio::spawn(lock(next.clone()));
            waiters_parked(next).await;
            let before = bench.server.calls("evalsha").await;
            guard.release().await.unwrap();
            guard = step("the waiter", waiting).await.unwrap().unwrap();
            count += bench.server.calls("evalsha").await - before;
        }
        guard.release().await.unwrap();
        commands.push(count);
    }
    assert_eq!(commands, [2 * TURNS; 2]);
}

/// What a turn costs the server does not grow with the queue: not by a thousandth for each waiter.
#[tokio::test]
async fn handover_command_count_is_independent_of_queue_length() {
    let (short, long) = (Bench::new().await, Bench::new().await);
    for (bench, count) in [(&short, 2), (&long, 1_000)] {
        let holds: Vec<_> = (0..count).map(ours).collect();
        for hold in &holds {
            bench.asks(hold).await;
        }
        bench.attend(&holds[1..]).await;
    }
    // This counts commands; the benchmark measures the time.
    let mut commands = [0; 2];
    for turn in 0..100 {
        for (cost, (bench, count)) in commands.iter_mut().zip([(&short, 2), (&long, 1_000)]) {
            let before = bench.commands_executed().await;
            bench.leaves(&ours(turn)).await;
            assert!(bench.asks(&ours(turn + 1)).await);
            assert!(!bench.asks(&ours(turn + count)).await);
            *cost += bench.commands_executed().await - before;
        }
    }
    assert!(commands[1] < commands[0] * 3 / 2, "{commands:?}");
}

/// A server does nothing else while a script calls it.
#[tokio::test]
async fn hundreds_of_ours_live_and_die_in_a_few_calls() {
    let bench = Bench::new().await;
    let holds: Vec<_> = (0..500).map(ours).collect();
    for hold in &holds {
        bench.asks(hold).await;
    }
    let looks_and_changes = async || {
        let looks = bench.server.calls("zscore").await;
        looks + bench.server.calls("zadd").await + bench.server.calls("zrem").await
    };
    let before = looks_and_changes().await;
    let stand = bench.attend(&holds[1..]).await;
    assert!(!stand.contains("false"));
    assert!(looks_and_changes().await - before < 5);
    let mut past = vec!["ZADD", SIGNS];
    past.extend(holds[1..].iter().flat_map(|hold| ["1", hold]));
    assert_eq!(bench.server.query::<i64>(&past).await, 0);
    let before = looks_and_changes().await;
    bench.leaves(&holds[0]).await;
    assert!(
        looks_and_changes().await - before < 520,
        "more than a look at each"
    );
    bench.is_empty().await;
}

#[tokio::test]
async fn a_queue_that_lost_a_key_heals() {
    for lost in [
        &[SCORES][..],
        &[SIGNS],
        &[QUEUE],
        &[SCORES, SIGNS],
        &[QUEUE, SIGNS],
    ] {
        let bench = Bench::new().await;
        let guard = bench.client.fair_mutex(LOCK).lock().await.unwrap();
        let mut waiters = vec![];
        for number in 1..4 {
            let mutex = bench.client.fair_mutex(LOCK);
            let mutex = mutex.keep_place(leasehold_test::TTL);
            waiters.push(tokio::spawn(async move {
                let guard = mutex.lock().await.unwrap();
                guard.release().await.unwrap();
            }));
            eventually("it stands", async || bench.queue().await.len() == number).await;
        }
        let delete = [&["DEL"], lost].concat();
        assert_eq!(bench.server.query::<usize>(&delete).await, lost.len());
        eventually("all stand again", async || {
            let scores = bench.scores().await;
            let signs: usize = bench.server.query(&["ZCARD", SIGNS]).await;
            (scores.len(), signs) == (3, 3) && scores.iter().all(Option::is_some)
        })
        .await;
        guard.release().await.unwrap();
        for waiter in waiters {
            within("a waiter", waiter).await.unwrap();
        }
        let record = |key: &String| key.starts_with("leasehold:client:");
        let keys = bench.server.keys().await;
        assert!(keys.iter().all(record), "{lost:?}: {keys:?}");
    }
}

#[tokio::test]
async fn a_low_score_is_raised_before_javas_clients_throw_ours_out() {
    let bench = Bench::new().await;
    let (a, b) = (ours(1), ours(2));
    assert!(bench.asks(&a).await && !bench.asks(&b).await);
    let past = ["ZADD", SCORES, "1", &b];
    assert_eq!(bench.server.query::<i64>(&past).await, 0);
    assert_eq!(bench.attend(&[b.clone(), a.clone()]).await, "[true, false]");
    bench.scored(&[LEAD]).await;
    assert!(!bench.java("try", &java(1), ALWAYS, 0).await);
    assert_eq!(bench.queue().await, [b]);
}

/// Rights are looked at call by call, so that one may be missing when the lock is taken already.
#[tokio::test]
async fn a_first_that_may_not_leave_the_queue_leaves_no_lock_behind() {
    for missing in ["lrem", "zrem"] {
        let bench = Bench::new().await;
        let (a, b) = (ours(1), ours(2));
        assert!(bench.asks(&a).await && !bench.asks(&b).await);
        assert_eq!(bench.leaves(&a).await, "Freed { announced: true }");
        let (but, port) = (format!("-{missing}"), bench.server.port());
        let user = [
            "ACL", "SETUSER", "u", "on", "nopass", "~*", "&*", "+@all", &but,
        ];
        bench.server.query::<()>(&user).await;
        let url = format!("redis://u:any@127.0.0.1:{port}/");
        let client = Client::connect(&url).await.unwrap();
        let error = testing::call(&client, &bench::asking(&b))
            .await
            .unwrap_err();
        assert!(matches!(error, Error::Refused(Refusal::Permission(_))));
        let left: u64 = bench.server.query(&["EXISTS", LOCK]).await;
        assert_eq!(left, 0, "without {missing}");
    }
}
