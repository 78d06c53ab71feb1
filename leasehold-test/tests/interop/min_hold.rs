//! A Redisson waiter behind a lock that was released before its minimum hold time.
#![allow(clippy::unwrap_used, reason = "test helpers fail by panicking")]

use leasehold::Client;
use leasehold_test::time::ROUNDING;
use leasehold_test::{Driver, LONG, Library, Object, Server, eventually};
use tokio::time::Instant;

use crate::fixture::{PEER_BINARY, TTL, Waiter};

#[tokio::test]
async fn a_redisson_waiter_acquires_when_the_minimum_ends() {
    let server = Server::start().await;
    let driver = Driver::shared(Library::Redisson, PEER_BINARY);
    let java = driver.connect(Library::Redisson, &server.url(), LONG).await;
    let client = Client::connect(&server.url()).await.unwrap();
    let started = Instant::now();
    let mutex = client.mutex("it").ttl(LONG).min_hold(TTL);
    let guard = mutex.lock().await.unwrap();
    let waiter = Waiter::begin(&java, &Object::new("mutex", "it"));
    let is_subscribed = async || server.subscribers("redisson_lock__channel:{it}").await > 0;
    eventually("the waiter has subscribed", is_subscribed).await;
    guard.release().await.unwrap();
    waiter.held().await;
    assert!(started.elapsed() >= TTL - ROUNDING);
    java.close().await;
}
