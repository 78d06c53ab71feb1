//! Durations and synchronization helpers for tests that run on a real clock.

use std::time::Duration;

use leasehold::{Client, ClientBuilder, Error, RedLock, testing};
use leasehold_test::{HANG, eventually};
use redis::AsyncConnectionConfig;
use redis::aio::MultiplexedConnection;

/// The shortest TTL with which a renewed lease survives a stall of one second.
pub(crate) const TTL: Duration = Duration::from_secs(2);
/// A lease of [`TTL`] needs at least two renewals to last this long.
pub(crate) const PAST_TTL: Duration = Duration::from_millis(2750);
/// The timeout of an acquire that must report a busy lock. It has to cover the first reply:
/// without one, the acquire fails instead.
pub(crate) const WAIT: Duration = Duration::from_millis(1500);
/// A lease or timeout that outlasts every hang guard.
pub(crate) const LONG: Duration = Duration::from_secs(600);
/// Server arguments that remove the five-second delay before the first sync of a replica.
pub(crate) const NO_SYNC_DELAY: [&str; 2] = ["--repl-diskless-sync-delay", "0"];

/// Awaits one step of a test, and panics after [`HANG`].
pub(crate) async fn step<T>(what: &str, future: impl Future<Output = T>) -> T {
    let result = tokio::time::timeout(HANG, future).await;
    result.unwrap_or_else(|_| panic!("timed out waiting for {what}"))
}

/// Configures a client whose own timeouts cannot end a call before a hang guard does.
pub(crate) fn long_timeouts() -> ClientBuilder {
    Client::builder()
        .connect_timeout(LONG)
        .response_timeout(LONG)
        .call_timeout(LONG)
}

/// Replaces the short default timeouts of the `redis` crate with the hang guard.
pub(crate) fn raw_config() -> AsyncConnectionConfig {
    AsyncConnectionConfig::new()
        .set_connection_timeout(Some(HANG))
        .set_response_timeout(Some(HANG))
}

/// Opens a connection that bypasses the library.
pub(crate) async fn raw_connection(url: &str) -> MultiplexedConnection {
    let client = redis::Client::open(url).unwrap();
    client
        .get_multiplexed_async_connection_with_config(&raw_config())
        .await
        .unwrap()
}

/// Returns a RedLock that does not treat a slow server as a failed one.
pub(crate) fn red_lock(clients: &[Client], name: &str) -> RedLock {
    RedLock::new(clients, name).answer_timeout(LONG)
}

/// Waits until `client` has `channels` confirmed subscriptions and its waiters have retried.
pub(crate) async fn until_waiting(client: &Client, channels: usize) {
    let subscribed = async || testing::stats(client).live == channels;
    eventually("the waiters are subscribed", subscribed).await;
    flush_retries(client).await;
}

/// Waits for the retry that a waiter sends when its subscription is confirmed.
///
/// The first round trip lets the waiter run, and the second queues behind its request. That order
/// is only guaranteed if the waiter shares a task or a single-threaded runtime with the caller.
pub(crate) async fn flush_retries(client: &Client) {
    for _ in 0..2 {
        // An ACL error is a round trip too. The hash tag selects the cluster node of the lock "x".
        let _ = client.mutex("{x}:unused").is_locked().await;
    }
}

/// Asserts that a release failed because the store reported the lock missing, not by expiry.
#[track_caller]
pub(crate) fn assert_found_missing(released: leasehold::Result<()>) {
    let missing = matches!(released, Err(Error::Lost(reason)) if reason.contains("no longer"));
    assert!(missing, "{released:?}");
}
