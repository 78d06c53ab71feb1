//! The engine on the memory store, under a deterministic scheduler that also controls time. A
//! missed wakeup deadlocks the scenario, which fails the test.
#![allow(
    clippy::unwrap_used,
    clippy::panic,
    reason = "test helpers fail by panicking"
)]

mod owners;
mod release;
mod stalls;
mod subscriptions;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use leasehold_shuttle::shuttle::future::{JoinHandle, block_on, spawn, yield_now};
use leasehold_shuttle::shuttle::thread;
use leasehold_shuttle::testing::{self, stats};
use leasehold_shuttle::{Client, Error, Lease, LeaseState, Memory, advance, interleave};
use leasehold_test::{Random, iterations};

const SECOND: Duration = Duration::from_secs(1);

/// Runs `scenario` under many random schedules.
fn explore(what: &str, scenario: impl AsyncFn() + Send + Sync + 'static) {
    let seed = Random::seeded(what).number();
    let schedules = iterations(100, 1_000);
    interleave(seed, schedules, move || block_on(scenario()));
}

/// Returns a client without the slow poll, which could hide a missed wakeup.
fn client(memory: &Memory) -> Client {
    let client = Client::builder().memory(memory);
    testing::set_slow_poll(&client, false);
    client
}

fn two_clients() -> (Client, Client) {
    let memory = Memory::new();
    (client(&memory), client(&memory))
}

fn lock_and_release(client: &Client) -> JoinHandle<()> {
    let mutex = client.mutex("x");
    spawn(async move { mutex.lock().await.unwrap().release().await.unwrap() })
}

/// Advances the clock in steps that make renewals due, late, or too late.
fn clock(steps: u32, step: Duration) -> thread::JoinHandle<()> {
    thread::spawn(move || {
        for _ in 0..steps {
            advance(step);
            // Leaves time for about half of a renewal.
            (0..20).for_each(|_| thread::yield_now());
        }
    })
}

fn has_ended(lease: &Lease) -> bool {
    matches!(lease.state(), LeaseState::Lost | LeaseState::Released)
}

/// The clock stands still, so no timer hides a missed wakeup.
#[test]
fn every_waiter_is_woken_when_the_head_is_canceled() {
    explore("every_waiter_is_woken", async || {
        let (one, two) = two_clients();
        let held = one.mutex("x").lock().await.unwrap();
        let canceled = lock_and_release(&two);
        // Wait until it is the head of the queue.
        while stats(&two).listening == 0 {
            yield_now().await;
        }
        let stay = [lock_and_release(&two), lock_and_release(&two)];
        let release = spawn(held.release());
        canceled.abort();
        for waiter in stay {
            waiter.await.unwrap();
        }
        release.await.unwrap().unwrap();
        let _ = canceled.await;
        assert_eq!((stats(&two).lines, stats(&two).listening), (0, 0));
    });
}

#[test]
fn a_multi_lock_waiter_is_woken_by_each_release() {
    explore("a_multi_lock_waiter", async || {
        let (one, two) = two_clients();
        let held = [one.mutex("x"), one.mutex("y"), one.mutex("z")];
        let mut releases = vec![];
        let mut waiters = vec![];
        for mutex in &held {
            releases.push(mutex.lock().await.unwrap());
        }
        for (client, names) in [(&two, ["x", "y"]), (&two, ["z", "x"]), (&one, ["y", "z"])] {
            let locks = client.multi_lock(names);
            waiters.push(spawn(async move {
                locks.lock().await.unwrap().release().await.unwrap();
            }));
        }
        let releases = releases.into_iter().map(|guard| spawn(guard.release()));
        for release in releases.collect::<Vec<_>>() {
            release.await.unwrap().unwrap();
        }
        for waiter in waiters {
            waiter.await.unwrap();
        }
        assert_eq!(stats(&one).left() + stats(&two).left(), 0);
    });
}

#[test]
fn a_lease_ends_before_the_next_begins() {
    explore("a_lease_has_ended", async || {
        let (one, two) = two_clients();
        let held = one.mutex("x").lock().await.unwrap();
        let (lease, mutex) = (held.lease(), two.mutex("x"));
        let (before, taken) = (lease.clone(), Arc::new(AtomicBool::new(false)));
        let took = Arc::clone(&taken);
        let next = spawn(async move {
            let _guard = mutex.lock().await.unwrap();
            took.store(true, Ordering::SeqCst);
            assert!(has_ended(&before), "{:?}", before.state());
        });
        // A waiter's timer fires just after an expiry, so the clock must not stop exactly at one.
        let clock = clock(4, 10 * SECOND + SECOND / 100);
        let late = taken.load(Ordering::SeqCst);
        let released = held.release().await;
        assert!(
            !late || matches!(released, Err(Error::Lost(_))),
            "{released:?}"
        );
        clock.join().unwrap();
        // An expired key notifies nobody. The waiter counts its TTL from when it has read the reply, so
        // its timer is late by any step of the clock before that.
        while released.is_err() && !next.is_finished() {
            advance(SECOND);
            (0..20).for_each(|_| thread::yield_now());
        }
        next.await.unwrap();
        assert!(has_ended(&lease));
        assert_eq!(stats(&one).watched, 0);
    });
}

/// The clock also advances between a renewal and its reply.
#[test]
fn an_ended_lease_never_becomes_valid_again() {
    explore("a_lease_that_has_ended", async || {
        let (client, _) = two_clients();
        let held = client.mutex("x").lock().await.unwrap();
        let clock = clock(2, 15 * SECOND);
        let states: Vec<_> = (0..40).map(|_| has_ended(&held.lease())).collect();
        assert!(states.is_sorted(), "it became valid again: {states:?}");
        clock.join().unwrap();
    });
}

#[test]
fn a_renewal_a_release_and_a_loss_spare_the_next_holder() {
    explore("a_renewal_a_release_and_a_loss", async || {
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

/// Runs tasks until the watchdog has sent another batch.
async fn renewed(client: &Client) {
    let before = stats(client).renewal_batches;
    advance(SECOND + SECOND / 100);
    for _ in 0..20_000 {
        if stats(client).renewal_batches > before {
            return;
        }
        yield_now().await;
    }
    panic!("the watchdog did not wake up");
}

/// The watchdog has a ten-second alarm set when the short lease begins.
#[test]
fn the_watchdog_is_woken_for_an_earlier_renewal() {
    explore("the_watchdog_is_woken", async || {
        let (client, _) = two_clients();
        let _long = client.mutex("long").lock().await.unwrap();
        let others = [lock_and_release(&client), lock_and_release(&client)];
        let _short = client.mutex("short").ttl(3 * SECOND).lock().await.unwrap();
        renewed(&client).await;
        renewed(&client).await;
        for other in others {
            other.await.unwrap();
        }
    });
}
