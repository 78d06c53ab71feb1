//! Valid and invalid combinations of members and settings.

use std::time::Duration;

use leasehold::testing::stats;
use leasehold::{Error, MultiLock, OptionalExtension, Result, Wire};
use leasehold_test::{Backend, Kind};

use super::{NAMES, held_count, sequential};

pub(super) async fn a_duplicate_member_is_acquired_once(kind: Kind) {
    let store = Backend::start(kind).await;
    let client = store.client().await;
    let twice = ["{t}:a", "{t}:b", "{t}:a", "{t}:a"];
    for locks in [client.multi_lock(twice), sequential(&client, &twice)] {
        let guard = locks.lock().await.unwrap();
        assert_eq!(guard.holds().len(), 2);
        guard.release().await.unwrap();
        assert_eq!(held_count(&client).await, 0);
    }
}

fn is_config<T>(result: &Result<T>) -> bool {
    matches!(result, Err(Error::Config(_)))
}

pub(super) async fn invalid_members_are_rejected_before_any_request(kind: Kind) {
    let store = Backend::start(kind).await;
    let (client, other) = store.clients().await;
    let mutex = || client.mutex("m");
    let before = store.lock_commands().await;
    let bad = [
        client.multi_lock([""; 0]),
        client.multi_lock(["a", ""]),
        client.multi_lock(["a", "b"]).ttl(Duration::ZERO),
        MultiLock::of([mutex(), mutex().fenced()]),
        MultiLock::of([mutex(), mutex().owner(&client.owner())]),
        MultiLock::of([mutex(), mutex().wire(Wire::Plain)]),
        MultiLock::of([mutex().owner(&other.owner())]),
    ];
    for locks in bad {
        assert!(is_config(&locks.try_lock().await.optional()), "{locks:?}");
        assert!(is_config(&locks.lock().await), "{locks:?}");
    }
    assert_eq!(store.lock_commands().await, before);
    // Two clients are two owners, but only a request reveals that they share a store.
    let locks = MultiLock::of([client.mutex("m"), other.mutex("m")]);
    assert!(is_config(&locks.lock().await));
    assert!(is_config(&locks.try_lock().await.optional()));
    assert!(!client.mutex("m").is_locked().await.unwrap());
    assert_eq!(stats(&client).left() + stats(&other).left(), 0);
}

/// Redisson: `RedissonFasterMultiLockTest` (`testReentrantLock`, `testReentrancy`).
pub(super) async fn an_owner_reenters_a_member_that_it_holds(kind: Kind) {
    let store = Backend::start(kind).await;
    let client = store.client().await;
    let owner = client.owner();
    let all = NAMES.map(|name| client.mutex(name).owner(&owner));
    let outer = all[1].lock().await.unwrap();
    let locks = MultiLock::of(all.clone());
    let guard = locks.lock().await.unwrap();
    assert_eq!(all[1].hold_count(&owner).await.unwrap(), 2);
    let inner = locks.try_lock().await.unwrap();
    assert_eq!(all[0].hold_count(&owner).await.unwrap(), 2);
    inner.release().await.unwrap();
    guard.release().await.unwrap();
    assert_eq!(held_count(&client).await, 1);
    assert!(outer.is_held());
    outer.release().await.unwrap();
    assert_eq!(held_count(&client).await, 0);
}

pub(super) async fn each_fenced_member_has_its_own_token(kind: Kind) {
    let store = Backend::start(kind).await;
    let client = store.client().await;
    let locks = sequential(&client, &NAMES);
    let first = locks.lock().await.unwrap();
    let tokens = first.holds().to_vec();
    first.release().await.unwrap();
    let second = locks.lock().await.unwrap();
    for (before, now) in tokens.iter().zip(second.holds()) {
        assert!(before.token.is_some() && before.token < now.token);
    }
    second.release().await.unwrap();
    let plain = client.multi_lock(NAMES).lock().await.unwrap();
    assert!(plain.holds().iter().all(|hold| hold.token.is_none()));
    plain.release().await.unwrap();
}
