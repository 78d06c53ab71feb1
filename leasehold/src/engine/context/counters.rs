//! Counts events that the tests assert on.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::telemetry::WakeCause;

/// Counters for tests.
#[derive(Debug, Default)]
pub(crate) struct Counters {
    pub(crate) wakeups: [AtomicU64; WakeCause::ALL.len()],
    pub(crate) renewal_batches: AtomicU64,
    pub(crate) checks: AtomicU64,
    pub(crate) yields_started: AtomicU64,
    pub(crate) yields_ended: AtomicU64,
}

impl Counters {
    pub(crate) fn count_wakeup(&self, cause: WakeCause) {
        self.wakeups[cause as usize].fetch_add(1, Ordering::Relaxed);
    }

    /// Counts a waiter as yielding to other clients until the guard is dropped.
    pub(crate) fn count_yield(&self) -> YieldGuard<'_> {
        self.yields_started.fetch_add(1, Ordering::Relaxed);
        YieldGuard(self)
    }
}

pub(crate) struct YieldGuard<'a>(&'a Counters);

impl Drop for YieldGuard<'_> {
    fn drop(&mut self) {
        self.0.yields_ended.fetch_add(1, Ordering::Relaxed);
    }
}
