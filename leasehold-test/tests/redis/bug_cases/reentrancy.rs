//! Hold counts, repeated releases and expiring leases.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use leasehold::HoldId;
use leasehold::testing::{Call, call};
use leasehold_test::{Backend, Random};
use tokio::time::Instant;

use crate::bug_cases::on_stores;

on_stores! {
    memory: Memory [
        a_second_release_finds_no_hold,
        constantly_expiring_leases_never_overlap,
        the_hold_count_is_exact_under_deep_nesting,
    ]
    local: Local [
        a_second_release_finds_no_hold,
        constantly_expiring_leases_never_overlap,
        the_hold_count_is_exact_under_deep_nesting,
    ]
    redis: Redis [
        a_second_release_finds_no_hold,
        constantly_expiring_leases_never_overlap,
        the_hold_count_is_exact_under_deep_nesting,
    ]
}

fn hold(serial: u32) -> HoldId {
    format!("71b96ce8-2746-4f0c-9d6e-0d7c1f3a5b11:{serial}")
        .parse()
        .unwrap()
}

fn acquire(count: u64) -> Call {
    Call::Acquire {
        name: "x".into(),
        hold: hold(1),
        count,
        ttl: Duration::from_secs(60),
    }
}

fn release(leave: u64) -> Call {
    Call::Release {
        name: "x".into(),
        hold: hold(1),
        leave,
        ttl: Duration::from_secs(60),
    }
}

/// Report: <https://github.com/redisson/redisson/issues/6651>
async fn a_second_release_finds_no_hold(backend: Backend) {
    let client = backend.client().await;
    assert_eq!(call(&client, &acquire(1)).await.unwrap().text, "Held");
    assert_eq!(
        call(&client, &release(0)).await.unwrap().text,
        "Freed { announced: true }"
    );
    assert_eq!(call(&client, &release(0)).await.unwrap().text, "Gone");
    assert!(!client.mutex("x").is_locked().await.unwrap());
}

/// Report: <https://github.com/redisson/redisson/issues/84>
async fn constantly_expiring_leases_never_overlap(backend: Backend) {
    type Claims = Arc<Mutex<Vec<(Instant, Instant)>>>;
    let (claims, mut random) = (Claims::default(), Random::seeded("expiring leases"));
    let mut tasks = Vec::new();
    for _ in 0..2 {
        let client = backend.client().await;
        let (claims, mut random) = (Arc::clone(&claims), Random::fixed(random.number()));
        tasks.push(tokio::spawn(async move {
            let mutex = client.mutex("x").fixed_lease(Duration::from_millis(20));
            while claims.lock().unwrap().len() <= 50 {
                let Some(guard) = mutex.try_lock().await.unwrap() else {
                    tokio::time::sleep(Duration::from_millis(1)).await;
                    continue;
                };
                // Read the clock first, so that the recorded interval never exceeds the lease.
                let begun = Instant::now();
                let until = begun + guard.lease().remaining();
                let inner = guard.reenter();
                tokio::time::sleep(random.up_to(Duration::from_millis(30))).await;
                drop(inner);
                let released = Instant::now();
                let _ = guard.release().await;
                // A lease that expired before this task resumed claims no interval.
                if until > begun {
                    claims.lock().unwrap().push((begun, until.min(released)));
                }
            }
        }));
    }
    let watcher = backend.client().await;
    while !tasks.iter().all(|task| task.is_finished()) {
        if let Some(status) = watcher.mutex("x").status().await.unwrap() {
            assert!(status.remaining.is_some(), "a key without TTL");
        }
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    for task in tasks {
        task.await.unwrap();
    }
    let mut claims = claims.lock().unwrap().clone();
    claims.sort();
    for pair in claims.windows(2) {
        assert!(pair[0].1 <= pair[1].0, "two claims overlap: {pair:?}");
    }
}

/// Report: <https://github.com/redisson/redisson/issues/562>
async fn the_hold_count_is_exact_under_deep_nesting(backend: Backend) {
    let (a, b) = backend.clients().await;
    let outer = a.mutex("y").lock().await.unwrap();
    let mut inner: Vec<_> = (1..1000).map(|_| outer.reenter()).collect();
    assert_eq!(b.mutex("y").hold_count(outer.hold_id()).await.unwrap(), 1);
    drop(outer);
    let last = inner.pop().unwrap();
    drop(inner);
    assert!(b.mutex("y").try_lock().await.unwrap().is_none());
    last.release().await.unwrap();
    assert!(b.mutex("y").try_lock().await.unwrap().is_some());

    let owner = a.owner();
    let mutex = a.mutex("x").owner(&owner);
    let mut entries = Vec::new();
    // Deeper than a u8 can count.
    for depth in 1..=260 {
        entries.push(mutex.lock().await.unwrap());
        assert_eq!(mutex.hold_count(&owner).await.unwrap(), depth);
    }
    let hold = entries[0].hold_id().clone();
    for depth in (1..260).rev() {
        entries.pop().unwrap().release().await.unwrap();
        assert_eq!(b.mutex("x").hold_count(&hold).await.unwrap(), depth);
    }
    assert!(b.mutex("x").try_lock().await.unwrap().is_none());
    entries.pop().unwrap().release().await.unwrap();
    let next = b
        .mutex("x")
        .try_lock()
        .await
        .unwrap()
        .expect("the lock is free");
    // A guard cannot be released twice, so send the duplicate release directly.
    let more = Call::Release {
        name: "x".into(),
        hold,
        leave: 0,
        ttl: Duration::from_secs(60),
    };
    assert_eq!(call(&a, &more).await.unwrap().text, "Gone");
    next.release().await.unwrap();
}
