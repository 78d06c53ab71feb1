//! The rule for a caller that is no longer polled, and that keeps others waiting.
//!
//! A caller has *stalled* if it was woken, and has not been polled within its [`Patience`]. It is
//! then *preempted*: its pending work is dropped, as a cancellation would. If it is polled again, it
//! starts over with twice the patience.

pub(super) mod call;
pub(super) mod monitor;

use std::task::{Context, Waker};
use std::time::Duration;

use crate::model::Timestamp;

/// How long after it was woken a caller counts as no longer polled, the first time.
pub(super) const STALL_TIME: Duration = Duration::from_millis(100);
/// Bounds how long a caller that stalls repeatedly delays one that is known to be polled.
const MAX_PATIENCE: Duration = Duration::from_secs(3);

/// How long a caller may go without being polled. It doubles with each preemption, so that a caller
/// that is merely slow can finish.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Patience(Duration);

impl Patience {
    pub(super) const INITIAL: Self = Self(STALL_TIME);

    pub(super) fn double(&mut self) {
        self.0 = self.0.saturating_mul(2);
    }

    /// Two slow callers that both apply this limit can preempt each other forever.
    pub(super) fn limited(self) -> Self {
        Self(self.0.min(MAX_PATIENCE))
    }
}

/// A caller whose last poll has returned `Pending`.
pub(super) struct Suspended {
    waker: Waker,
    /// When a timer or a probe wakes it, or has done so.
    woken_at: Option<Timestamp>,
}

impl Suspended {
    pub(super) fn new(context: &Context<'_>, woken_at: Option<Timestamp>) -> Self {
        Self {
            waker: context.waker().clone(),
            woken_at,
        }
    }

    pub(super) fn wake(&self) {
        self.waker.wake_by_ref();
    }

    /// Wakes the caller, unless it has been woken already. Returns `true` if it has stalled.
    pub(super) fn probe(&mut self, patience: Patience, now: Timestamp) -> bool {
        if self.woken_at.is_none_or(|woken_at| woken_at > now) {
            self.wake();
            self.woken_at = Some(now);
        }
        self.overdue_by(now) >= patience.0
    }

    /// Returns how long ago the caller was woken, or zero if it was not.
    pub(super) fn overdue_by(&self, now: Timestamp) -> Duration {
        now.since(self.woken_at.unwrap_or(now))
    }
}
