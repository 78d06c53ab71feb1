//! The combined lease of a multi-lock.

use std::time::Duration;

use leasehold::{Error, LeaseState};
use leasehold_test::timing::may_have_expired;
use leasehold_test::{Backend, Kind, PAST_TTL, TTL, assert_lost_at_renewal, eventually, limit};
use tokio::time::{Instant, sleep, timeout};

use super::{NAMES, held_count, mutexes, variants};

fn is_lost(released: &leasehold::Result<()>) -> bool {
    matches!(released, Err(Error::Lost(_)))
}

/// Redisson: `RedissonFasterMultiLockTest` (`testForceUnLock`).
pub(super) async fn losing_one_member_loses_the_multi_lock_but_keeps_the_rest(kind: Kind) {
    let store = Backend::start(kind).await;
    let (one, two) = store.clients().await;
    for locks in variants(&one) {
        let guard = locks.ttl(TTL).lock().await.unwrap();
        let lease = guard.lease();
        store.remove(NAMES[1]).await;
        timeout(limit(kind, TTL / 3), guard.lost()).await.unwrap();
        assert_eq!(lease.state(), LeaseState::Lost);
        assert_eq!(lease.remaining(), Duration::ZERO);
        // The work may still use the other members, so they outlast their TTL.
        sleep(TTL + TTL / 3).await;
        assert_eq!(held_count(&two).await, NAMES.len() - 1);
        assert_lost_at_renewal(guard.release().await);
        assert_eq!(lease.state(), LeaseState::Lost);
        let next = two.multi_lock(NAMES).try_lock().await.unwrap();
        assert!(next.is_held());
        next.release().await.unwrap();
    }
}

/// Redisson: `RedissonFasterMultiLockTest` (`testUnlockFail`).
pub(super) async fn release_unlocks_all_members_even_if_one_is_lost(kind: Kind) {
    let store = Backend::start(kind).await;
    let client = store.client().await;
    for name in NAMES {
        for locks in variants(&client) {
            let guard = locks.lock().await.unwrap();
            store.remove(name).await;
            assert!(is_lost(&guard.release().await), "{name}");
            assert_eq!(held_count(&client).await, 0, "{name}");
        }
    }
}

/// Redisson: `RedissonFasterMultiLockTest` (`testRenewExpiration`).
pub(super) async fn all_members_are_renewed(kind: Kind) {
    let renewed = async |variant: usize| {
        let store = Backend::start(kind).await;
        let locks = variants(&store.client().await)[variant].clone();
        let guard = locks.ttl(TTL).lock().await.unwrap();
        sleep(PAST_TTL).await;
        assert!(guard.is_held());
        guard.release().await.unwrap();
    };
    tokio::join!(renewed(0), renewed(1), renewed(2));
}

/// Redisson: `RedissonMultiLockTest` (`testLockUnlock`), `RedissonFasterMultiLockTest`
/// (`testTryLockWait`, `testExpire`).
pub(super) async fn a_fixed_lease_expires_for_all_members(kind: Kind) {
    let store = Backend::start(kind).await;
    let (one, two) = store.clients().await;
    for locks in variants(&one) {
        let lease = Duration::from_millis(400);
        let begun = Instant::now();
        let guard = locks.fixed_lease(lease).lock().await.unwrap();
        assert!(guard.lease().remaining() <= lease);
        for mutex in mutexes(&two) {
            match mutex.remaining().await.unwrap() {
                Some(left) => assert!(left <= lease, "{left:?}"),
                None => assert!(may_have_expired(begun, lease)),
            }
        }
        let next = two.multi_lock(NAMES).lock().await.unwrap();
        assert!(begun.elapsed() < limit(kind, lease));
        assert_eq!(guard.lease().state(), LeaseState::Lost);
        assert!(is_lost(&guard.release().await));
        next.release().await.unwrap();
    }
}

pub(super) async fn with_cancels_its_closure_when_a_member_is_lost(kind: Kind) {
    let store = Backend::start(kind).await;
    let client = store.client().await;
    for locks in variants(&client) {
        let locks = locks.ttl(TTL);
        let remove = async {
            eventually("all members are held", async || {
                held_count(&client).await == 3
            })
            .await;
            store.remove(NAMES[2]).await;
        };
        let work = locks.with(async |_lease| std::future::pending::<()>().await);
        let (ended, ()) = tokio::join!(timeout(limit(kind, TTL / 3), work), remove);
        assert_lost_at_renewal(ended.unwrap());
        eventually("the other members are released", async || {
            held_count(&client).await == 0
        })
        .await;
        assert_eq!(locks.with(async |_lease| 7).await.unwrap(), 7);
    }
}
