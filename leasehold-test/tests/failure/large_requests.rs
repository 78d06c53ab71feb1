//! A server rejects a request above its size limit, and then closes the connection.

use std::fmt::Debug;

use futures_util::future::join_all;
use leasehold::{Client, Error, OptionalExtension, Wire};
use leasehold_test::proxy::{Action, Point, Trigger};
use leasehold_test::{Proxy, Server, WAIT, step};

use crate::support::connect;

async fn start_server() -> Server {
    Server::start_with(&["--proto-max-bulk-len", "1mb"]).await
}

fn too_large() -> String {
    "x".repeat(2 << 20)
}

#[track_caller]
fn assert_too_large<T: Debug>(result: leasehold::Result<T>) {
    let error = result.unwrap_err();
    assert!(matches!(error, Error::Protocol(_)), "{error:.300?}");
    assert!(error.to_string().contains("proto-max-bulk-len"), "{error}");
}

/// The server would reject a rollback too, and `close` would report that.
async fn assert_nothing_is_left(client: Client, server: &Server) {
    assert_eq!(step("close", client.close()).await.unreleased, 0);
    assert_eq!(server.keys().await, [""; 0]);
}

#[tokio::test]
async fn a_name_that_is_too_large_is_a_permanent_error_that_needs_no_rollback() {
    let server = start_server().await;
    let name = &too_large();
    let calls = async |client: &Client, index| match index {
        0 => client.mutex(name).lock().await.map(drop),
        1 => client.mutex(name).wire(Wire::Plain).lock().await.map(drop),
        2 => {
            let mutex = client.mutex(name).owner(&client.owner());
            mutex.lock().await.map(drop)
        }
        3 => client.fair_mutex(name).lock().await.map(drop),
        4 => client.rw_lock(name).read().await.map(drop),
        5 => {
            let lock = client.rw_lock(name).prefer_writers();
            lock.write().await.map(drop)
        }
        6 => client.multi_lock(["a", name]).lock().await.map(drop),
        7 => client.permit_semaphore(name).acquire().await.map(drop),
        8 => client.counter(name).fetch_add(1).await.map(drop),
        _ => client.status(name).await.map(drop),
    };
    for index in 0..10 {
        let client = connect(&server.url()).await;
        assert_too_large(step("the call", calls(&client, index)).await);
        assert_nothing_is_left(client, &server).await;
    }
}

#[tokio::test]
async fn the_calls_around_a_request_that_is_too_large_succeed() {
    let server = start_server().await;
    for wire in [Wire::Redisson, Wire::Plain] {
        let client = connect(&server.url()).await;
        // In the hash format, one script carries all of these.
        let mutexes = ["a", &too_large(), "b"].map(|name| client.mutex(name).wire(wire));
        let calls = join_all(mutexes.iter().map(|mutex| mutex.try_lock()));
        let mut results = step("the calls", calls).await;
        assert_too_large(results.remove(1));
        for result in results {
            result.unwrap().release().await.unwrap();
        }
        assert_nothing_is_left(client, &server).await;
    }
}

#[tokio::test]
async fn an_earlier_attempt_without_a_reply_is_still_rolled_back() {
    let server = Server::start().await;
    let proxy = Proxy::start(server.port()).await;
    let client = connect(&proxy.url()).await;
    let acquire = || Trigger::script("mutex_acquire");
    let lost = proxy.inject(acquire(), Point::AfterExecution, Action::Stall);
    let reject_retry = async {
        lost.fired().await;
        assert_eq!(server.keys().await, ["a"]);
        proxy.reject(acquire(), "ERR Protocol error: invalid bulk length");
        proxy.disconnect_all();
    };
    let mutex = client.mutex("a");
    assert_too_large(tokio::join!(mutex.lock(), reject_retry).0);
    assert_nothing_is_left(client, &server).await;
}

#[tokio::test]
async fn another_unknown_error_before_the_end_of_a_connection_is_an_outage() {
    let server = Server::start().await;
    let proxy = Proxy::start(server.port()).await;
    let client = connect(&proxy.url()).await;
    proxy.reject(Trigger::script("mutex_acquire"), "ERR shutting down");
    let probe = Trigger::command("DEL");
    let closed = proxy.inject(probe, Point::BeforeExecution, Action::Disconnect);
    let guard = client
        .mutex("a")
        .try_lock_for(WAIT * 100)
        .await
        .optional()
        .unwrap();
    assert!(guard.is_some() && closed.has_fired());
}
