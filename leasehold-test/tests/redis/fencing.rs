//! Fencing tokens increase even if the store loses data, so a resource can reject stale holders.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use leasehold::testing::{self, Call};
use leasehold::{Client, Error, HoldId, OptionalExtension, Refusal, Token};
use leasehold_test::{Backend, Kind, LONG, Server, TTL, TaskSet, eventually};

const KEY: &str = "redisson_lock_token:{m}";

/// Acquires and releases the lock, and returns its token.
async fn next_token(client: &Client) -> Token {
    let guard = client.mutex("m").fenced().lock().await.unwrap();
    let token = guard.token().unwrap();
    guard.release().await.unwrap();
    token
}

async fn redis() -> (Server, Client) {
    let server = Server::start().await;
    let client = Client::connect(&server.url()).await.unwrap();
    (server, client)
}

/// Redisson: `RedissonFencedLockTest` (`testTokenIncrease`).
async fn tokens_increase_in_acquisition_order(kind: Kind) {
    let store = Backend::start(kind).await;
    let order = Arc::new(Mutex::new(vec![]));
    let mut tasks = TaskSet::default();
    for number in 0..6 {
        let (client, order) = (store.client().await, Arc::clone(&order));
        tasks.spawn(async move {
            for _ in 0..20 {
                let guard = client.mutex("m").fenced().lock().await.unwrap();
                order.lock().unwrap().push(guard.token().unwrap());
                tokio::task::yield_now().await;
                if number % 2 == 0 {
                    guard.release().await.unwrap();
                }
            }
            client.close().await;
        });
    }
    while let Some(ended) = tasks.join_next().await {
        ended.unwrap();
    }
    let order = order.lock().unwrap();
    assert_eq!(order.len(), 120);
    assert!(order.is_sorted_by(|earlier, later| earlier < later));
}

async fn tokens_increase_across_store_reopens(kind: Kind) {
    let store = Backend::start(kind).await;
    let client = store.client().await;
    let mut last = next_token(&client).await;
    client.close().await;
    for _ in 0..3 {
        let client = store.client().await;
        let token = next_token(&client).await;
        assert!(token > last);
        last = token;
        client.close().await;
    }
}

async fn a_hold_keeps_its_token_through_reentry_renewal_and_loss(kind: Kind) {
    let store = Backend::start(kind).await;
    let client = store.client().await;
    let mutex = client.mutex("m").ttl(TTL).fenced();
    let guard = mutex.lock().await.unwrap();
    let token = guard.token();
    assert!(token.is_some());
    let again = guard.reenter();
    assert_eq!(again.token(), token);
    drop(guard);
    // A renewal issues no new token.
    let deadline = || testing::deadline(&again.lease());
    let first = deadline();
    eventually("the lease is renewed", async || deadline() > first).await;
    assert_eq!(again.token(), token);
    store.remove("m").await;
    again.lost().await;
    assert_eq!(
        again.token(),
        token,
        "the token is still available after the loss"
    );
    let next = mutex.lock().await.unwrap();
    assert_eq!(
        next.token().unwrap().get().cmp(&token.unwrap().get()),
        std::cmp::Ordering::Greater
    );
    next.release().await.unwrap();
    let plain = client.mutex("m").lock().await.unwrap();
    assert_eq!(plain.token(), None, "the lock is not fenced");
    plain.release().await.unwrap();
}

macro_rules! on_store {
    ($store:ident $kind:ident $paused:tt; $($name:ident),* $(,)?) => {
        mod $store {
            $(
                #[tokio::test(start_paused = $paused)]
                async fn $name() {
                    let test = super::$name(leasehold_test::Kind::$kind);
                    leasehold_test::within(stringify!($name), test).await;
                }
            )*
        }
    };
}

macro_rules! on_all_stores {
    ($($tests:tt)*) => {
        on_store!(memory Memory true; $($tests)*);
        on_store!(local Local false; $($tests)*);
        on_store!(redis_server Redis false; $($tests)*);
    };
}

on_all_stores! {
    tokens_increase_in_acquisition_order,
    tokens_increase_across_store_reopens,
    a_hold_keeps_its_token_through_reentry_renewal_and_loss,
}

#[tokio::test]
async fn tokens_increase_across_flushall() {
    let (server, client) = redis().await;
    let mut raw = server.connection().await;
    let mut last = next_token(&client).await;
    for number in 0..100 {
        if number % 10 == 9 {
            leasehold_test::server::query::<()>(&mut raw, &["FLUSHALL"]).await;
        }
        let token = next_token(&client).await;
        assert!(token > last, "{token} after {last}");
        last = token;
    }
}

#[tokio::test]
async fn tokens_increase_across_a_restart_without_persistence() {
    let (mut server, client) = redis().await;
    let mut last = next_token(&client).await;
    for _ in 0..3 {
        server.restart().await;
        assert_eq!(server.keys().await, Vec::<String>::new());
        let token = next_token(&client).await;
        assert!(token > last, "{token} after {last}");
        last = token;
    }
}

