//! Status queries, and keys that are not locks.

use std::time::Duration;

use leasehold::{Client, Error, OptionalExtension};
use leasehold_test::{Backend, Kind, PAST_TTL, TTL, assert_lost_at_renewal, limit};

/// Redisson: `RedissonLockTest` (`testRemainTimeToLive`), `RedissonFairLockTest`
/// (`testIsHeldByCurrentThread`, `testIsHeldByCurrentThreadOtherThread`, `testIsLocked`,
/// `testIsLockedOtherThread`).
pub(super) async fn status_reports_the_hold_count_and_remaining_ttl(kind: Kind) {
    let store = Backend::start(kind).await;
    let (one, two) = store.clients().await;
    let guard = one.mutex("m").lock().await.unwrap();
    let mutex = two.mutex("m");
    let status = mutex.status().await.unwrap().unwrap();
    assert_eq!(status.name, "m");
    assert_eq!(&status.holders[0].hold, guard.hold_id());
    assert_eq!(status.holders[0].count, 1);
    let left = status.remaining.unwrap();
    let default_ttl = Duration::from_secs(30);
    assert!(left > default_ttl - Duration::from_secs(10) && left <= default_ttl);
    assert!(mutex.is_locked().await.unwrap());
    assert!(mutex.remaining().await.unwrap().unwrap() <= left);
    assert_eq!(mutex.hold_count(guard.hold_id()).await.unwrap(), 1);
    guard.release().await.unwrap();
}

/// Redisson: `RedissonLockTest` (`testRemainTimeToLive`, `testIsLocked`,
/// `testIsLockedOtherThread`), `RedissonFairLockTest` (`testIsHeldByCurrentThread`,
/// `testIsHeldByCurrentThreadOtherThread`, `testIsLocked`, `testIsLockedOtherThread`).
pub(super) async fn a_free_lock_has_no_status(kind: Kind) {
    let store = Backend::start(kind).await;
    let client = store.client().await;
    let mutex = client.mutex("m");
    let guard = mutex.lock().await.unwrap();
    let hold = guard.hold_id().clone();
    guard.release().await.unwrap();
    assert_eq!(mutex.status().await.unwrap(), None);
    assert!(!mutex.is_locked().await.unwrap());
    assert_eq!(mutex.remaining().await.unwrap(), None);
    assert_eq!(mutex.hold_count(&hold).await.unwrap(), 0);
    let other = client.mutex("n").lock().await.unwrap();
    assert_eq!(client.mutex("n").hold_count(&hold).await.unwrap(), 0);
    other.release().await.unwrap();
}

pub(super) async fn list_returns_the_names_that_match_the_pattern(kind: Kind) {
    let store = Backend::start(kind).await;
    let (one, two) = store.clients().await;
    let mut guards = vec![];
    for name in ["b:1", "a:1", "a:2", "a:10", "c:{x}"] {
        guards.push(one.mutex(name).lock().await.unwrap());
    }
    for (pattern, names) in [
        ("*", &["a:1", "a:10", "a:2", "b:1", "c:{x}"][..]),
        ("a:*", &["a:1", "a:10", "a:2"]),
        ("a:?", &["a:1", "a:2"]),
        ("?:1", &["a:1", "b:1"]),
        ("c:{x}", &["c:{x}"]),
        ("b:1", &["b:1"]),
        ("none", &[]),
    ] {
        let found = two.list(pattern).await.unwrap();
        let found: Vec<_> = found.iter().map(|status| status.name.as_str()).collect();
        assert_eq!(found, names, "{pattern}");
    }
    for guard in guards {
        guard.release().await.unwrap();
    }
    assert_eq!(two.list("*").await.unwrap(), []);
}

pub(super) async fn a_key_of_another_type_is_rejected_and_left_unchanged(kind: Kind) {
    let store = Backend::start(kind).await;
    let client = store.client().await;
    store.set_string("m", "foreign value").await;
    let mutex = client.mutex("m");
    let protocol = |error: Option<Error>| assert!(matches!(error, Some(Error::Protocol(_))));
    protocol(mutex.lock().await.err());
    protocol(mutex.try_lock().await.optional().err());
    protocol(
        mutex
            .try_lock_for(Duration::from_secs(5))
            .await
            .optional()
            .err(),
    );
    protocol(mutex.force_unlock().await.err());
    protocol(mutex.status().await.err());
    protocol(mutex.is_locked().await.err());
    assert_unchanged(&store, &client).await;
}

async fn assert_unchanged(store: &Backend, client: &Client) {
    match store {
        Backend::Redis(server) => {
            let text: String = server.query(&["GET", "m"]).await;
            assert_eq!(text, "foreign value");
        }
        _ => assert!(leasehold::testing::delete(client, "m").unwrap()),
    }
    let seen = leasehold::testing::stats(client);
    assert_eq!((seen.listening, seen.lines, seen.owed), (0, 0, 0));
}

pub(super) async fn list_skips_non_lock_keys(kind: Kind) {
    let store = Backend::start(kind).await;
    let client = store.client().await;
    store.set_string("a", "text").await;
    let guard = client.mutex("b").lock().await.unwrap();
    let found = client.list("*").await.unwrap();
    assert_eq!(found.len(), 1);
    assert_eq!(found[0].name, "b");
    guard.release().await.unwrap();
}

/// Report: <https://github.com/redisson/redisson/issues/6483>
pub(super) async fn a_key_overwritten_with_another_type_is_a_loss(kind: Kind) {
    let store = Backend::start(kind).await;
    let client = store.client().await;
    let overwritten = client.mutex("odd").ttl(TTL).lock().await.unwrap();
    let intact = client.mutex("sound").ttl(TTL).lock().await.unwrap();
    store.set_string("odd", "text").await;
    let lost = tokio::time::timeout(limit(kind, TTL / 3), overwritten.lost()).await;
    lost.expect("the next renewal detects the loss");
    tokio::time::sleep(PAST_TTL).await;
    intact.release().await.unwrap();
    assert_lost_at_renewal(overwritten.release().await);
}
