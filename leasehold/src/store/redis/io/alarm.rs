//! One timer for all callers that wait for a reply on a connection.
//!
//! It wakes them at least once a second, as their own timers would in order to notice a suspend. So a
//! caller needs a timer of its own only in the last second before its deadline, which few reach. It
//! also wakes them when their client is closed, so they need not listen for that.
//!
//! The timer belongs to the runtime of the callers that it serves. It therefore fires whenever they
//! could run, whatever happens to the other runtimes of the process.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::SetOnce;

use super::codec::Queue;
use crate::model::Timestamp;
use crate::store::Clock;
use crate::store::clock::SUSPEND_POLL_INTERVAL;
use crate::sync::{Runtime, call_after, time};

/// Set when the client is closed. Its connections stay open for the remaining releases.
pub(crate) type CloseSignal = Arc<SetOnce<()>>;

pub(crate) struct Alarm {
    queue: Arc<Queue>,
    runtime: Runtime,
    closed: CloseSignal,
    /// Rises when the timer is set and when it fires, so it is odd while the timer is set.
    round: AtomicU64,
}

/// The setting of the timer on which a caller relies, if any.
#[derive(Default)]
pub(crate) struct Round(Option<u64>);

impl Alarm {
    pub(super) fn new(queue: Arc<Queue>, runtime: Runtime, closed: CloseSignal) -> Arc<Self> {
        Arc::new(Self {
            queue,
            runtime,
            closed,
            round: AtomicU64::new(0),
        })
    }

    /// Returns `true` if the alarm will wake the current caller by `deadline`, and when the client is
    /// closed. The queue must already have that caller's waker.
    ///
    /// A caller looks at the clock only once per round. After a stall, the runtime thus reads the socket
    /// before the caller finds that its deadline has passed.
    pub(crate) fn wakes_by(self: &Arc<Self>, deadline: Timestamp, joined: &mut Round) -> bool {
        if !self.runtime.is_current() || self.closed.initialized() {
            return false;
        }
        // This order would lose a wakeup: the timer ends its round and wakes the callers, this caller
        // then adds its waker, and this load still returns the old round. The queue's mutex rules it
        // out. The timer raises `round` before it locks the queue, and the caller has locked it since.
        let round = self.round.load(Ordering::Relaxed);
        if joined.0 == Some(round) {
            return true;
        } else if deadline.since(Clock::Boot.now()) < SUSPEND_POLL_INTERVAL {
            return false;
        }
        let (next, order) = (round | 1, Ordering::Relaxed);
        if round != next
            && self
                .round
                .compare_exchange(round, next, order, order)
                .is_ok()
        {
            self.set();
        }
        joined.0 = Some(next);
        true
    }

    fn set(self: &Arc<Self>) {
        let (this, closed) = (Arc::clone(self), Arc::clone(&self.closed));
        let timer = async move {
            tokio::select! {
                biased;
                () = time::sleep(SUSPEND_POLL_INTERVAL) => {}
                _ = closed.wait() => {}
            }
        };
        call_after(timer, move || {
            this.round.fetch_add(1, Ordering::Relaxed);
            this.queue.wake_callers();
        });
    }
}
