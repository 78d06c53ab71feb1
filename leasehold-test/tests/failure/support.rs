//! Clients and waits that do not depend on the speed of the machine.

use leasehold::Client;
use leasehold_test::{Backend, eventually, long_timeouts};

/// Connects with [`long_timeouts`].
pub(crate) async fn connect(url: &str) -> Client {
    long_timeouts().connect(url).await.unwrap()
}

/// Waits until a waiter, in any process, has subscribed to the only lock in the store.
pub(crate) async fn waiter_subscribed(store: &Backend) {
    eventually("a waiter has subscribed", async || match store {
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
