//! The virtual clock and its timers. A point in time is the duration since the start.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use super::thread;
use crate::sync::Mutex;

/// The Unix time at which every simulation starts: midnight on 1 January 2030.
pub const START: Duration = Duration::from_secs(1_893_456_000);

thread_local! {
    static NOW: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

/// Reads the clock, which takes a nanosecond. No two events therefore have the same time.
#[must_use]
pub fn now() -> Duration {
    NOW.set(peek() + Duration::from_nanos(1));
    peek()
}

/// Reads the clock without affecting the simulation.
#[must_use]
pub fn peek() -> Duration {
    NOW.get()
}

/// Moves the clock forward to `time`, unless that has passed.
pub fn advance_to(time: Duration) {
    NOW.set(peek().max(time));
}

/// A timer's deadline, and its creation time to make it unique.
type Key = (Duration, Duration);

/// The pending timers of one thread.
#[derive(Debug, Default)]
pub(super) struct Timers(Mutex<BTreeMap<Key, Waker>>);

impl Timers {
    pub(super) fn next(&self) -> Option<Duration> {
        let timers = self.0.lock();
        timers.first_key_value().map(|((deadline, _), _)| *deadline)
    }

    pub(super) fn has_expired(&self) -> bool {
        self.next().is_some_and(|deadline| deadline <= peek())
    }

    pub(super) fn fire(&self) {
        while self.has_expired() {
            let first = self.0.lock().pop_first();
            if let Some((_, waker)) = first {
                waker.wake();
            }
        }
    }
}

/// A timer. As in tokio, it wakes its task only when the thread that created it runs.
#[derive(Debug)]
#[must_use]
pub struct Sleep {
    timers: &'static Timers,
    key: Key,
}

/// Sleeps for `duration`, and then until the next full millisecond, as tokio does.
pub fn sleep(duration: Duration) -> Sleep {
    let created_at = now();
    let millis = created_at
        .saturating_add(duration)
        .as_nanos()
        .div_ceil(1_000_000);
    let deadline = Duration::from_millis(u64::try_from(millis).unwrap_or(u64::MAX));
    Sleep {
        timers: &thread::current().timers,
        key: (deadline, created_at),
    }
}

/// Awaits `future`, or returns `None` after `duration`.
pub async fn timeout<F: Future>(duration: Duration, future: F) -> Option<F::Output> {
    tokio::select! {
        biased;
        output = future => Some(output),
        () = sleep(duration) => None,
    }
}

impl Future for Sleep {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        if self.key.0 <= peek() {
            return Poll::Ready(());
        }
        self.timers
            .0
            .lock()
            .insert(self.key, context.waker().clone());
        Poll::Pending
    }
}

impl Drop for Sleep {
    fn drop(&mut self) {
        self.timers.0.lock().remove(&self.key);
    }
}
