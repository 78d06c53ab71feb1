//! One timer for all callers that wait for a reply on a connection.
//!
//! It wakes them at least once a second, as their own timers would in order to notice a suspend. So a
//! caller needs a timer of its own only in the last second before its deadline, which few reach. It
//! also wakes them when their client is closed, so they need not listen for that.
//!
//! The timer belongs to the runtime of the callers that it serves. It therefore fires whenever they
//! could run, whatever happens to the other runtimes of the process.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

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
    is_set: AtomicBool,
}

impl Alarm {
    pub(super) fn new(queue: Arc<Queue>, runtime: Runtime, closed: CloseSignal) -> Arc<Self> {
        Arc::new(Self {
            queue,
            runtime,
            closed,
            is_set: AtomicBool::new(false),
        })
    }

    /// Returns `true` if the alarm will wake the current caller by `deadline`, and when the client is
    /// closed. The queue must already have that caller's waker.
    pub(crate) fn wakes_by(self: &Arc<Self>, deadline: Timestamp) -> bool {
        let is_near = || deadline.since(Clock::Boot.now()) < SUSPEND_POLL_INTERVAL;
        if !self.runtime.is_current() || self.closed.initialized() || is_near() {
            return false;
        }
        // The queue's mutex orders this after the reset of an alarm that has missed the waker.
        if !self.is_set.load(Ordering::Relaxed) && !self.is_set.swap(true, Ordering::Relaxed) {
            self.set();
        }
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
            this.is_set.store(false, Ordering::Relaxed);
            this.queue.wake_callers();
        });
    }
}
