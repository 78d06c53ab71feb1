//! `Client::force_unlock`, which detects the kind of lock.

use leasehold::{Error, LockKind, Wire};
use leasehold_test::{Backend, Kind, spawn};

use super::status::{A, A_WRITES, B, C, PERMIT_1, PERMIT_2, write_non_lock_keys};

/// 2100-01-01 as Unix time in milliseconds.
const FAR_FUTURE: &str = "4102444800000";

pub(super) async fn force_unlock_removes_a_mutex_of_either_format(kind: Kind) {
    let store = Backend::start(kind).await;
    let (one, two) = store.clients().await;
    for wire in [Wire::Redisson, Wire::Plain] {
        let mutex = one.mutex("m").wire(wire);
        let guard = mutex.lock().await.unwrap();
        let waiter = two.mutex("m").wire(wire);
        let waiter = spawn(async move { waiter.lock().await.unwrap() });
        leasehold_test::eventually("the waiter is waiting", async || {
            leasehold::testing::stats(&two).listening == 1
        })
        .await;
        assert!(two.force_unlock("m").await.unwrap());
        let next = waiter.await.unwrap();
        assert!(matches!(guard.release().await, Err(Error::Lost(_))));
        next.release().await.unwrap();
        assert!(!two.force_unlock("m").await.unwrap());
    }
    assert_eq!(leasehold::testing::stats(&two).woken_by_timer, 0);
}

pub(super) async fn an_invalid_name_is_rejected(kind: Kind) {
    let store = Backend::start(kind).await;
    let client = store.client().await;
    for name in ["", "a}b", "{}x"] {
        let (seen, unlocked) = (client.status(name).await, client.force_unlock(name).await);
        assert!(matches!(seen, Err(Error::Config(_))), "{name}: {seen:?}");
        assert!(
            matches!(unlocked, Err(Error::Config(_))),
            "{name}: {unlocked:?}"
        );
    }
}

pub(super) async fn force_unlock_removes_every_kind_of_lock(kind: Kind) {
    let store = Backend::start(kind).await;
    let client = store.client().await;
    for state in [
        &["HSET", "x", C, "3"][..],
        &["HSET", "x", "mode", "read", A, "2", C, "1"],
        &["HSET", "x", "mode", "write", A_WRITES, "1", A, "4"],
        // A client that crashed midway left this key, which would block every waiter forever.
        &["HSET", "x", "mode", "write"],
    ] {
        store.write(state).await;
        assert!(client.force_unlock("x").await.unwrap(), "{state:?}");
        assert_eq!(client.status("x").await.unwrap(), None, "{state:?}");
    }
    store.write(&["HSET", "x", A, "1"]).await;
    store.write(&["RPUSH", "redisson_lock_queue:{x}", B]).await;
    let timeout_entry = ["ZADD", "redisson_lock_timeout:{x}", FAR_FUTURE, B];
    store.write(&timeout_entry).await;
    assert!(client.force_unlock("x").await.unwrap());
    // Waiters keep their queue positions.
    let status = client.status("x").await.unwrap().unwrap();
    assert_eq!(
        (status.kind, status.holding, status.waiting),
        (LockKind::Fair, 0, 1)
    );
    assert!(!client.force_unlock("x").await.unwrap());
    // A queue entry that is missing from the timeout set is removed.
    store.write(&["RPUSH", "redisson_lock_queue:{y}", B]).await;
    assert!(!client.force_unlock("y").await.unwrap());
    assert_eq!(client.status("y").await.unwrap(), None);
}

pub(super) async fn force_unlock_leaves_non_lock_keys_unchanged(kind: Kind) {
    let store = Backend::start(kind).await;
    let client = store.client().await;
    let mut names = write_non_lock_keys(&store).await;
    store.set_string("number", "7").await;
    names.push("number");
    for name in names {
        // The second call would succeed if the first had deleted the key.
        for _ in 0..2 {
            let refused = client.force_unlock(name).await;
            assert!(
                matches!(refused, Err(Error::Protocol(_))),
                "{name}: {refused:?}"
            );
        }
    }
}

pub(super) async fn force_unlock_reclaims_the_permits_of_a_semaphore(kind: Kind) {
    let store = Backend::start(kind).await;
    let client = store.client().await;
    store.set_string("x", "3").await;
    let permits = [
        "ZADD",
        "{x}:timeout",
        "922337203685477",
        PERMIT_1,
        "0",
        PERMIT_2,
    ];
    store.write(&permits).await;
    assert!(client.force_unlock("x").await.unwrap());
    let status = client.status("x").await.unwrap().unwrap();
    assert_eq!(
        (status.kind, status.number.as_deref()),
        (LockKind::Number, Some("5"))
    );
    let refused = client.force_unlock("x").await;
    assert!(matches!(refused, Err(Error::Protocol(_))), "{refused:?}");
}

pub(super) async fn force_unlock_hold_spares_a_newer_holder(kind: Kind) {
    let store = Backend::start(kind).await;
    let (one, two) = store.clients().await;
    for wire in [Wire::Redisson, Wire::Plain] {
        let old = one.mutex("m").wire(wire).lock().await.unwrap();
        assert!(two.force_unlock_hold("m", old.hold_id()).await.unwrap());
        let new = two.mutex("m").wire(wire).lock().await.unwrap();
        assert!(!two.force_unlock_hold("m", old.hold_id()).await.unwrap());
        assert!(matches!(old.release().await, Err(Error::Lost(_))));
        new.release().await.unwrap();
    }
}
