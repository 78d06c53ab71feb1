//! What the fair mutex guarantees in addition to the common mutex behavior.

mod dequeue;
mod order;

use std::time::Duration;

use leasehold::fair::Fair;
use leasehold::{Client, Mutex, MutexGuard, testing};
use leasehold_test::{Backend, eventually, spawn, waiters_parked};
use tokio::task::JoinHandle;

/// Spawns a waiter and returns once it is queued and subscribed.
async fn waiter(client: &Client, mutex: &Mutex<Fair>) -> JoinHandle<MutexGuard> {
    let (before, mutex) = (testing::stats(client).listening, mutex.clone());
    let waiting = spawn(async move { mutex.lock().await.unwrap() });
    eventually("the waiter subscribes", async || {
        testing::stats(client).listening > before
    })
    .await;
    waiters_parked(client).await;
    waiting
}

/// Gives a waiter time to make progress that the test asserts it does not make.
async fn settle() {
    tokio::time::sleep(Duration::from_millis(100)).await;
}

/// Waits until no lock keys or client state remain. The local store cannot list its keys.
async fn assert_no_leaks(store: &Backend, client: &Client) {
    eventually("no state remains", async || {
        let mut keys = match store {
            Backend::Memory(_) => testing::keys(client).unwrap(),
            Backend::Local(_) => vec![],
            Backend::Redis(server) => server.keys().await,
        };
        keys.retain(|key| !key.starts_with("leasehold:client:"));
        keys.is_empty() && testing::stats(client).left() == 0
    })
    .await;
}

on_all_stores! {
    order::waiters_of_several_clients_acquire_in_fifo_order,
    order::a_release_wakes_only_the_next_waiter,
    order::an_owner_reenters_while_others_wait,
    order::force_unlock_passes_the_lock_to_the_first_waiter,
    order::a_fenced_lock_is_fair_and_its_tokens_increase,
    order::lease_expiry_passes_the_lock_to_the_first_waiter,
    dequeue::a_timed_out_waiter_is_dequeued,
    dequeue::a_dropped_waiter_is_dequeued_and_the_next_acquires,
    dequeue::an_unpolled_waiter_loses_its_queue_position,
    dequeue::a_live_waiter_keeps_its_queue_position_past_the_waiter_ttl,
    dequeue::close_dequeues_the_clients_waiters,
    dequeue::an_invalid_waiter_ttl_is_rejected,
}