/// Redisson: `RedissonFencedLockTest` (`testTokenIncrease`).
#[tokio::test]
async fn tokens_share_one_sequence_with_java_clients() {
    let (server, client) = redis().await;
    let ours = next_token(&client).await;
    let theirs: u64 = server.query(&["INCR", KEY]).await;
    assert_eq!(theirs, ours.get() + 1);
    // These values are far ahead of the clock and too large for an exact float.
    for ahead in ["9007199254740993", "9223372036854775800"] {
        server.query::<()>(&["SET", KEY, ahead]).await;
        let ahead: u64 = ahead.parse().unwrap();
        assert_eq!(next_token(&client).await.get(), ahead + 1);
        assert_eq!(server.query::<u64>(&["INCR", KEY]).await, ahead + 2);
        assert_eq!(next_token(&client).await.get(), ahead + 3);
    }
}

/// Derived from Redisson's source; no public report is known.
#[tokio::test]
async fn tokens_are_exact_up_to_i64_max() {
    let (server, client) = redis().await;
    for start in [1_u64 << 53, (1 << 53) + 1, i64::MAX.unsigned_abs() - 2] {
        server.query::<()>(&["SET", KEY, &start.to_string()]).await;
        for step in 1..=3 {
            if start + step > i64::MAX.unsigned_abs() {
                let taken = client.mutex("m").fenced().try_lock().await.optional();
                assert!(matches!(taken, Err(Error::Protocol(_))), "{taken:?}");
                assert_eq!(server.keys().await, [KEY], "no lock is left");
                continue;
            }
            let token = next_token(&client).await.get();
            assert_eq!(token, start + step);
            assert_eq!(server.query::<u64>(&["GET", KEY]).await, token);
        }
    }
}

/// Report: <https://github.com/redisson/redisson/issues/6510>
#[tokio::test]
async fn each_name_has_one_counter_and_deleting_it_is_safe() {
    let (server, client) = redis().await;
    for number in 0..100 {
        let name = format!("m:{number}");
        let guard = client.mutex(&name).fenced().lock().await.unwrap();
        guard.release().await.unwrap();
    }
    let keys = server.keys().await;
    assert_eq!(keys.len(), 100);
    for key in &keys {
        assert!(key.starts_with("redisson_lock_token:{m:"), "{key}");
        assert!(server.query::<i64>(&["TTL", key]).await > 23 * 3600);
    }
    let before = next_token(&client).await;
    let guard = client.mutex("m").ttl(TTL).fenced().lock().await.unwrap();
    assert_eq!(server.query::<u64>(&["DEL", KEY]).await, 1);
    let sent = testing::stats(&client).renewal_batches;
    eventually("the lease is renewed", async || {
        testing::stats(&client).renewal_batches > sent + 1
    })
    .await;
    assert!(guard.token().unwrap() > before);
    let token = guard.token().unwrap();
    guard.release().await.unwrap();
    let next = next_token(&client).await;
    assert!(next > token);
    // Force-unlock keeps the counter, whether the lock is held or free.
    let guard = client.mutex("m").fenced().lock().await.unwrap();
    for held in [true, false] {
        let counted: String = server.query(&["GET", KEY]).await;
        assert_eq!(client.mutex("m").force_unlock().await.unwrap(), held);
        assert_eq!(server.query::<String>(&["GET", KEY]).await, counted);
    }
    drop(guard);
    assert!(next_token(&client).await > next);
}

#[tokio::test]
async fn a_counter_behind_the_clock_is_set_to_it_exactly() {
    let (server, client) = redis().await;
    for behind in ["1", "-5", "99999999999999"] {
        server.query::<()>(&["SET", KEY, behind]).await;
        let before: (u64, u64) = server.query(&["TIME"]).await;
        let token = next_token(&client).await.get();
        let after: (u64, u64) = server.query(&["TIME"]).await;
        let floor = |(seconds, micros): (u64, u64)| (seconds << 20) + micros;
        assert!(token >= floor(before) && token <= floor(after), "{token}");
        let stored: String = server.query(&["GET", KEY]).await;
        assert_eq!(stored, token.to_string());
    }
}

#[tokio::test]
async fn an_invalid_token_counter_fails_the_acquire_and_leaves_no_lock() {
    let (server, client) = redis().await;
    let mut odd: Vec<Vec<&str>> = vec![vec!["RPUSH", KEY, "x"]];
    odd.extend(["text", "", "1.5", "9223372036854775807"].map(|text| vec!["SET", KEY, text]));
    for put in odd {
        server.query::<redis::Value>(&put).await;
        for mutex in [
            client.mutex("m").fenced(),
            client.mutex("m").fenced().wire(leasehold::Wire::Plain),
        ] {
            let error = mutex.lock().await.unwrap_err();
            let reported = matches!(&error, Error::Protocol(why) if why.contains("tokens"));
            assert!(reported, "{put:?}: {error:?}");
        }
        assert_eq!(server.keys().await, [KEY], "{put:?}");
        server.query::<u64>(&["DEL", KEY]).await;
    }
}

