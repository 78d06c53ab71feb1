//! Force-unlocking a lock whose holder is alive.

use std::time::Duration;

use leasehold::testing;
use leasehold_test::{Backend, assert_lost_at_renewal, eventually, limit};
use tokio::time::{Instant, timeout};

use crate::bug_cases::{kind_of, on_stores, waiter};

const TTL: Duration = Duration::from_secs(3);

on_stores! {
    memory: Memory [
        the_old_holder_cannot_affect_the_next_after_force_unlock: current_thread,
    ]
    local: Local [
        the_old_holder_cannot_affect_the_next_after_force_unlock: current_thread,
    ]
    redis: Redis [
        the_old_holder_cannot_affect_the_next_after_force_unlock: current_thread,
    ]
}

/// Report: <https://github.com/ionelmc/python-redis-lock/issues/26>
async fn the_old_holder_cannot_affect_the_next_after_force_unlock(backend: Backend) {
    let (a, b) = backend.clients().await;
    let operator = backend.client().await;
    let owner = a.owner();
    let nested = a.mutex("x").owner(&owner).ttl(TTL);
    let mut guards = Vec::new();
    for _ in 0..3 {
        guards.push(nested.lock().await.unwrap());
    }
    let next = b.mutex("x").ttl(TTL);
    let waiting = waiter(&b, &next).await;

    let begun = Instant::now();
    assert!(operator.mutex("x").force_unlock().await.unwrap());
    let held = timeout(limit(kind_of(&backend), Duration::ZERO), waiting).await;
    let held = held.expect("B is woken immediately").unwrap();
    assert_eq!(testing::stats(&b).woken_by_timer, 0);
    let detection_timeout = limit(kind_of(&backend), TTL / 3);
    timeout(
        detection_timeout.saturating_sub(begun.elapsed()),
        guards[0].lost(),
    )
    .await
    .expect("A detects the loss within a third of the TTL");
    for guard in guards {
        assert_lost_at_renewal(guard.release().await);
        eventually("A has no renewal or pending release", async || {
            let left = testing::stats(&a);
            (left.watched, left.owed) == (0, 0)
        })
        .await;
    }
    // Long enough for A to renew, if it still did.
    tokio::time::sleep(TTL / 2).await;
    assert_eq!(next.hold_count(held.hold_id()).await.unwrap(), 1);
    held.release().await.unwrap();
    assert!(!operator.mutex("x").force_unlock().await.unwrap());
}
