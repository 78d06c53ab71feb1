//! A fair lock keeps working when its queue is damaged, or longer than one script scans.

use leasehold::{Client, testing};

use super::cases::{
    FUTURE, HEARTBEATS, LOCK, OTHER, OWN, QUEUE, SCORES, fair_acquire, fair_heartbeat, fair_release,
};
use super::harness::{Harness, memory_with, send_call};
use super::setup;

/// Returns a Redis client and a memory client, both with this state.
async fn stores(harness: &mut Harness, state: &str) -> [Client; 2] {
    let setup = setup(state);
    harness.load(&setup).await;
    [harness.client.clone(), memory_with(&setup).unwrap()]
}

#[tokio::test]
async fn a_long_queue_of_dead_waiters_is_pruned_in_steps_and_is_not_busy() {
    let mut harness = Harness::start().await;
    let state = format!("RPUSH {QUEUE}{}", " dead".repeat(15_000));
    let [redis, memory] = stores(&mut harness, &state).await;
    let error = testing::call(&redis, &fair_acquire()).await.unwrap_err();
    assert!(error.is_retryable(), "{error}");
    for client in [redis, memory] {
        let guard = client.fair_mutex(LOCK).try_lock().await.unwrap();
        guard.release().await.unwrap();
    }
    assert!(harness.snapshot().await.is_empty());
}

#[tokio::test]
async fn a_waiter_beyond_the_scan_limit_stays_queued_and_can_dequeue() {
    let mut harness = Harness::start().await;
    let waiters = " java".repeat(5_001);
    let state = format!("RPUSH {QUEUE}{waiters}; ZADD {SCORES} {FUTURE} java");
    for client in stores(&mut harness, &state).await {
        for (call, reply) in [
            (fair_heartbeat(), "[false]"),
            (fair_acquire(), "Busy"),
            (fair_heartbeat(), "[true]"),
            (fair_release(), "Gone"),
            (fair_heartbeat(), "[false]"),
        ] {
            assert_eq!(send_call(&client, &call).await.unwrap(), reply, "{call:?}");
        }
    }
}

#[tokio::test]
async fn a_heartbeat_tolerates_thousands_of_duplicate_entries() {
    let mut harness = Harness::start().await;
    let waiters = format!(" {OWN}").repeat(4_500);
    let state = format!("RPUSH {QUEUE}{waiters}; ZADD {HEARTBEATS} {FUTURE} {OWN}");
    for client in stores(&mut harness, &state).await {
        assert_eq!(
            send_call(&client, &fair_heartbeat()).await.unwrap(),
            "[true]"
        );
    }
}

#[tokio::test]
async fn an_infinite_deadline_does_not_block_the_queue() {
    let mut harness = Harness::start().await;
    for key in [SCORES, HEARTBEATS] {
        harness
            .load(&setup(&format!(
                "RPUSH {QUEUE} {OTHER}; ZADD {key} inf {OTHER}"
            )))
            .await;
        assert_eq!(
            send_call(&harness.client, &fair_acquire()).await.unwrap(),
            "Held"
        );
    }
}
