//! Requests and replies that are lost in transit.

use std::time::Duration;

use leasehold::{Client, ClientBuilder, Error, MutexGuard, Wire, testing};
use leasehold_test::proxy::{Action, Direction, Flow, Point, Proxy, Trigger};
use leasehold_test::{HANG, Server, TTL, WAIT, eventually, long_timeouts, spawn, step, within};
use tokio::time::{Instant, sleep, timeout};

const LEASE: Duration = Duration::from_secs(60);

/// Two clients of one server. `a` connects through the proxy, `b` directly.
struct Pair {
    server: Server,
    proxy: Proxy,
    a: Client,
    b: Client,
}

impl Pair {
    async fn start(builder: ClientBuilder) -> Self {
        let server = Server::start().await;
        let proxy = Proxy::start(server.port()).await;
        let a = builder
            .key_tracking(false)
            .connect(&proxy.url())
            .await
            .unwrap();
        let b = Client::connect(&server.url()).await.unwrap();
        Self {
            server,
            proxy,
            a,
            b,
        }
    }

    async fn hold(&self) -> MutexGuard {
        self.a.mutex("x").fixed_lease(LEASE).lock().await.unwrap()
    }

    /// Acquires the lock as `b`, with a timeout far shorter than the lease.
    async fn acquire_as_b(&self) -> MutexGuard {
        let lock = timeout(HANG, self.b.mutex("x").lock()).await;
        lock.expect("the lock is free").unwrap()
    }
}

/// Report: <https://github.com/redisson/redisson/issues/1966>
#[tokio::test]
async fn renewal_stops_when_a_release_gets_no_reply() {
    for (command, point) in [
        ("HDEL", Point::BeforeExecution),
        ("PUBLISH", Point::AfterExecution),
    ] {
        let builder = Client::builder().call_timeout(WAIT);
        let pair = Pair::start(builder).await;
        let guard = pair.a.mutex("x").ttl(TTL).lock().await.unwrap();
        pair.proxy
            .inject(Trigger::command(command), point, Action::Disconnect);
        // Block reconnects, so that no retry can release the lock.
        pair.proxy.set_upstream(0);
        let renewal = pair.proxy.inject(
            Trigger::script("renew"),
            Point::BeforeExecution,
            Action::Disconnect,
        );
        let error = guard.release().await.unwrap_err();
        assert!(error.outcome_is_unknown(), "{error:?}");
        // The release publishes if it was executed. Otherwise the lease has to expire.
        let executed = matches!(point, Point::AfterExecution);
        assert_eq!(pair.server.calls("publish").await, u64::from(executed));
        pair.acquire_as_b().await.release().await.unwrap();
        pair.proxy.set_upstream(pair.server.port());
        eventually("no release is pending", async || {
            testing::stats(&pair.a).owed == 0
        })
        .await;
        assert!(!renewal.has_fired(), "{point:?}");
    }
}

/// Report: <https://github.com/redisson/redisson/issues/6651>
#[tokio::test]
async fn a_release_retried_after_a_lost_reply_reports_no_loss() {
    for pause in [Duration::ZERO, Duration::from_secs(2)] {
        let pair = Pair::start(Client::builder().call_timeout(HANG)).await;
        let guard = pair.hold().await;
        let release = Trigger::command("HDEL");
        let fault = pair
            .proxy
            .inject(release, Point::AfterExecution, Action::Disconnect);
        pair.proxy.set_upstream(0);
        let releasing = spawn(guard.release());
        fault.fired().await;
        // Another client holds the lock when the release is retried.
        let next = pair.acquire_as_b().await;
        sleep(pause).await;
        pair.proxy.set_upstream(pair.server.port());
        within("the release", releasing).await.unwrap().unwrap();
        eventually("no release is pending", async || {
            testing::stats(&pair.a).owed == 0
        })
        .await;
        assert!(pair.b.mutex("x").is_held_by(next.hold_id()).await.unwrap());
        next.release().await.unwrap();
        assert!(pair.server.keys().await.is_empty());
    }
}

/// Report: <https://github.com/leandromoreira/redlock-rb/issues/76>
#[tokio::test]
async fn a_cancelled_acquire_is_rolled_back_before_its_reply_arrives() {
    let pair = Pair::start(Client::builder()).await;
    let acquire = Trigger::script("mutex_acquire");
    let fault = pair
        .proxy
        .inject(acquire, Point::AfterExecution, Action::Stall);
    let mutex = pair.a.mutex("x").fixed_lease(LEASE);
    let acquiring = spawn(async move { mutex.lock().await.map(drop) });
    fault.fired().await;
    acquiring.abort();
    assert!(acquiring.await.unwrap_err().is_cancelled());
    // The rollback does not wait for the delayed reply.
    pair.acquire_as_b().await.release().await.unwrap();
    fault.resume();
    eventually("no release is pending", async || {
        testing::stats(&pair.a).owed == 0
    })
    .await;
    assert!(pair.server.keys().await.is_empty());
}

/// Report: <https://github.com/redis/redis-py/issues/3847>
#[tokio::test]
async fn a_release_is_retried_after_a_disconnect() {
    for point in [
        Point::BeforeExecution,
        Point::HalfSent,
        Point::AfterExecution,
    ] {
        for cancelled in [false, true] {
            let pair = Pair::start(Client::builder()).await;
            let guard = pair.hold().await;
            let fault = pair
                .proxy
                .inject(Trigger::command("HDEL"), point, Action::Disconnect);
            let releasing = spawn(guard.release());
            fault.fired().await;
            assert_eq!(testing::stats(&pair.a).watched, 0, "{point:?}");
            if cancelled {
                releasing.abort();
                let _ = releasing.await;
            } else {
                let released = within("the release", releasing).await.unwrap();
                released.unwrap_or_else(|error| panic!("{point:?}: {error}"));
            }
            pair.acquire_as_b().await.release().await.unwrap();
        }
    }
}

/// Report: <https://github.com/redisson/redisson/issues/2801>
#[tokio::test]
async fn the_wait_timeout_applies_when_all_packets_are_dropped() {
    let pair = Pair::start(long_timeouts()).await;
    let lanes = [Direction::Requests, Direction::Replies];
    for direction in lanes {
        pair.proxy.set_flow(direction, Flow::Stopped);
    }
    let limit = Duration::from_millis(300);
    for wire in [Wire::Redisson, Wire::Plain] {
        let begun = Instant::now();
        let mutex = pair.a.mutex("x").wire(wire);
        let tried = step("the timeout", mutex.try_lock_for(limit)).await;
        let waited = begun.elapsed();
        assert!(waited >= limit / 2, "{waited:?}");
        let error = tried.expect_err("a missing reply is an error, not busy");
        assert!(error.outcome_is_unknown(), "{error:?}");
    }
    let url = pair.proxy.url();
    let late = Client::builder().connect_timeout(limit).connect(&url).await;
    assert!(matches!(late, Err(Error::Unavailable { .. })), "{late:?}");
    // The delayed requests now reach the server and are rolled back.
    for direction in lanes {
        pair.proxy.set_flow(direction, Flow::Immediate);
    }
    eventually("no release is pending", async || {
        testing::stats(&pair.a).owed == 0
    })
    .await;
    assert!(pair.server.keys().await.is_empty());
    pair.acquire_as_b().await.release().await.unwrap();
}
