//! One timer for all callers that wait for a reply on a connection.
//!
//! It wakes them at least once a second, as their own timers would in order to notice a suspend. So a
//! caller needs a timer of its own only in the last second before its deadline, which few reach.
//!
//! The timer belongs to the runtime of the callers that it serves. It therefore fires whenever they
//! could run, whatever happens to the other runtimes of the process.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::codec::Queue;
use crate::model::Timestamp;
use crate::store::Clock;
use crate::store::clock::SUSPEND_POLL_INTERVAL;
use crate::sync::{Runtime, call_after, time};

pub(crate) struct Alarm {
    queue: Arc<Queue>,
    runtime: Runtime,
    is_set: AtomicBool,
}

impl Alarm {
    pub(super) fn new(queue: Arc<Queue>, runtime: Runtime) -> Arc<Self> {
        Arc::new(Self {
            queue,
            runtime,
            is_set: AtomicBool::new(false),
        })
    }

    /// Returns `true` if the alarm will wake the current caller by `deadline`. The queue must already
    /// have that caller's waker.
    pub(crate) fn wakes_by(self: &Arc<Self>, deadline: Timestamp) -> bool {
        if !self.runtime.is_current() {
            return false;
        } else if deadline == Timestamp::NEVER {
            return true;
        } else if deadline.since(Clock::Boot.now()) < SUSPEND_POLL_INTERVAL {
            return false;
        }
        // The queue's mutex orders this after the reset of an alarm that has missed the waker.
        if !self.is_set.load(Ordering::Relaxed) && !self.is_set.swap(true, Ordering::Relaxed) {
            let this = Arc::clone(self);
            call_after(time::sleep(SUSPEND_POLL_INTERVAL), move || {
                this.is_set.store(false, Ordering::Relaxed);
                this.queue.wake_callers();
            });
        }
        true
    }
}
