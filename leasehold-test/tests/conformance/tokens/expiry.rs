//! Token counters that expire.

use std::time::Duration;

use leasehold::{Client, Error, MultiLock, Mutex, OptionalExtension, RedLock, Token, Wire};
use leasehold_test::{Backend, Kind, LONG, TTL, eventually};

const TOKEN_TTL: Duration = Duration::from_secs(1);
/// How much the clock raises a token in one second.
const TOKENS_PER_SECOND: i64 = 1 << 20;

fn counter_key(lock: &str) -> String {
    format!("redisson_lock_token:{{{lock}}}")
}

/// Returns the counter of `lock`, or 0 if there is none.
async fn counter(client: &Client, lock: &str) -> i64 {
    client.counter(&counter_key(lock)).load().await.unwrap()
}

async fn expired(client: &Client, lock: &str) {
    eventually(&format!("the counter of {lock} expires"), async || {
        counter(client, lock).await == 0
    })
    .await;
}

fn expiring(client: &Client, name: &str) -> Mutex {
    client.mutex(name).fenced().token_ttl(TOKEN_TTL)
}

async fn next_token(mutex: Mutex) -> Token {
    let guard = mutex.lock().await.unwrap();
    let token = guard.token().unwrap();
    guard.release().await.unwrap();
    token
}

/// Acquires and releases one lock of each kind, and returns their tokens.
async fn next_tokens(client: &Client) -> Vec<Token> {
    let fair = client.fair_mutex("fair").fenced().token_ttl(TOKEN_TTL);
    let write = client.rw_lock("write").fenced().token_ttl(TOKEN_TTL);
    let multi = MultiLock::of([expiring(client, "a"), expiring(client, "b")]);
    let (fair, write) = (fair.lock().await.unwrap(), write.write().await.unwrap());
    let multi = multi.lock().await.unwrap();
    let mut tokens = vec![
        next_token(expiring(client, "mutex")).await,
        next_token(expiring(client, "plain").wire(Wire::Plain)).await,
        fair.token().unwrap(),
        write.token().unwrap(),
    ];
    tokens.extend(multi.holds().iter().map(|hold| hold.token.unwrap()));
    fair.release().await.unwrap();
    write.release().await.unwrap();
    multi.release().await.unwrap();

    let rw_lock = |name| client.rw_lock(name).fenced().token_ttl(TOKEN_TTL);
    let preferred = rw_lock("preferred").prefer_writers().write().await.unwrap();
    let reader = rw_lock("upgraded").write().await.unwrap().downgrade().await;
    let reader = reader.unwrap();
    let upgraded = reader.try_upgrade().await.unwrap();
    for writer in [preferred, upgraded] {
        tokens.push(writer.token().unwrap());
        writer.release().await.unwrap();
    }
    reader.release().await.unwrap();
    tokens
}

pub(super) async fn every_kind_of_lock_leaves_no_counter_and_its_tokens_increase(kind: Kind) {
    let store = Backend::start(kind).await;
    let client = store.client().await;
    // A counter from before the setting was enabled expires too.
    next_token(client.mutex("mutex").fenced().keep_keys()).await;
    let before = next_tokens(&client).await;
    for lock in [
        "mutex",
        "plain",
        "fair",
        "write",
        "a",
        "b",
        "preferred",
        "upgraded",
    ] {
        expired(&client, lock).await;
    }
    let after = next_tokens(&client).await;
    let increased = before.iter().zip(&after).all(|(old, new)| old < new);
    assert!(increased, "{before:?}, then {after:?}");
}

pub(super) async fn a_reentrant_hold_keeps_its_token_after_the_counter_expires(kind: Kind) {
    let store = Backend::start(kind).await;
    let client = store.client().await;
    let mutex = expiring(&client, "m").owner(&client.owner());
    let outer = mutex.lock().await.unwrap();
    let token = outer.token().unwrap();
    expired(&client, "m").await;
    let inner = mutex.lock().await.unwrap();
    assert_eq!(inner.token(), Some(token));
    inner.release().await.unwrap();
    outer.release().await.unwrap();
    expired(&client, "m").await;
    assert!(next_token(mutex).await > token);
}

pub(super) async fn a_counter_outlasts_what_its_other_users_need(kind: Kind) {
    let store = Backend::start(kind).await;
    let client = store.client().await;
    next_token(expiring(&client, "longer").token_ttl(LONG)).await;
    next_token(expiring(&client, "longer")).await;

    let now = next_token(expiring(&client, "permanent")).await.get();
    // On a paused clock, the next token would otherwise be an increment, which keeps the TTL.
    tokio::time::sleep(Duration::from_millis(2)).await;
    next_token(client.mutex("permanent").fenced()).await;

    let in_an_hour = i64::try_from(now).unwrap() + 3600 * TOKENS_PER_SECOND;
    let ahead = client.counter(&counter_key("ahead"));
    ahead.store(in_an_hour).await.unwrap();
    next_token(expiring(&client, "ahead")).await;

    next_token(expiring(&client, "last")).await;
    expired(&client, "last").await;
    assert!(counter(&client, "longer").await > 0);
    assert!(counter(&client, "permanent").await > 0);
    assert_eq!(counter(&client, "ahead").await, in_an_hour + 1);
}

pub(super) async fn a_red_lock_leaves_no_counter_on_a_server_that_is_behind(kind: Kind) {
    // With two servers, every quorum includes both.
    let stores = [Backend::start(kind).await, Backend::start(kind).await];
    let clients = [stores[0].client().await, stores[1].client().await];
    let lock = RedLock::new(&clients, "x").answer_timeout(LONG);
    let lock = lock.fixed_lease(TTL).longest_lease(TTL);
    let lock = lock.fenced().token_ttl(TOKEN_TTL);
    let guard = lock.lock().await.unwrap();
    let now = i64::try_from(guard.token().unwrap().get()).unwrap();
    guard.release().await.unwrap();

    let ahead = clients[0].counter(&counter_key("x"));
    ahead.store(now + 2 * TOKENS_PER_SECOND).await.unwrap();
    let guard = lock.lock().await.unwrap();
    let token = guard.token().unwrap();
    guard.release().await.unwrap();
    expired(&clients[1], "x").await;
    assert!(next_token(expiring(&clients[1], "x")).await > token);
    expired(&clients[0], "x").await;
}

pub(super) async fn an_invalid_token_ttl_is_rejected(kind: Kind) {
    let store = Backend::start(kind).await;
    let client = store.client().await;
    for mutex in [
        client.mutex("m").token_ttl(TOKEN_TTL),
        expiring(&client, "m").token_ttl(Duration::from_millis(999)),
        expiring(&client, "m").token_ttl(Duration::MAX),
    ] {
        let error = mutex.try_lock().await.optional().unwrap_err();
        let names_it =
            matches!(&error, Error::Config(why) if why.to_string().contains("`token_ttl`"));
        assert!(names_it, "{error:?}");
    }
    assert_eq!(counter(&client, "m").await, 0);
}
