//! A takeover that races the grant of the call that it preempts.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;

use leasehold_shuttle::shuttle::future::{spawn, yield_now};
use leasehold_shuttle::testing::stats;
use leasehold_shuttle::{Mutex, MutexGuard, advance};

use super::{SECOND, clock, explore, two_clients};

/// Checks that `guard` is the only one, and that nothing revokes it.
async fn hold(mutex: &Mutex, guard: MutexGuard, is_held: &AtomicBool) {
    assert!(!is_held.swap(true, Ordering::SeqCst), "two holders");
    assert_eq!(mutex.hold_count(guard.hold_id()).await.unwrap(), 1);
    is_held.store(false, Ordering::SeqCst);
    guard.release().await.unwrap();
}

/// Runs a live call behind one that stalls after its first poll, and then resumes or is dropped.
async fn race(resumes: bool) {
    let (client, _) = two_clients();
    let mutex = client.mutex("x");
    let is_held = Arc::new(AtomicBool::new(false));
    let (live, clock) = {
        let mut stalled = pin!(mutex.lock());
        let first = poll_fn(|context| Poll::Ready(stalled.as_mut().poll(context))).await;
        assert!(first.is_pending(), "the grant is in flight");
        let (other, shared) = (mutex.clone(), Arc::clone(&is_held));
        let live = spawn(async move { hold(&other, other.lock().await.unwrap(), &shared).await });
        let clock = clock(6, SECOND / 10);
        // A takeover needs two steps of the clock, so it comes before, during or after the next poll.
        for _ in 0..40 {
            yield_now().await;
        }
        if resumes {
            hold(&mutex, stalled.await.unwrap(), &is_held).await;
        }
        (live, clock)
    };
    live.await.unwrap();
    clock.join().unwrap();
    while stats(&client).left() > 0 {
        advance(SECOND / 10);
        yield_now().await;
    }
    assert!(!mutex.is_locked().await.unwrap());
}

#[test]
fn a_takeover_never_revokes_a_guard_that_the_stalled_call_returns() {
    explore("a_takeover_never_revokes", async || race(true).await);
}

#[test]
fn a_takeover_that_races_a_cancellation_leaves_nothing() {
    explore("a_takeover_that_races", async || race(false).await);
}
