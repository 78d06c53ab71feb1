//! The engine on the memory store, in many orders of its steps: locks, tasks and time are those of
//! a scheduler. Whoever is not woken leaves the run without a next step, which fails it.

mod hub;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use leasehold_shuttle::shuttle::future::{JoinHandle, block_on, spawn, yield_now};
use leasehold_shuttle::shuttle::thread;
use leasehold_shuttle::testing::{self, stats};
use leasehold_shuttle::{Client, Error, Lease, LeaseState, Memory, interleave, pass};
use leasehold_test::Random;

const SECOND: Duration = Duration::from_secs(1);

/// Runs `scenario` under many random schedules.
fn try_orders(what: &str, scenario: impl AsyncFn() + Send + Sync + 'static) {
    let seed = Random::seeded(what).number();
    let schedules = crate::iterations(100, 1_000);
    interleave(seed, schedules, move || block_on(scenario()));
}

fn two_clients() -> (Client, Client) {
    let memory = Memory::new();
    let client = || Client::builder().memory(&memory);
    (client(), client())
}

/// Takes the lock and gives it back.
fn passer(client: &Client) -> JoinHandle<()> {
    let mutex = client.mutex("x");
    spawn(async move { mutex.lock().await.unwrap().release().await.unwrap() })
}

/// Lets time pass in steps so long that renewals are due, late, or too late.
fn clock(steps: u32, step: Duration) -> thread::JoinHandle<()> {
    thread::spawn(move || {
        for _ in 0..steps {
            pass(step);
            // So that about half a renewal may go by.
            (0..20).for_each(|_| thread::yield_now());
        }
    })
}

fn is_over(lease: &Lease) -> bool {
    matches!(lease.state(), LeaseState::Lost | LeaseState::Released)
}

/// No time passes here, so no timer makes up for a wake-up that was missed.
#[test]
fn every_waiter_is_woken_whoever_leaves() {
    try_orders("every_waiter_is_woken", async || {
        let (one, two) = two_clients();
        let held = one.mutex("x").lock().await.unwrap();
        let leaves = passer(&two);
        // So that the first in line leaves, with the turn.
        while stats(&two).listening == 0 {
            yield_now().await;
        }
        let stay = [passer(&two), passer(&two)];
        let release = spawn(held.release());
        leaves.abort();
        for passer in stay {
            passer.await.unwrap();
        }
        release.await.unwrap().unwrap();
        let _ = leaves.await;
        assert_eq!((stats(&two).lines, stats(&two).listening), (0, 0));
    });
}

/// Here, too, nobody is woken by a timer.
#[test]
fn who_wants_several_locks_is_woken_by_each() {
    try_orders("who_wants_several_locks", async || {
        let (one, two) = two_clients();
        let held = [one.mutex("x"), one.mutex("y"), one.mutex("z")];
        let mut releases = vec![];
        let mut takers = vec![];
        for mutex in &held {
            releases.push(mutex.lock().await.unwrap());
        }
        for (client, names) in [(&two, ["x", "y"]), (&two, ["z", "x"]), (&one, ["y", "z"])] {
            let locks = client.multi_lock(names);
            takers.push(spawn(async move {
                locks.lock().await.unwrap().release().await.unwrap();
            }));
        }
        let releases = releases.into_iter().map(|guard| spawn(guard.release()));
        for release in releases.collect::<Vec<_>>() {
            release.await.unwrap().unwrap();
        }
        for taker in takers {
            taker.await.unwrap();
        }
        assert_eq!(stats(&one).left() + stats(&two).left(), 0);
    });
}

#[test]
fn a_lease_is_over_before_the_next_begins() {
    try_orders("a_lease_is_over", async || {
        let (one, two) = two_clients();
        let held = one.mutex("x").lock().await.unwrap();
        let (lease, mutex) = (held.lease(), two.mutex("x"));
        let (before, taken) = (lease.clone(), Arc::new(AtomicBool::new(false)));
        let took = Arc::clone(&taken);
        let next = spawn(async move {
            let _guard = mutex.lock().await.unwrap();
            took.store(true, Ordering::SeqCst);
            assert!(is_over(&before), "{:?}", before.state());
        });
        let clock = clock(4, 10 * SECOND);
        let late = taken.load(Ordering::SeqCst);
        let released = held.release().await;
        assert!(
            !late || matches!(released, Err(Error::Lost(_))),
            "{released:?}"
        );
        next.await.unwrap();
        clock.join().unwrap();
        assert!(is_over(&lease));
        assert_eq!(stats(&one).watched, 0);
    });
}

/// Time passes between a renewal and its answer, too.
#[test]
fn a_lease_that_is_over_stays_so() {
    try_orders("a_lease_that_is_over", async || {
        let (client, _) = two_clients();
        let held = client.mutex("x").lock().await.unwrap();
        let clock = clock(2, 15 * SECOND);
        let states: Vec<_> = (0..40).map(|_| is_over(&held.lease())).collect();
        assert!(states.is_sorted(), "it came back: {states:?}");
        clock.join().unwrap();
    });
}

#[test]
fn a_renewal_a_release_and_a_loss_spare_the_next_holder() {
    try_orders("a_renewal_a_release_and_a_loss", async || {
        let (one, two) = two_clients();
        let held = one.mutex("x").lock().await.unwrap();
        assert!(testing::delete(&one, "x").unwrap());
        let mutex = two.mutex("x").fixed_lease(1_000 * SECOND);
        let next = mutex.lock().await.unwrap();
        let clock = clock(2, 10 * SECOND);
        let released = held.release().await;
        assert!(matches!(released, Err(Error::Lost(_))), "{released:?}");
        clock.join().unwrap();
        assert_eq!(one.close().await.unreleased, 0);
        assert_eq!(mutex.hold_count(next.hold_id()).await.unwrap(), 1);
    });
}

/// Lets tasks run until another batch of renewals has gone out.
async fn renewed(client: &Client) {
    let before = stats(client).renewal_batches;
    pass(SECOND + SECOND / 100);
    for _ in 0..20_000 {
        if stats(client).renewal_batches > before {
            return;
        }
        yield_now().await;
    }
    panic!("the watchdog sleeps on");
}

/// It sleeps for ten seconds when the short lease begins.
#[test]
fn the_watchdog_is_woken_for_what_comes_sooner() {
    try_orders("the_watchdog_is_woken", async || {
        let (client, _) = two_clients();
        let _long = client.mutex("long").lock().await.unwrap();
        let others = [passer(&client), passer(&client)];
        let _short = client.mutex("short").ttl(3 * SECOND).lock().await.unwrap();
        renewed(&client).await;
        renewed(&client).await;
        for other in others {
            other.await.unwrap();
        }
    });
}
