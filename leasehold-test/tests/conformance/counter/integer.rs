//! The integer counter.

use std::ops::Bound;

use leasehold::Error;
use leasehold_test::{Backend, Kind, TaskSet};

/// Redisson: `RedissonAtomicLongTest`.
pub(super) async fn a_missing_integer_is_zero(kind: Kind) {
    let store = Backend::start(kind).await;
    let counter = store.client().await.counter("n");
    assert_eq!(counter.load().await.unwrap(), 0);
    assert_eq!(counter.take().await.unwrap(), 0);
    assert!(!counter.delete_if(..).await.unwrap());
    assert_eq!(counter.compare_exchange(1, 5).await.unwrap(), Err(0));
    assert_eq!(counter.compare_exchange(0, 5).await.unwrap(), Ok(0));
    assert_eq!(counter.take().await.unwrap(), 5);
    assert_eq!(counter.swap(6).await.unwrap(), 0);
    assert_eq!(counter.swap(7).await.unwrap(), 6);
}

/// Redisson: `RedissonAtomicLongTest`.
pub(super) async fn fetch_add_and_fetch_sub_return_the_previous_value(kind: Kind) {
    let store = Backend::start(kind).await;
    let counter = store.client().await.counter("n");
    assert_eq!(counter.fetch_add(12).await.unwrap(), 0);
    assert_eq!(counter.fetch_sub(20).await.unwrap(), 12);
    assert_eq!(counter.fetch_add(0).await.unwrap(), -8);
    counter.store(3).await.unwrap();
    assert_eq!(counter.load().await.unwrap(), 3);
}

/// Redisson: `RedissonAtomicLongTest`.
pub(super) async fn compare_exchange_requires_the_expected_value(kind: Kind) {
    let store = Backend::start(kind).await;
    let counter = store.client().await.counter("n");
    counter.store(-1).await.unwrap();
    assert_eq!(counter.compare_exchange(1, 2).await.unwrap(), Err(-1));
    assert_eq!(counter.compare_exchange(-1, 2).await.unwrap(), Ok(-1));
    assert_eq!(counter.load().await.unwrap(), 2);
}

/// Redisson: `RedissonAtomicLongTest`.
pub(super) async fn store_if_requires_a_value_in_range(kind: Kind) {
    let store = Backend::start(kind).await;
    let counter = store.client().await.counter("n");
    // A missing key counts as 0.
    assert!(!counter.store_if(..0, 9).await.unwrap());
    assert!(counter.store_if(..1, 9).await.unwrap());
    assert!(!counter.store_if(..9, 1).await.unwrap());
    let above = |number| (Bound::Excluded(number), Bound::Unbounded);
    assert!(!counter.store_if(above(9), 1).await.unwrap());
    assert!(counter.store_if(above(8), 1).await.unwrap());
    assert!(!counter.store_if(above(i64::MAX), 5).await.unwrap());
    assert_eq!(counter.load().await.unwrap(), 1);
}

/// Redisson: `RedissonAtomicLongTest`.
pub(super) async fn delete_if_requires_a_value_in_range(kind: Kind) {
    let store = Backend::start(kind).await;
    let counter = store.client().await.counter("n");
    counter.store(10).await.unwrap();
    assert!(!counter.delete_if(..10).await.unwrap());
    assert!(!counter.delete_if(11..).await.unwrap());
    assert!(counter.delete_if(10..=10).await.unwrap());
    assert_eq!(counter.load().await.unwrap(), 0);
}

pub(super) async fn fetch_max_and_fetch_min_keep_the_extreme_value(kind: Kind) {
    let store = Backend::start(kind).await;
    let counter = store.client().await.counter("n");
    assert_eq!(counter.fetch_max(-3).await.unwrap(), 0);
    assert_eq!(counter.fetch_max(8).await.unwrap(), 0);
    assert_eq!(counter.fetch_min(9).await.unwrap(), 8);
    assert_eq!(counter.fetch_min(-9).await.unwrap(), 8);
    assert_eq!(counter.fetch_max(i64::MIN).await.unwrap(), -9);
    assert_eq!(counter.load().await.unwrap(), -9);
}

/// Redisson: `RedissonAtomicLongTest`.
pub(super) async fn an_overflow_is_an_error_and_changes_nothing(kind: Kind) {
    let store = Backend::start(kind).await;
    let counter = store.client().await.counter("n");
    for (number, more) in [(i64::MAX, 1), (i64::MIN, -1), (i64::MAX - 5, 6)] {
        counter.store(number).await.unwrap();
        let error = counter.fetch_add(more).await.unwrap_err();
        let known = matches!(error, Error::Protocol(_)) && !error.outcome_is_unknown();
        assert!(known, "{error:?}");
        assert_eq!(counter.load().await.unwrap(), number);
    }
    let error = counter.fetch_sub(i64::MIN).await.unwrap_err();
    assert!(matches!(error, Error::Config(_)), "{error:?}");
}

/// Redisson: `RedissonAtomicLongTest`.
pub(super) async fn large_integers_compare_exactly(kind: Kind) {
    let store = Backend::start(kind).await;
    let counter = store.client().await.counter("n");
    // Lua numbers are doubles, in which each of these values equals a neighbor.
    for number in [
        i64::MAX,
        i64::MAX - 1,
        i64::MIN + 1,
        (1 << 53) + 1,
        999_999_999_999_999_999,
    ] {
        counter.store(number).await.unwrap();
        for near in [number - 1, number.saturating_add(1)] {
            if near != number {
                let same = counter.compare_exchange(near, 0).await.unwrap();
                assert_eq!(same, Err(number), "{number} compared equal to {near}");
            }
        }
        assert!(!counter.store_if(..number, 0).await.unwrap());
        assert_eq!(counter.fetch_max(number - 1).await.unwrap(), number);
        assert_eq!(counter.fetch_add(-1).await.unwrap(), number);
        assert_eq!(counter.fetch_max(number).await.unwrap(), number - 1);
        assert_eq!(
            counter.compare_exchange(number, 1).await.unwrap(),
            Ok(number)
        );
    }
}

pub(super) async fn concurrent_integer_updates_are_not_lost(kind: Kind) {
    let store = Backend::start(kind).await;
    let mut tasks = TaskSet::default();
    for _ in 0..4 {
        let client = store.client().await;
        tasks.spawn(async move {
            let (added, exchanged) = (client.counter("a"), client.counter("b"));
            for _ in 0..25 {
                added.fetch_add(1).await.unwrap();
                let mut now = exchanged.load().await.unwrap();
                while let Err(other) = exchanged.compare_exchange(now, now + 1).await.unwrap() {
                    now = other;
                }
            }
        });
    }
    tasks.join_all().await;
    let client = store.client().await;
    assert_eq!(client.counter("a").load().await.unwrap(), 100);
    assert_eq!(client.counter("b").load().await.unwrap(), 100);
}

pub(super) async fn a_non_integer_value_is_rejected_and_left_unchanged(kind: Kind) {
    let store = Backend::start(kind).await;
    let counter = store.client().await.counter("n");
    for text in ["abc", "1.5", " 7", "", "0x10", "007", "9223372036854775808"] {
        store.set_string("n", text).await;
        let calls = [
            counter.load().await,
            counter.fetch_add(1).await,
            counter.swap(1).await,
            counter.take().await,
            counter.fetch_max(1).await,
            counter.load().await,
        ];
        for (call, result) in calls.into_iter().enumerate() {
            let protocol = matches!(result, Err(Error::Protocol(_)));
            assert!(protocol, "{text:?}, call {call}: {result:?}");
        }
    }
}
