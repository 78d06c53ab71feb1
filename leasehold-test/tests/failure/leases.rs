//! Leases on a Redis server that replies late, stops replying or disconnects.

use std::time::Duration;

use leasehold::{Client, LeaseState, MutexGuard, testing};
use leasehold_test::proxy::{Action, Point, Trigger};
use leasehold_test::{LONG, Proxy, Server, eventually, long_timeouts, step, within};
use tokio::time::{Instant, sleep};

use crate::support::connect;

const MILLI: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);

async fn server_and_client() -> (Server, Client) {
    let server = Server::start().await;
    let client = connect(&server.url()).await;
    (server, client)
}

/// Acquires the lock while the server is paused for `pause`. Returns the guard and the time at
/// which the server resumed.
async fn lock_during_pause(lease: Duration, pause: Duration) -> (MutexGuard, Instant) {
    let (server, client) = server_and_client().await;
    let mutex = client.mutex("x").fixed_lease(lease);
    let first = mutex.lock().await.unwrap();
    first.release().await.unwrap();
    server.pause();
    let (guard, resumed) = tokio::join!(within("the lock", mutex.lock()), async {
        sleep(pause).await;
        server.resume();
        Instant::now()
    });
    (guard.unwrap(), resumed)
}

#[tokio::test]
async fn the_deadline_is_measured_from_the_request() {
    let (lease, pause) = (60 * SECOND, SECOND);
    let (guard, resumed) = lock_during_pause(lease, pause).await;
    // Add the elapsed time, so that the result does not depend on machine load.
    let then = resumed.elapsed() + guard.lease().remaining();
    assert!(then < lease - pause, "{then:?}");
}

#[tokio::test]
async fn a_grant_that_expired_in_flight_is_not_returned() {
    let (guard, _) = lock_during_pause(3 * SECOND, 3 * SECOND).await;
    assert_ne!(guard.lease().state(), LeaseState::Lost);
}

#[tokio::test]
async fn a_renewal_without_a_reply_does_not_extend_the_lease() {
    let server = Server::start().await;
    // The renewal must fail while the lease is still valid.
    let builder = long_timeouts().response_timeout(500 * MILLI);
    let client = builder.connect(&server.url()).await.unwrap();
    let guard = client.mutex("x").ttl(3 * SECOND).lock().await.unwrap();
    server.pause();
    sleep(3 * SECOND).await;
    let left = guard.lease().remaining();
    assert!(left.is_zero(), "the lease was extended without a reply");
    step("the loss", guard.lost()).await;
}

#[tokio::test]
async fn a_hold_survives_a_renewal_timeout() {
    let server = Server::start().await;
    let builder = long_timeouts().response_timeout(500 * MILLI);
    let client = builder.connect(&server.url()).await.unwrap();
    let guard = client.mutex("x").ttl(6 * SECOND).lock().await.unwrap();
    let lease = guard.lease();
    server.pause();
    eventually("a renewal times out", async || {
        lease.state() == LeaseState::Uncertain
    })
    .await;
    server.resume();
    sleep(lease.remaining()).await;
    assert_ne!(lease.state(), LeaseState::Lost, "no further renewal");
}

#[tokio::test]
async fn a_reconnect_detects_a_lost_hold_immediately() {
    let server = Server::start().await;
    let builder = long_timeouts().renewal_thread(false);
    let client = builder.connect(&server.url()).await.unwrap();
    let guard = client.mutex("x").ttl(LONG).lock().await.unwrap();
    assert_eq!(server.query::<u64>(&["DEL", "x"]).await, 1);
    let kill = ["CLIENT", "KILL", "TYPE", "normal"];
    server.query::<u64>(&kill).await;
    // The watchdog runs on this thread, so it handles the reconnect during these round trips.
    for _ in 0..3 {
        assert!(!client.mutex("x").is_locked().await.unwrap());
    }
    let state = guard.lease().state();
    assert_ne!(state, LeaseState::Held, "the new connection was trusted");
    step("the loss", guard.lost()).await;
}

#[tokio::test]
async fn a_dropped_acquire_leaves_no_lock() {
    let server = Server::start().await;
    let proxy = Proxy::start(server.port()).await;
    let client = connect(&proxy.url()).await;
    let acquire = Trigger::script("mutex_acquire");
    let fault = proxy.inject(acquire, Point::AfterExecution, Action::Stall);
    let mutex = client.mutex("x");
    tokio::select! {
        result = mutex.lock() => panic!("{result:?}"),
        () = fault.fired() => {}
    }
    fault.resume();
    let idle = async || testing::stats(&client).owed == 0;
    eventually("no release is pending", idle).await;
    assert_eq!(server.keys().await, Vec::<String>::new());
}
