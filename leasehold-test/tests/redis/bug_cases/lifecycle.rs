//! A closed client sends no more requests and reports its remaining holds accurately.

use leasehold::{Error, OptionalExtension, testing};
use leasehold_test::{Backend, TTL, TaskSet, flush_retries, limit};
use tokio::time::{Instant, sleep};

use crate::bug_cases::{kind_of, on_stores};

on_stores! {
    memory: Memory [
        close_stops_renewals_and_waiters,
    ]
    local: Local [
        close_stops_renewals_and_waiters,
    ]
    redis: Redis [
        close_stops_renewals_and_waiters,
    ]
}

/// Report: <https://github.com/redisson/redisson/issues/1090>
async fn close_stops_renewals_and_waiters(backend: Backend) {
    let (a, b) = backend.clients().await;
    let mut guards = Vec::new();
    for number in 0..30 {
        guards.push(
            a.mutex(&format!("l{number}"))
                .ttl(TTL)
                .lock()
                .await
                .unwrap(),
        );
    }
    let mut waiters = TaskSet::default();
    for number in 0..20 {
        let mutex = a.mutex(&format!("l{number}"));
        waiters.spawn(async move { mutex.lock().await.map(drop) });
    }
    leasehold_test::eventually("all waiters are queued", async || {
        testing::stats(&a).lines == 20
    })
    .await;
    let report = a.clone().close().await;
    let closed = Instant::now();
    assert_eq!(report.outstanding, 30);
    while let Some(waited) = waiters.join_next().await {
        assert!(matches!(waited.unwrap(), Err(Error::Closed(_))));
    }
    assert!(matches!(
        a.mutex("other").try_lock().await.optional(),
        Err(Error::Closed(_))
    ));
    // Let the server execute the requests that were in flight during the close.
    flush_retries(&b).await;
    let calls = backend.lock_commands().await;
    sleep(TTL / 2).await;
    assert_eq!(
        backend.lock_commands().await,
        calls,
        "there was traffic after close"
    );
    for number in 0..30 {
        b.mutex(&format!("l{number}"))
            .lock()
            .await
            .unwrap()
            .release()
            .await
            .unwrap();
    }
    assert!(
        closed.elapsed() < limit(kind_of(&backend), TTL),
        "{:?}",
        closed.elapsed()
    );
    for guard in &guards {
        assert_eq!(guard.lease().state(), leasehold::LeaseState::Lost);
    }
}
