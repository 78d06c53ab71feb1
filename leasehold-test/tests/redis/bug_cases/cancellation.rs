//! Dropped futures, failed releases and unresponsive stores.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use leasehold::{Error, testing};
use leasehold_test::{Backend, HANG, Port, Server, eventually, long_timeouts, spawn, step};
use tokio::net::TcpListener;
use tokio::time::timeout;

use crate::bug_cases::on_stores;

on_stores! {
    memory: Memory [
        a_cancelled_task_still_releases_its_lock,
    ]
    local: Local [
        a_cancelled_task_still_releases_its_lock,
    ]
    redis: Redis [
        a_dropped_acquire_is_rolled_back,
        a_dropped_release_completes_in_the_background,
        a_cancelled_task_still_releases_its_lock,
        the_wait_timeout_applies_when_the_server_hangs,
        the_wait_timeout_applies_when_the_server_is_down,
    ]
}

const WAIT_TIMEOUT: Duration = Duration::from_millis(300);

fn server(backend: &mut Backend) -> &mut Server {
    match backend {
        Backend::Redis(server) => server,
        Backend::Memory(_) | Backend::Local(_) => panic!("this test needs a server"),
    }
}

/// Report: <https://github.com/leandromoreira/redlock-rb/issues/76>
/// Redisson: `RedissonLockTest` (`testLockIsNotRenewedAfterInterruptedTryLock`).
async fn a_dropped_acquire_is_rolled_back(mut backend: Backend) {
    let (a, b) = backend.clients().await;
    // Load the scripts before pausing the server.
    a.mutex("x").lock().await.unwrap().release().await.unwrap();
    server(&mut backend).pause();
    let dropped = timeout(Duration::from_millis(200), a.mutex("x").lock()).await;
    assert!(dropped.is_err(), "a paused server cannot reply");
    server(&mut backend).resume();
    let guard = timeout(HANG, b.mutex("x").lock())
        .await
        .expect("the acquire was rolled back")
        .unwrap();
    guard.release().await.unwrap();
    eventually("no release is pending", async || {
        testing::stats(&a).owed == 0
    })
    .await;
    assert!(server(&mut backend).keys().await.is_empty());
}

/// Report: <https://github.com/redis/redis-py/issues/3847>
async fn a_dropped_release_completes_in_the_background(mut backend: Backend) {
    let (a, b) = backend.clients().await;
    let guard = a
        .mutex("x")
        .fixed_lease(Duration::from_secs(60))
        .lock()
        .await
        .unwrap();
    server(&mut backend).pause();
    assert!(
        timeout(Duration::from_millis(200), guard.release())
            .await
            .is_err()
    );
    assert_eq!(
        testing::stats(&a).watched,
        0,
        "the watchdog is off after the first attempt"
    );
    server(&mut backend).resume();
    let next = timeout(HANG, b.mutex("x").lock())
        .await
        .expect("the release completed");
    next.unwrap().release().await.unwrap();
}

/// Report: <https://github.com/spring-projects/spring-integration/issues/11049>
async fn a_cancelled_task_still_releases_its_lock(backend: Backend) {
    let (a, c) = backend.clients().await;
    let (held, wait) = tokio::sync::oneshot::channel();
    let mutex = a.mutex("x").fixed_lease(Duration::from_secs(60));
    let scope = spawn(async move {
        let _guard = mutex.lock().await.unwrap();
        held.send(()).unwrap();
        std::future::pending::<()>().await;
    });
    wait.await.unwrap();
    let inside = Arc::new(AtomicU32::new(0));
    let waiters = [a.clone(), c].map(|client| {
        let inside = Arc::clone(&inside);
        spawn(async move {
            let guard = client
                .mutex("x")
                .try_lock_for(HANG)
                .await
                .expect("the lock was released");
            assert_eq!(inside.fetch_add(1, Ordering::SeqCst), 0, "two holders");
            tokio::task::yield_now().await;
            inside.fetch_sub(1, Ordering::SeqCst);
            guard.release().await.unwrap();
        })
    });
    scope.abort();
    for waiter in waiters {
        waiter.await.unwrap();
    }
}

/// Report: <https://github.com/redisson/redisson/issues/2801>
async fn the_wait_timeout_applies_when_the_server_hangs(mut backend: Backend) {
    let client = backend.build(long_timeouts()).await;
    client
        .mutex("x")
        .lock()
        .await
        .unwrap()
        .release()
        .await
        .unwrap();
    server(&mut backend).pause();
    let result = step("the timeout", client.mutex("x").try_lock_for(WAIT_TIMEOUT)).await;
    let error = result.expect_err("an unresponsive server is an error, not busy");
    assert!(
        matches!(error, Error::Timeout(_) | Error::Unavailable { .. }),
        "{error:?}"
    );
    server(&mut backend).resume();
    eventually("no release is pending", async || {
        testing::stats(&client).owed == 0
    })
    .await;
    assert!(
        server(&mut backend).keys().await.is_empty(),
        "a late grant was not rolled back"
    );
}

/// Report: <https://github.com/redisson/redisson/issues/2801>
/// Redisson: `RedissonLockTest` (`testRedisFailed`).
async fn the_wait_timeout_applies_when_the_server_is_down(mut backend: Backend) {
    let client = backend.build(long_timeouts()).await;
    server(&mut backend).kill();
    let mutex = client.mutex("x");
    let attempt = || step("the timeout", mutex.try_lock_for(WAIT_TIMEOUT));
    let both = tokio::join!(attempt(), attempt());
    for error in [both.0, both.1] {
        let error = error.expect_err("neither waiter gets a busy result");
        assert!(
            matches!(error, Error::Timeout(_) | Error::Unavailable { .. }),
            "{error:?}"
        );
    }
}

/// Report: <https://github.com/redisson/redisson/issues/2801>
#[tokio::test]
async fn connecting_to_an_unresponsive_server_times_out() {
    let unresponsive = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("redis://{}/", unresponsive.local_addr().unwrap());
    let builder = long_timeouts().connect_timeout(Duration::from_millis(300));
    let error = step("the timeout", builder.connect(&url))
        .await
        .expect_err("the server never replies");
    assert!(
        matches!(error, Error::Unavailable { .. } | Error::Timeout(_)),
        "{error:?}"
    );
}

/// Report: <https://github.com/redisson/redisson/issues/2801>
/// Redisson: `RedissonLockTest` (`testRedisFailed`).
#[tokio::test]
async fn a_refused_connection_fails_immediately() {
    let closed = Port::reserve();
    let url = format!("redis://127.0.0.1:{}/", closed.number());
    let error = step("the error", long_timeouts().connect(&url))
        .await
        .expect_err("the port is closed");
    assert!(matches!(error, Error::Unavailable { .. }), "{error:?}");
}
