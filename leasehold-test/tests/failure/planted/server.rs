//! Facts on a real server.

use std::time::Duration;

use leasehold::{Client, Error, LeaseState, MutexGuard, testing};
use leasehold_test::proxy::{self, Aim, Point, Then};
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

/// Takes the lock while the server stands still for some time in the middle. When that was over is
/// told, too.
async fn lock_through_a_stop(lease: Duration, stop: Duration) -> (MutexGuard, Instant) {
    let (server, client) = server_and_client().await;
    let mutex = client.mutex("x").fixed_lease(lease);
    let first = mutex.lock().await.unwrap();
    first.release().await.unwrap();
    server.pause();
    let (guard, resumed) = tokio::join!(within("the lock", mutex.lock()), async {
        sleep(stop).await;
        server.resume();
        Instant::now()
    });
    (guard.unwrap(), resumed)
}

#[tokio::test]
async fn the_deadline_counts_from_before_the_request() {
    let (lease, stop) = (60 * SECOND, SECOND);
    let (guard, resumed) = lock_through_a_stop(lease, stop).await;
    // However long a busy machine took since.
    let then = resumed.elapsed() + guard.lease().remaining();
    assert!(then < lease - stop, "{then:?}");
}

#[tokio::test]
async fn a_hold_whose_lease_ran_out_on_the_way_is_not_returned() {
    let (guard, _) = lock_through_a_stop(3 * SECOND, 3 * SECOND).await;
    assert_ne!(guard.lease().state(), LeaseState::Lost);
}

#[tokio::test]
async fn a_silent_server_gives_no_lock() {
    let server = Server::start().await;
    let hasty = Client::builder().call_timeout(500 * MILLI);
    let client = hasty.connect(&server.url()).await.unwrap();
    server.pause();
    let answer = client.mutex("x").try_lock().await;
    assert!(answer.is_err(), "{answer:?}");
}

#[tokio::test]
async fn a_silent_server_renews_nothing() {
    let (server, client) = server_and_client().await;
    let guard = client.mutex("x").ttl(3 * SECOND).lock().await.unwrap();
    server.pause();
    sleep(3 * SECOND).await;
    let left = guard.lease().remaining();
    assert!(left.is_zero(), "the lease went on without the server");
    step("the loss", guard.lost()).await;
}

#[tokio::test]
async fn a_hold_outlives_a_renewal_without_an_answer() {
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
async fn a_loss_behind_a_cut_connection_is_told_at_once() {
    let (server, client) = server_and_client().await;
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
    let (server, proxy, client) = behind_a_proxy().await;
    let acquire = Aim::script("mutex_acquire");
    let fault = proxy.plan(acquire, Point::AfterExecution, Then::Mute);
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

#[tokio::test]
async fn a_server_that_forgot_its_scripts_is_not_busy() {
    let (server, client) = server_and_client().await;
    for _ in 0..3 {
        server.query::<()>(&["SCRIPT", "FLUSH"]).await;
        let guard = client.mutex("x").try_lock().await.unwrap();
        let guard = guard.expect("the lock is free");
        server.query::<()>(&["SCRIPT", "FLUSH"]).await;
        guard.release().await.unwrap();
    }
}

#[tokio::test]
async fn a_lock_that_no_replica_has_is_none() {
    let server = Server::start().await;
    let hasty = Client::builder().call_timeout(3 * SECOND).replicas(1);
    let client = hasty.connect(&server.url()).await.unwrap();
    let answer = client.mutex("x").try_lock().await;
    assert!(answer.is_err(), "{answer:?}");
}

#[tokio::test]
async fn a_late_release_is_harmless_to_the_next_holder() {
    let (_server, client) = server_and_client().await;
    let late = client.mutex("x").fixed_lease(300 * MILLI).lock().await;
    let late = late.unwrap();
    let next = within("the next", client.mutex("x").lock()).await.unwrap();
    assert!(matches!(late.release().await, Err(Error::Lost(_))));
    let paid = async || testing::stats(&client).owed == 0;
    eventually("what was left is released", paid).await;
    let count = client.mutex("x").hold_count(next.hold_id()).await;
    assert_eq!(count.unwrap(), 1);
}

#[tokio::test]
async fn a_lock_has_a_ttl() {
    let (server, client) = server_and_client().await;
    let _guard = client.mutex("x").lock().await.unwrap();
    let left: i64 = server.query(&["PTTL", "x"]).await;
    assert!(left > 0, "{left}");
}

#[tokio::test]
async fn a_permit_is_given_back_once() {
    let (server, proxy, client) = behind_a_proxy().await;
    let lost = lose_the_next_answer(&proxy);
    client.semaphore("s").release().await.unwrap();
    lost.fired().await;
    assert_eq!(server.query::<i64>(&["GET", "s"]).await, 1);
}

#[tokio::test]
async fn a_latch_is_counted_down_once() {
    let (server, proxy, client) = behind_a_proxy().await;
    client.latch("l").try_set(5).await.unwrap();
    let lost = lose_the_next_answer(&proxy);
    client.latch("l").count_down().await.unwrap();
    lost.fired().await;
    assert_eq!(server.query::<i64>(&["GET", "l"]).await, 4);
}

#[tokio::test]
async fn the_permit_of_a_dead_holder_comes_back() {
    let (_server, client) = server_and_client().await;
    let semaphore = client.permit_semaphore("s").fixed_lease(SECOND);
    semaphore.set_permits(1).await.unwrap();
    let _dead = semaphore.acquire().await.unwrap().forget();
    sleep(SECOND + 10 * MILLI).await;
    let next = client.permit_semaphore("s").try_acquire().await.unwrap();
    assert!(next.is_some(), "the lease is over");
}

async fn behind_a_proxy() -> (Server, Proxy, Client) {
    let server = Server::start().await;
    let proxy = Proxy::start(server.port()).await;
    let client = connect(&proxy.url()).await;
    (server, proxy, client)
}

fn lose_the_next_answer(proxy: &Proxy) -> proxy::Fault {
    // Not by the script's name: with a fault it has another text.
    proxy.plan(Aim::command("EVALSHA"), Point::AfterExecution, Then::Cut)
}
