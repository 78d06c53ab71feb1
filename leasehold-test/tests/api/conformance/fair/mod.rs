//! What a fair lock promises beside what every mutex does.

mod leaving;
mod order;

use std::time::Duration;

use leasehold::fair::Fair;
use leasehold::{Client, Mutex, MutexGuard, testing};
use leasehold_test::{Backend, eventually, waiters_parked};
use tokio::task::JoinHandle;

/// A waiter, once it stands in the queue and listens.
async fn waiter(client: &Client, mutex: &Mutex<Fair>) -> JoinHandle<MutexGuard> {
    let (before, mutex) = (testing::stats(client).listening, mutex.clone());
    let waiting = tokio::spawn(async move { mutex.lock().await.unwrap() });
    eventually("it listens", async || {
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

/// No key of any lock is there. The local store shows its keys to nobody.
async fn nothing_is_left(store: &Backend, client: &Client) {
    eventually("nothing is left", async || {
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

macro_rules! everywhere {
    ($($tests:tt)*) => {
        on!(memory Memory; $($tests)*);
        on!(local Local; $($tests)*);
        on!(redis Redis; $($tests)*);
    };
}

everywhere! {
    order::waiters_of_several_clients_go_in_the_order_of_their_coming,
    order::a_release_wakes_only_the_next,
    order::an_owner_enters_again_while_others_wait,
    order::a_broken_lock_goes_to_the_first_who_waits,
    order::a_fenced_lock_is_as_fair_and_its_tokens_rise,
    order::a_lease_that_ends_gives_the_lock_to_the_first,
    leaving::who_gives_up_leaves_nothing,
    leaving::a_dropped_waiter_leaves_nothing_and_hands_on_its_turn,
    leaving::a_waiter_that_nobody_polls_loses_its_place,
    leaving::a_living_waiter_keeps_its_place_however_long_it_waits,
    leaving::a_close_gives_up_the_places_of_its_client,
    leaving::a_place_that_cannot_be_kept_is_refused,
}
