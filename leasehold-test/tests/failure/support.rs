//! Clients and waits that do not depend on the speed of the machine.

use std::panic::Location;
use std::time::Duration;

use leasehold::{Client, ClientBuilder};
use leasehold_test::{Backend, HANG};
use tokio::time::{Instant, sleep, timeout};

/// A TTL so long that neither its expiry nor its first renewal can end a [`guarded`] wait.
pub(crate) const LONG: Duration = Duration::from_secs(600);

/// Returns a builder whose timeouts exceed [`HANG`]. A test shortens only those that must fire.
pub(crate) fn builder() -> ClientBuilder {
    Client::builder()
        .connect_timeout(HANG * 3)
        .response_timeout(HANG * 3)
        .call_timeout(HANG * 3)
}

/// Connects with the timeouts of [`builder`].
pub(crate) async fn connect(url: &str) -> Client {
    builder().connect(url).await.unwrap()
}

/// Awaits one step, and fails the test after [`HANG`].
#[track_caller]
pub(crate) fn guarded<T>(step: impl Future<Output = T>) -> impl Future<Output = T> {
    let (caller, step) = (Location::caller(), Box::pin(step));
    async move {
        let result = timeout(HANG, step).await;
        result.unwrap_or_else(|_| panic!("the step at {caller} hangs"))
    }
}

/// Like `eventually`, with an interval that lets hundreds of tasks poll at the same time.
pub(crate) async fn poll_until(what: &str, mut condition: impl AsyncFnMut() -> bool) {
    let start = Instant::now();
    while !condition().await {
        assert!(start.elapsed() < HANG, "timed out waiting until {what}");
        sleep(Duration::from_millis(50)).await;
    }
}

/// Waits until a waiter, in any process, has subscribed to the only lock in the store.
pub(crate) async fn waiter_subscribed(store: &Backend) {
    poll_until("a waiter has subscribed", async || match store {
        Backend::Redis(server) => {
            let channels = server.channels().await;
            channels.iter().any(|name| name.starts_with("redisson"))
        }
        // A lock file lists the sockets of its subscribers.
        Backend::Local(dir) => std::fs::read_dir(dir.path().join("locks"))
            .unwrap()
            .filter_map(|entry| std::fs::read(entry.unwrap().path()).ok())
            .any(|bytes| String::from_utf8_lossy(&bytes).contains(".sock")),
        Backend::Memory(_) => unreachable!("other processes cannot use the memory store"),
    })
    .await;
}

/// On Redis, asserts that `key` is absent or expires within `millis`.
pub(crate) async fn assert_expires_within(store: &Backend, key: &str, millis: &str) {
    if let Backend::Redis(server) = store {
        let left: i64 = server.query(&["PTTL", key]).await;
        let allowed = 0..=millis.parse().unwrap();
        assert!(left == -2 || allowed.contains(&left), "{key}: PTTL {left}");
    }
}
