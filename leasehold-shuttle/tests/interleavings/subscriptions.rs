//! The table of subscriptions.

use leasehold_shuttle::shuttle::{future::block_on, thread};
use leasehold_shuttle::{Subscriber, interleave};
use leasehold_test::Random;

use super::two_clients;

/// The store must get the subscribe and the unsubscribe in the order in which they happened.
#[test]
fn a_subscribe_that_races_with_the_last_unsubscribe_gets_notifications() {
    let seed = Random::seeded("a_subscribe_that_races").number();
    interleave(seed, 1_000, || block_on(race()));
}

async fn race() {
    let (holder, waiter) = two_clients();
    let guard = holder.mutex("x").lock().await.unwrap();
    let old = Subscriber::new(&waiter, "x").unwrap();
    let unsubscribe = thread::spawn(move || drop(old));
    let mut new = Subscriber::new(&waiter, "x").unwrap();
    new.active().await;
    unsubscribe.join().unwrap();
    guard.release().await.unwrap();
    new.notified().await;
}
