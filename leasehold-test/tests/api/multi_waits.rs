//! A multi-lock returns `None` only if a member was busy.

use std::time::Duration;

use leasehold::{Client, Error, MultiLock, OptionalExtension};
use leasehold_test::proxy::{Direction, Flow};
use leasehold_test::{Proxy, Server, WAIT, step};

/// Returns a client whose replies take at least `delay`.
async fn distant_client(server: &Server, delay: Duration) -> (Proxy, Client) {
    let proxy = Proxy::start(server.port()).await;
    let client = Client::connect(&proxy.url()).await.unwrap();
    proxy.set_flow(Direction::Replies, Flow::Delayed(delay));
    (proxy, client)
}

#[tokio::test]
async fn the_shortest_wait_acquires_free_members() {
    let server = Server::start().await;
    let (_proxy, client) = distant_client(&server, Duration::from_millis(5)).await;
    let atomic = client.multi_lock(["a", "b", "c"]);
    let sequential = MultiLock::of(["a", "b", "c"].map(|name| client.mutex(name).fenced()));
    for locks in [atomic, sequential] {
        let guard = locks
            .try_lock_for(Duration::from_nanos(1))
            .await
            .optional()
            .unwrap();
        guard.expect("no member is busy").release().await.unwrap();
    }
}

#[tokio::test]
async fn a_member_whose_store_is_down_is_an_error() {
    let mut server = Server::start().await;
    let (up, down) = (
        Client::memory(),
        Client::connect(&server.url()).await.unwrap(),
    );
    server.kill();
    let locks = MultiLock::of([up.mutex("a"), down.mutex("b")]);
    for wait in [Duration::from_nanos(1), Duration::from_millis(100)] {
        let result = locks.try_lock_for(wait).await.optional();
        assert!(
            matches!(result, Err(Error::Unavailable { .. })),
            "{result:?}"
        );
        assert!(!up.mutex("a").is_locked().await.unwrap());
    }
}

#[tokio::test]
async fn a_lease_that_expires_before_the_last_member_is_acquired_is_an_error() {
    let server = Server::start().await;
    let (_proxy, client) = distant_client(&server, Duration::from_millis(200)).await;
    // Only the first lease is short, and no delay of a reply can use it up before its grant.
    let first = Client::memory()
        .mutex("a")
        .fixed_lease(Duration::from_millis(100));
    let locks = MultiLock::of([first, client.mutex("b")]).outage(WAIT);
    let results = [
        locks.try_lock().await.optional().map(drop),
        locks
            .try_lock_for(Duration::from_nanos(1))
            .await
            .optional()
            .map(drop),
        step("the outage timeout", locks.lock()).await.map(drop),
    ];
    for result in results {
        let error = result.unwrap_err();
        assert!(matches!(error, Error::Unavailable { .. }), "{error:?}");
        assert!(error.to_string().contains("lease expired"), "{error}");
    }
}
