//! The registry of who listens.

use leasehold_shuttle::shuttle::{future::block_on, thread};
use leasehold_shuttle::{Client, Listener, Memory, interleave};
use leasehold_test::Random;

/// The store has to hear of both in the order in which they were.
#[test]
fn a_listener_that_comes_while_the_last_one_goes_hears_all() {
    let seed = Random::seeded("a_listener_that_comes").number();
    interleave(seed, 1_000, || block_on(come_and_go()));
}

async fn come_and_go() {
    let memory = Memory::new();
    let client = || Client::builder().memory(&memory);
    let (one, two) = (client(), client());
    let held = one.mutex("x").lock().await.unwrap();
    let last = Listener::start(&two, "x").unwrap();
    let goes = thread::spawn(move || drop(last));
    let mut comes = Listener::start(&two, "x").unwrap();
    comes.live().await;
    goes.join().unwrap();
    held.release().await.unwrap();
    comes.woken().await;
}
