//! The floating-point counter.
#![expect(clippy::float_cmp, reason = "values must round-trip exactly")]

use std::ops::Bound;

use leasehold::Error;
use leasehold_test::{Backend, Kind, TaskSet};

/// Redisson: `RedissonAtomicDoubleTest`.
pub(super) async fn a_missing_float_is_zero(kind: Kind) {
    let store = Backend::start(kind).await;
    let counter = store.client().await.float_counter("f");
    assert_eq!(counter.load().await.unwrap(), 0.0);
    assert_eq!(counter.compare_exchange(0.0, 1.5).await.unwrap(), Ok(0.0));
    assert_eq!(counter.fetch_max(1.0).await.unwrap(), 1.5);
    assert_eq!(counter.fetch_min(-2.0).await.unwrap(), 1.5);
    assert_eq!(counter.take().await.unwrap(), -2.0);
    assert_eq!(counter.take().await.unwrap(), 0.0);
    assert!(!counter.delete_if(..).await.unwrap());
}

/// Redisson: `RedissonAtomicDoubleTest`.
pub(super) async fn float_addition_matches_f64_arithmetic(kind: Kind) {
    let store = Backend::start(kind).await;
    let counter = store.client().await.float_counter("f");
    let mut sum = 0.0;
    for number in [0.1, 0.2, 3000.1, -1e10, 1e-9, 1e300, -1e300, 7.0, 1e-320] {
        assert_eq!(counter.fetch_add(number).await.unwrap(), sum);
        sum += number;
        assert_eq!(counter.load().await.unwrap(), sum);
    }
    assert_eq!(counter.fetch_sub(sum).await.unwrap(), sum);
    assert_eq!(counter.load().await.unwrap(), 0.0);
}

/// Redisson: `RedissonAtomicDoubleTest`.
pub(super) async fn conditional_float_updates_compare_exactly(kind: Kind) {
    let store = Backend::start(kind).await;
    let counter = store.client().await.float_counter("f");
    counter.store(0.1 + 0.2).await.unwrap();
    let near = counter.compare_exchange(0.3, 1.0).await.unwrap();
    assert_eq!(near, Err(0.1 + 0.2));
    assert!(!counter.store_if(..0.3, 1.0).await.unwrap());
    assert!(counter.store_if(0.3..0.4, 1.0).await.unwrap());
    assert_eq!(counter.compare_exchange(1.0, 2.0).await.unwrap(), Ok(1.0));
    assert!(!counter.delete_if(..2.0).await.unwrap());
    assert!(counter.delete_if(..=2.0).await.unwrap());
    // `f64::MAX` and `f64::MIN` must not compare equal to the infinities.
    for (last, beyond) in [(f64::MAX, f64::INFINITY), (f64::MIN, f64::NEG_INFINITY)] {
        counter.store(last).await.unwrap();
        let exchanged = counter.compare_exchange(beyond, 1.0).await.unwrap();
        assert_eq!(exchanged, Err(last));
        assert!(counter.delete_if(last..=last).await.unwrap());
    }
}

pub(super) async fn exclusive_bounds_at_zero_exclude_zero(kind: Kind) {
    let store = Backend::start(kind).await;
    let counter = store.client().await.float_counter("f");
    let above = |number| (Bound::Excluded(number), Bound::Unbounded);
    assert!(!counter.store_if(..0.0, 1.0).await.unwrap());
    assert!(!counter.store_if(above(0.0), 1.0).await.unwrap());
    assert_eq!(counter.load().await.unwrap(), 0.0);
    counter.store(0.0).await.unwrap();
    assert!(!counter.delete_if(..0.0).await.unwrap());
    assert!(!counter.delete_if(above(0.0)).await.unwrap());
    assert!(
        counter.delete_if(0.0..=0.0).await.unwrap(),
        "the key exists"
    );
}

pub(super) async fn non_finite_arguments_are_rejected(kind: Kind) {
    let store = Backend::start(kind).await;
    let counter = store.client().await.float_counter("f");
    for bad in [f64::NAN, f64::INFINITY, f64::NEG_INFINITY] {
        for result in [counter.fetch_add(bad).await, counter.swap(bad).await] {
            let config = matches!(result, Err(Error::Config(_)));
            assert!(config, "{bad}: {result:?}");
        }
    }
    assert!(!counter.delete_if(..).await.unwrap());
}

pub(super) async fn an_infinite_sum_is_an_error_and_changes_nothing(kind: Kind) {
    let store = Backend::start(kind).await;
    let counter = store.client().await.float_counter("f");
    counter.store(f64::MAX).await.unwrap();
    let error = counter.fetch_add(f64::MAX).await.unwrap_err();
    assert!(matches!(error, Error::Protocol(_)), "{error:?}");
    assert_eq!(counter.load().await.unwrap(), f64::MAX);
}

pub(super) async fn concurrent_float_updates_are_not_lost(kind: Kind) {
    let store = Backend::start(kind).await;
    let mut tasks = TaskSet::default();
    for _ in 0..4 {
        let counter = store.client().await.float_counter("f");
        tasks.spawn(async move {
            for _ in 0..25 {
                counter.fetch_add(0.25).await.unwrap();
            }
        });
    }
    tasks.join_all().await;
    let counter = store.client().await.float_counter("f");
    assert_eq!(counter.load().await.unwrap(), 25.0);
}

pub(super) async fn a_non_float_value_is_rejected_and_left_unchanged(kind: Kind) {
    let store = Backend::start(kind).await;
    let counter = store.client().await.float_counter("f");
    for text in ["abc", "inf", "nan", " 7", "", "0x10", "1e"] {
        store.set_string("f", text).await;
        let calls = [
            counter.load().await,
            counter.fetch_add(1.0).await,
            counter.swap(1.0).await,
            counter.take().await,
            counter.load().await,
        ];
        for (call, result) in calls.into_iter().enumerate() {
            let protocol = matches!(result, Err(Error::Protocol(_)));
            assert!(protocol, "{text:?}, call {call}: {result:?}");
        }
    }
}

pub(super) async fn scientific_notation_from_other_clients_is_parsed(kind: Kind) {
    let store = Backend::start(kind).await;
    let counter = store.client().await.float_counter("f");
    store.set_string("f", "1.0E10").await;
    assert_eq!(counter.load().await.unwrap(), 1e10);
    assert_eq!(counter.fetch_add(0.5).await.unwrap(), 1e10);
    assert_eq!(counter.load().await.unwrap(), 1e10 + 0.5);
}
