//! Setting, decrementing and deleting a latch.

use futures_util::FutureExt;
use leasehold::Error;
use leasehold_test::{Backend, Kind};

/// Redisson: `RedissonCountDownLatchTest` (`testTrySetCount`).
pub(super) async fn a_latch_is_set_once(kind: Kind) {
    let store = Backend::start(kind).await;
    let (one, two) = store.clients().await;
    assert!(one.latch("l").try_set(1).await.unwrap());
    assert!(!two.latch("l").try_set(5).await.unwrap());
    assert_eq!(two.latch("l").count().await.unwrap(), 1);
}

/// Redisson: `RedissonCountDownLatchTest` (`testCountDown`).
pub(super) async fn a_latch_counts_down_to_zero_and_no_further(kind: Kind) {
    let store = Backend::start(kind).await;
    let latch = store.client().await.latch("l");
    latch.try_set(2).await.unwrap();
    for left in [1, 0, 0, 0] {
        latch.count_down().await.unwrap();
        assert_eq!(latch.count().await.unwrap(), left);
    }
    latch.wait().await.unwrap();
    // Extra decrements do not carry over to the next round.
    assert!(latch.try_set(1).await.unwrap());
    assert_eq!(latch.count().await.unwrap(), 1);
}

/// Redisson: `RedissonCountDownLatchTest` (`testDelete`, `testDeleteFailed`, `testCount`).
pub(super) async fn a_missing_latch_has_a_count_of_zero(kind: Kind) {
    let store = Backend::start(kind).await;
    let latch = store.client().await.latch("l");
    assert_eq!(latch.count().await.unwrap(), 0);
    latch.count_down().await.unwrap();
    assert_eq!(latch.count().await.unwrap(), 0);
    assert!(!latch.delete().await.unwrap());
}

/// Redisson: `RedissonCountDownLatchTest` (`testDelete`, `testDeleteFailed`).
pub(super) async fn delete_resets_a_latch_to_zero(kind: Kind) {
    let store = Backend::start(kind).await;
    let latch = store.client().await.latch("l");
    latch.try_set(3).await.unwrap();
    assert!(latch.delete().await.unwrap());
    assert!(!latch.delete().await.unwrap());
    assert_eq!(latch.count().await.unwrap(), 0);
}

pub(super) async fn bad_input_is_rejected_before_any_request(kind: Kind) {
    let store = Backend::start(kind).await;
    let client = store.client().await;
    let latch = client.latch("l");
    for count in [0, u64::MAX, 1 << 63] {
        let error = latch.try_set(count).await.unwrap_err();
        assert!(matches!(error, Error::Config(_)), "{count}: {error:?}");
    }
    let error = client.latch("a}b").count_down().await.unwrap_err();
    assert!(matches!(error, Error::Config(_)), "{error:?}");
    assert_eq!(latch.count().await.unwrap(), 0);
}

pub(super) async fn the_largest_count_is_exact(kind: Kind) {
    let store = Backend::start(kind).await;
    let latch = store.client().await.latch("l");
    let max = i64::MAX.unsigned_abs();
    latch.try_set(max).await.unwrap();
    latch.count_down().await.unwrap();
    assert_eq!(latch.count().await.unwrap(), max - 1);
}

pub(super) async fn a_dropped_count_down_still_decrements(kind: Kind) {
    let store = Backend::start(kind).await;
    let (one, two) = store.clients().await;
    let latch = one.latch("l");
    latch.try_set(11).await.unwrap();
    for _ in 0..10 {
        assert!(latch.count_down().now_or_never().is_none());
    }
    assert_eq!(one.close().await.unreleased, 0);
    assert_eq!(two.latch("l").count().await.unwrap(), 1);
}

pub(super) async fn a_non_integer_value_is_rejected_and_left_unchanged(kind: Kind) {
    let store = Backend::start(kind).await;
    let latch = store.client().await.latch("l");
    for text in ["abc", "1.5", " 7", "", "01", "9223372036854775808"] {
        store.set_string("l", text).await;
        let calls = [
            latch.wait().await,
            latch.count_down().await,
            latch.count().await.map(drop),
            latch.try_set(1).await.map(drop),
            latch.delete().await.map(drop),
            latch.count().await.map(drop),
        ];
        for (call, result) in calls.into_iter().enumerate() {
            let protocol = matches!(result, Err(Error::Protocol(_)));
            assert!(protocol, "{text:?}, call {call}: {result:?}");
        }
    }
}