#[tokio::test]
async fn no_token_is_issued_when_out_of_memory() {
    let server = Server::start_with(&["--maxmemory-policy", "noeviction"]).await;
    let client = Client::connect(&server.url()).await.unwrap();
    let held = client.mutex("m").fenced().lock().await.unwrap();
    let token: String = server.query(&["GET", KEY]).await;
    server
        .query::<()>(&["CONFIG", "SET", "maxmemory", "1"])
        .await;
    held.release().await.unwrap();
    for wire in [leasehold::Wire::Redisson, leasehold::Wire::Plain] {
        let result = client
            .mutex("m")
            .wire(wire)
            .fenced()
            .try_lock()
            .await
            .optional();
        let full = matches!(result, Err(Error::Refused(Refusal::OutOfMemory(_))));
        assert!(full, "{result:?}");
    }
    assert_eq!(server.keys().await, [KEY]);
    assert_eq!(server.query::<String>(&["GET", KEY]).await, token);
}

/// If the counter is deleted during a hold, a retried acquire gets a greater token, which is safe.
#[tokio::test]
async fn a_retry_after_the_counter_is_deleted_gets_a_greater_token() {
    let (server, client) = redis().await;
    let hold: HoldId = "71b96ce8-2746-4f0c-9d6e-0d7c1f3a5b11:1".parse().unwrap();
    for plain in [false, true] {
        let (name, ttl) = ("m".to_owned(), Duration::from_secs(30));
        let (hold, count, fenced) = (hold.clone(), 1, true);
        let call = match plain {
            true => Call::PlainAcquire {
                name,
                hold,
                ttl,
                fenced,
            },
            false => Call::AcquireFenced {
                name,
                hold,
                count,
                ttl,
            },
        };
        let first = testing::call(&client, &call).await.unwrap().token.unwrap();
        let again = testing::call(&client, &call).await.unwrap().token.unwrap();
        assert_eq!(first, again);
        server.query::<u64>(&["DEL", KEY]).await;
        let later = testing::call(&client, &call).await.unwrap().token.unwrap();
        assert!(later > first);
        server.query::<u64>(&["DEL", "m"]).await;
    }
}

#[tokio::test]
async fn a_retry_gets_the_same_token_from_an_expiring_counter() {
    let (server, client) = redis().await;
    let call = Call::AcquireFenced {
        name: "m".to_owned(),
        hold: "71b96ce8-2746-4f0c-9d6e-0d7c1f3a5b11:1".parse().unwrap(),
        count: 1,
        ttl: LONG,
    };
    let send = async || {
        let reply = testing::call_with_token_ttl(&client, &call, LONG).await;
        assert!(server.query::<i64>(&["PTTL", KEY]).await > 0);
        reply.unwrap().token.unwrap()
    };
    let first = send().await;
    assert_eq!(send().await, first);
    server.query::<u64>(&["DEL", KEY]).await;
    assert!(send().await > first);
}

#[tokio::test]
async fn the_largest_tokens_get_a_ttl_that_the_server_accepts() {
    let (server, client) = redis().await;
    let last = Token::new(i64::MAX.unsigned_abs() - 1);
    let raised = testing::raise_token(&client, "m", last, Some(TTL)).await;
    assert_eq!(raised.unwrap().text, "true");
    assert!(server.query::<i64>(&["PTTL", KEY]).await > 1 << 52);
    let mutex = client.mutex("m").fenced().token_ttl(TTL);
    let guard = mutex.lock().await.unwrap();
    assert!(guard.token().unwrap() > last);
    guard.release().await.unwrap();
}

#[tokio::test]
async fn a_minimal_acl_is_sufficient() {
    const ACL_RULES: &str = "few on nopass resetchannels ~m ~redisson_lock_token:{m} \
        &redisson_lock__channel:{m} -@all +hello +evalsha +script|load +hdel +hget +hset +exists \
        +pttl +pexpire +del +publish";
    let (server, _) = redis().await;
    let mut user = vec!["ACL", "SETUSER"];
    user.extend(ACL_RULES.split_whitespace());
    server.query::<()>(&user).await;
    let url = format!("redis://few@127.0.0.1:{}", server.port());
    let restricted = Client::connect(&url).await.unwrap();
    for rule in ["+time", "+incr", "+set", "+get"] {
        let taken = restricted.mutex("m").fenced().try_lock().await.optional();
        let refused = matches!(taken, Err(Error::Refused(Refusal::Permission(_))));
        assert!(refused, "without {rule}: {taken:?}");
        assert!(!server.keys().await.contains(&"m".to_owned()));
        server.query::<()>(&["ACL", "SETUSER", "few", rule]).await;
    }
    let first = next_token(&restricted).await;
    assert!(next_token(&restricted).await > first);
}
