//! Re-entries with a short lease, while the renewal of the lock is slow or failing.

use std::time::Duration;

use leasehold::{Client, LeaseState, Mutex};
use leasehold_test::proxy::{Direction, Flow, Trigger};
use leasehold_test::{Proxy, Server, eventually, within};
use tokio::sync::watch;
use tokio::time::Instant;

const TTL: Duration = Duration::from_secs(12);

/// The acquire has the same TTL, so use this only once the lock is held.
fn is_renewal(request: &[String]) -> bool {
    request.last() == Some(&TTL.as_millis().to_string()) && request.iter().any(|word| word == "x")
}

async fn reentrant_mutex(proxy: &Proxy) -> Mutex {
    let client = Client::connect(&proxy.url()).await.unwrap();
    client.mutex("x").ttl(TTL).owner(&client.owner())
}

async fn enter_and_leave(mutex: &Mutex) {
    let inner = mutex.clone().fixed_lease(TTL / 4).lock().await.unwrap();
    inner.release().await.unwrap();
}

#[tokio::test]
async fn a_short_reentry_does_not_hide_a_failing_renewal() {
    let server = Server::start().await;
    let proxy = Proxy::start(server.port()).await;
    let mutex = reentrant_mutex(&proxy).await;
    let guard = mutex.lock().await.unwrap();
    let _fault = proxy.reject(Trigger::matching(is_renewal).repeating(), "ERR not now");
    let lease = guard.lease();
    eventually("a failed renewal", async || {
        lease.renewal_error().is_some() && guard.state() == LeaseState::Uncertain
    })
    .await;
    for _ in 0..10 {
        enter_and_leave(&mutex).await;
        assert!(lease.renewal_error().is_some());
        assert_eq!(guard.state(), LeaseState::Uncertain);
    }
}

#[tokio::test]
async fn a_short_reentry_does_not_repeat_a_renewal_in_flight() {
    let server = Server::start().await;
    let proxy = Proxy::start(server.port()).await;
    let mutex = reentrant_mutex(&proxy).await;
    let renewal_connection = proxy.connections();
    let _guard = mutex.lock().await.unwrap();
    let (counter, mut renewals) = watch::channel(0);
    let count = move |request: &[String]| {
        counter.send_modify(|count| *count += u64::from(is_renewal(request)));
        false
    };
    let _observer = proxy.reject(Trigger::matching(count).repeating(), "ERR unused");
    within("a renewal", renewals.wait_for(|&count| count > 0))
        .await
        .unwrap();
    proxy.set_connection_flow(
        renewal_connection,
        Direction::Replies,
        Flow::Delayed(TTL / 8),
    );
    within("a slow renewal", renewals.wait_for(|&count| count > 1))
        .await
        .unwrap();

    let started = Instant::now();
    for _ in 0..50 {
        enter_and_leave(&mutex).await;
    }
    let sent = *renewals.borrow();
    assert!(sent < 5 + started.elapsed().as_secs(), "{sent}");
}
