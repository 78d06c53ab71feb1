//! The failover grace on real servers. The simulation checks its timing.
//!
//! A grace lasts longer than any test. One that needs it to be over moves its start back.
#![expect(clippy::unwrap_used, reason = "test helpers fail by panicking")]

mod calls;
mod doctor;
mod marker;
mod replicas;
mod support_errors;
mod url;
mod witnesses;

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::time::Duration;

use leasehold::{Client, ClientBuilder, Error, OptionalExtension};
use leasehold_test::{LONG, Port, Server, eventually, long_timeouts};

const MARKER: &str = "leasehold:era";
const GRACE: Duration = LONG.saturating_add(Duration::from_secs(2));

fn builder() -> ClientBuilder {
    long_timeouts().failover_grace(LONG)
}

async fn connect(url: &str) -> Client {
    builder().connect(url).await.unwrap()
}

/// Makes every era in `marker` this much older.
async fn add_age(server: &Server, marker: &str, age: Duration) {
    let fields: BTreeMap<String, String> = server.query(&["HGETALL", marker]).await;
    for (field, value) in fields.iter().filter(|(field, _)| *field != "replid") {
        let (start, cause) = value.split_once(' ').unwrap();
        let start = start.parse::<u128>().unwrap() - age.as_millis();
        let value = format!("{start} {cause}");
        server.query::<()>(&["HSET", marker, field, &value]).await;
    }
}

/// Returns a client of `server`, whose grace at `url` is over.
async fn connect_after_grace(server: &Server, url: &str) -> Client {
    connect(url).await.close().await;
    add_age(server, MARKER, GRACE).await;
    connect(url).await
}

/// Like [`connect_after_grace`], but the first query of each supervisor precedes every call. On the
/// renewal thread, that query can follow a later step of the test, even after `close`.
async fn connect_in_order(server: &Server, url: &str) -> Client {
    let connect = async || builder().renewal_thread(false).connect(url).await.unwrap();
    connect().await.close().await;
    add_age(server, MARKER, GRACE).await;
    connect().await
}

/// Demotes and promotes `server`. It keeps its process, its data and its connections.
async fn promote_again(server: &Server) {
    let closed = Port::reserve();
    let demote = ["REPLICAOF", "127.0.0.1", &closed.number().to_string()];
    let mut pipeline = redis::pipe();
    pipeline.cmd(demote[0]).arg(&demote[1..]);
    pipeline.cmd("REPLICAOF").arg(&["NO", "ONE"]);
    let mut connection = server.connection().await;
    pipeline.query_async::<()>(&mut connection).await.unwrap();
}

/// Asserts that an acquire fails with an outage that names `cause`.
async fn assert_outage(client: &Client, cause: &str) {
    // The last retry of a call can also time out, if it starts just before the limit.
    eventually(cause, async || {
        let result = client
            .mutex("free")
            .try_lock_for(Duration::ZERO)
            .await
            .optional();
        let error = result.unwrap_err();
        assert!(error.is_retryable() && error.grace_remaining().is_none());
        error.to_string().contains(cause)
    })
    .await;
}

/// Returns the remaining time of the grace that has made a call fail.
#[track_caller]
fn in_grace<T: Debug>(result: Result<T, Error>) -> Duration {
    let error = result.unwrap_err();
    assert!(matches!(error, Error::Unavailable { .. }), "{error:?}");
    assert!(error.grace_remaining().is_some(), "{error:?}");
    error.grace_remaining().unwrap()
}
