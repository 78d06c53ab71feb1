//! Closing a client.

use std::time::Duration;

use leasehold::testing::stats;
use leasehold::{Error, LeaseState, OptionalExtension};
use leasehold_test::timing::{LEASE, at_once};
use leasehold_test::{Backend, Kind, eventually, limit, spawn};
use tokio::time::Instant;

pub(super) async fn close_aborts_the_clients_waiters(kind: Kind) {
    let store = Backend::start(kind).await;
    let (one, two) = store.clients().await;
    let guard = one.mutex("m").lock().await.unwrap();
    let mut waiters = vec![];
    for number in 0..20 {
        let mutex = two.mutex("m");
        waiters.push(spawn(async move {
            match number % 2 {
                0 => mutex.lock().await.err(),
                _ => mutex
                    .try_lock_for(Duration::from_secs(50))
                    .await
                    .optional()
                    .err(),
            }
        }));
    }
    eventually("the waiters subscribe", async || stats(&two).listening > 0).await;
    let probe = two.clone();
    let begun = Instant::now();
    let report = two.close().await;
    for waiter in waiters {
        assert!(matches!(waiter.await.unwrap(), Some(Error::Closed(_))));
    }
    assert!(begun.elapsed() < at_once(kind));
    assert_eq!((report.unreleased, report.outstanding), (0, 0));
    let seen = stats(&probe);
    assert_eq!((seen.listening, seen.lines, seen.owed), (0, 0, 0));
    guard.release().await.unwrap();
}

pub(super) async fn calls_after_close_return_closed(kind: Kind) {
    let store = Backend::start(kind).await;
    let client = store.client().await;
    let mutex = client.mutex("m");
    let guard = client.mutex("f").fixed_lease(Duration::from_secs(60));
    let guard = guard.lock().await.unwrap();
    client.clone().close().await;
    let errors = [
        mutex.lock().await.err(),
        mutex.try_lock().await.optional().err(),
        mutex
            .try_lock_for(Duration::from_secs(1))
            .await
            .optional()
            .err(),
        mutex.with(async |_| ()).await.err(),
        mutex.force_unlock().await.err(),
        mutex.status().await.err(),
        mutex.is_locked().await.err(),
        mutex.hold_count(guard.hold_id()).await.err(),
        client.list("*").await.err(),
        guard.extend(Duration::from_secs(60)).await.err(),
        guard.release().await.err(),
    ];
    for (number, error) in errors.iter().enumerate() {
        assert!(
            matches!(error, Some(Error::Closed(_))),
            "{number} {error:?}"
        );
    }
}

pub(super) async fn close_flushes_queued_releases(kind: Kind) {
    let store = Backend::start(kind).await;
    let (one, two) = store.clients().await;
    for number in 0..10 {
        drop(one.mutex(&format!("m:{number}")).lock().await.unwrap());
    }
    let report = one.close().await;
    let counts = (report.released, report.unreleased, report.outstanding);
    assert_eq!(counts, (10, 0, 0));
    assert_eq!(two.list("*").await.unwrap(), []);
}

pub(super) async fn close_reports_outstanding_holds_without_releasing_them(kind: Kind) {
    let store = Backend::start(kind).await;
    let (one, two) = store.clients().await;
    let guard = one.mutex("m").lock().await.unwrap();
    let other = one.mutex("n").lock().await.unwrap();
    let report = one.close().await;
    let counts = (report.released, report.unreleased, report.outstanding);
    assert_eq!(counts, (0, 0, 2));
    assert_eq!(guard.lease().state(), LeaseState::Held);
    assert!(guard.is_held());
    let status = two.mutex("m").status().await.unwrap().unwrap();
    assert_eq!(&status.holders[0].hold, guard.hold_id());
    assert!(two.mutex("n").is_locked().await.unwrap());
    drop(other);
    assert!(matches!(guard.release().await, Err(Error::Closed(_))));
    eventually("both locks are released despite the close", async || {
        two.list("*").await.unwrap().is_empty() && !two.mutex("m").is_locked().await.unwrap()
    })
    .await;
}

pub(super) async fn close_and_release_marks_holds_lost_and_unlocks_immediately(kind: Kind) {
    let store = Backend::start(kind).await;
    let (one, two) = store.clients().await;
    let mut guards = vec![];
    for number in 0..10 {
        let mutex = one.mutex(&format!("m:{number}"));
        guards.push(mutex.lock().await.unwrap());
    }
    let leases: Vec<_> = guards.iter().map(|guard| guard.lease()).collect();
    let mutex = two.mutex("m:0");
    let waiter = spawn(async move {
        let guard = mutex.lock().await.unwrap();
        // The old holder must see the loss before another client acquires the lock.
        assert!(
            leases
                .iter()
                .all(|lease| lease.state() == LeaseState::Lost && !lease.is_held())
        );
        guard
    });
    eventually("the waiter subscribes", async || stats(&two).listening == 1).await;
    let begun = Instant::now();
    let report = one.close_and_release().await;
    assert_eq!((report.released, report.outstanding), (10, 0));
    let guard = waiter.await.unwrap();
    assert!(begun.elapsed() < at_once(kind));
    for number in 0..10 {
        let mutex = two.mutex(&format!("m:{number}"));
        assert_eq!(mutex.is_locked().await.unwrap(), number == 0);
    }
    for guard in guards {
        assert!(matches!(guard.release().await, Err(Error::Lost(_))));
    }
    guard.release().await.unwrap();
}

/// Redisson: `RedissonLockTest` (`testAutoExpire`).
pub(super) async fn renewal_stops_after_close(kind: Kind) {
    let store = Backend::start(kind).await;
    let (one, two) = store.clients().await;
    let ttl = LEASE;
    let guard = one.mutex("m").ttl(ttl).lock().await.unwrap();
    let probe = one.clone();
    assert_eq!(one.close().await.outstanding, 1);
    let begun = Instant::now();
    let sent = stats(&probe).renewal_batches;
    guard.lost().await;
    let next = two.mutex("m").lock().await.unwrap();
    assert!(begun.elapsed() < limit(kind, ttl));
    assert_eq!(stats(&probe).renewal_batches, sent);
    next.release().await.unwrap();
}
