//! Key states of semaphores, latches and counters, as Redisson clients see them.
//!
//! Deliberate differences from Redisson:
//!
//! | Redisson | Leasehold | Reason |
//! |---|---|---|
//! | requests are not recorded | `leasehold_once:{name}:REQUEST` records one for a minute | a retried request is deduplicated |
//! | adding or draining permits removes the TTL | the TTL is kept | the caller set it deliberately |
//! | a float sum has up to 17 decimal places | it has as many as it needs | the value round-trips |

use std::time::Duration;

use leasehold::testing::{self, Call, Count};
use leasehold::{Client, HoldId};
use leasehold_test::Server;

const REQUEST: &str = "71b96ce8-2746-4f0c-9d6e-0d7c1f3a5b11:1";
const IDEMPOTENCY_KEY: &str = "leasehold_once:{s}:71b96ce8-2746-4f0c-9d6e-0d7c1f3a5b11:1";

async fn start() -> (Server, Client) {
    let server = Server::start().await;
    let client = Client::builder()
        .key_tracking(false)
        .connect(&server.url())
        .await
        .unwrap();
    (server, client)
}

async fn value(server: &Server, key: &str) -> Option<String> {
    server.query(&["GET", key]).await
}

/// Sends `count`, always with the same request ID.
async fn call(client: &Client, count: Count) -> String {
    let request: HoldId = REQUEST.parse().unwrap();
    let name = "s".to_owned();
    let call = Call::Count {
        name,
        request,
        count,
    };
    testing::call(client, &call).await.unwrap().text
}

#[tokio::test]
async fn a_semaphore_is_an_integer_and_publishes_its_available_permits() {
    let (server, client) = start().await;
    let mut messages = server.subscribe("redisson_sc:{s}").await;
    let semaphore = client.counting_semaphore("s");
    semaphore.release_many(3).await.unwrap();
    assert_eq!(value(&server, "s").await.unwrap(), "3");
    assert_eq!(messages.next().await, "3");
    semaphore.add_permits(-5).await.unwrap();
    assert_eq!(value(&server, "s").await.unwrap(), "-2");
    assert_eq!(messages.next().await, "-2");
    semaphore.delete().await.unwrap();
    let ttl = Duration::from_secs(50);
    assert!(semaphore.try_set_permits_with_ttl(3, ttl).await.unwrap());
    assert_eq!(messages.next().await, "3");
    semaphore.acquire().await.unwrap();
    assert_eq!(value(&server, "s").await.unwrap(), "2");
    semaphore.release().await.unwrap();
    assert_eq!(messages.next().await, "3");
    semaphore.drain_permits().await.unwrap();
    let left: i64 = server.query(&["PTTL", "s"]).await;
    assert!((30_000..=50_000).contains(&left), "{left}");
    // This value is too large for an exact Lua number.
    server.query::<()>(&["SET", "s", "9007199254740993"]).await;
    semaphore.add_permits(2).await.unwrap();
    assert_eq!(messages.next().await, "9007199254740995");
}

#[tokio::test]
async fn a_latch_is_an_integer_that_is_deleted_at_zero() {
    let (server, client) = start().await;
    let mut messages = server
        .subscribe("redisson_countdownlatch__channel__{l}")
        .await;
    let latch = client.latch("l");
    latch.try_set(2).await.unwrap();
    assert_eq!(value(&server, "l").await.unwrap(), "2");
    assert_eq!(messages.next().await, "1");
    latch.count_down().await.unwrap();
    assert_eq!(value(&server, "l").await.unwrap(), "1");
    latch.count_down().await.unwrap();
    assert_eq!(messages.next().await, "0");
    latch.count_down().await.unwrap();
    assert_eq!(value(&server, "l").await, None);
    // The last countdown published nothing.
    latch.try_set(1).await.unwrap();
    assert_eq!(messages.next().await, "1");
    latch.delete().await.unwrap();
    assert_eq!(messages.next().await, "1");
    assert_eq!(value(&server, "l").await, None);
}

#[tokio::test]
async fn a_counter_is_stored_in_decimal_notation() {
    let (server, client) = start().await;
    client.counter("n").store(-12).await.unwrap();
    assert_eq!(value(&server, "n").await.unwrap(), "-12");
    let counter = client.float_counter("f");
    for (add, sum) in [
        (1.0, "1.0"),
        (1.5, "2.5"),
        (1e10, "10000000002.5"),
        (-1e10 - 2.5, "0.0"),
        (1e-7, "0.0000001"),
    ] {
        counter.fetch_add(add).await.unwrap();
        assert_eq!(value(&server, "f").await.unwrap(), sum);
    }
    counter.store(1.0).await.unwrap();
    assert_eq!(value(&server, "f").await.unwrap(), "1.0");
    assert_eq!(server.keys().await, ["f", "n"]);
}

#[tokio::test]
async fn a_retried_request_returns_the_first_reply_and_changes_nothing() {
    let (server, client) = start().await;
    for (count, reply, left) in [
        (Count::Release(3, false), "true", "8"),
        (Count::Make(4, None), "Some(5)", "5"),
        (Count::Change(0), "Some(5)", "0"),
        (Count::CountDown, "Some(5)", "4"),
        (Count::Acquire(2), "Held", "3"),
    ] {
        server.query::<()>(&["FLUSHALL"]).await;
        server.query::<()>(&["SET", "s", "5"]).await;
        for _ in 0..3 {
            assert_eq!(call(&client, count.clone()).await, reply, "{count:?}");
            assert_eq!(value(&server, "s").await.unwrap(), left, "{count:?}");
        }
        let left: i64 = server.query(&["PTTL", IDEMPOTENCY_KEY]).await;
        assert!((50_000..=60_000).contains(&left), "{left}");
    }
}

#[tokio::test]
async fn a_rollback_applies_once_even_if_it_precedes_the_acquire() {
    let (server, client) = start().await;
    server.query::<()>(&["SET", "s", "5"]).await;
    assert_eq!(call(&client, Count::Acquire(2)).await, "Held");
    let undone = call(&client, Count::Undo).await;
    assert_eq!(undone, "Freed { announced: true }");
    for _ in 0..2 {
        assert_eq!(call(&client, Count::Undo).await, "Gone");
        assert_eq!(call(&client, Count::Acquire(2)).await, "Gone");
        assert_eq!(value(&server, "s").await.unwrap(), "5");
    }
    // The rollback may arrive before the acquire.
    server.query::<u64>(&["DEL", IDEMPOTENCY_KEY]).await;
    assert_eq!(call(&client, Count::Undo).await, "Gone");
    assert_eq!(call(&client, Count::Acquire(2)).await, "Gone");
    assert_eq!(value(&server, "s").await.unwrap(), "5");
    // A rollback does not recreate a deleted semaphore.
    server.query::<u64>(&["DEL", IDEMPOTENCY_KEY]).await;
    assert_eq!(call(&client, Count::Acquire(5)).await, "Held");
    server.query::<u64>(&["DEL", "s"]).await;
    assert_eq!(call(&client, Count::Undo).await, "Gone");
    assert_eq!(value(&server, "s").await, None);
}
