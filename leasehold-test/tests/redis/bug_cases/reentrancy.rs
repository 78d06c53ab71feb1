//! Hold counts, repeated releases and expiring leases.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use leasehold::testing::{Call, call};
use leasehold::{HoldId, OptionalExtension};
use leasehold_test::{Backend, Random, spawn};
use tokio::time::Instant;

use crate::bug_cases::on_stores;

on_stores! {
    memory: Memory [
        a_second_release_finds_no_hold,
        constantly_expiring_leases_never_overlap,
    ]
    local: Local [
        a_second_release_finds_no_hold,
        constantly_expiring_leases_never_overlap,
    ]
    redis: Redis [
        a_second_release_finds_no_hold,
        constantly_expiring_leases_never_overlap,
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

    // A repeated release does not affect the next holder either.
    let other = backend.client().await;
    let next = other.mutex("x").lock().await.unwrap();
    assert_eq!(call(&client, &release(0)).await.unwrap().text, "Gone");
    next.release().await.unwrap();
}

/// Report: <https://github.com/redisson/redisson/issues/84>
async fn constantly_expiring_leases_never_overlap(backend: Backend) {
    type Claims = Arc<Mutex<Vec<(Instant, Instant)>>>;
    let (claims, mut random) = (Claims::default(), Random::seeded("expiring leases"));
    let mut tasks = Vec::new();
    for _ in 0..2 {
        let client = backend.client().await;
        let (claims, mut random) = (Arc::clone(&claims), Random::fixed(random.number()));
        tasks.push(spawn(async move {
            let mutex = client.mutex("x").fixed_lease(Duration::from_millis(20));
            while claims.lock().unwrap().len() <= 50 {
                let Some(guard) = mutex.try_lock().await.optional().unwrap() else {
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
