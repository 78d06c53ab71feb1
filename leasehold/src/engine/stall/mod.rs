//! The rule for a caller that is no longer polled, and that keeps others waiting.
//!
//! A caller has *stalled* if it was woken, and has not been polled within its [`Patience`]. It is
//! then *preempted*: its pending work is dropped, as a cancellation would. If it is polled again, it
//! starts over, and its patience is twice the time for which it was not polled.

pub(super) mod call;
pub(super) mod monitor;

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use crate::model::Timestamp;
use crate::store::Clock;

/// How long after it was woken a caller counts as no longer polled, the first time.
pub(super) const STALL_TIME: Duration = Duration::from_millis(100);
/// Bounds how long a caller that stalls repeatedly delays one that is known to be polled.
const MAX_PATIENCE: Duration = Duration::from_secs(10);

/// How long a caller may go without being polled.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Patience(Duration);

impl Patience {
    pub(super) const INITIAL: Self = Self(STALL_TIME);

    pub(super) fn doubled(self) -> Self {
        Self(self.0.saturating_mul(2))
    }

    /// Two slow callers that both apply this limit can preempt each other forever.
    pub(super) fn limited(self) -> Self {
        Self(self.0.min(MAX_PATIENCE))
    }
}

/// Raises the patience for a caller that is merely slow, so that one preemption is enough for it.
pub(super) struct Pace {
    clock: Clock,
    /// When the latest poll has returned `Pending`.
    polled_at: Timestamp,
    pub(super) patience: Patience,
}

impl Pace {
    pub(super) fn new(clock: Clock, patience: Patience) -> Self {
        Self {
            clock,
            polled_at: Timestamp::NEVER,
            patience,
        }
    }

    /// Records a poll of the caller, and returns its `result`.
    pub(super) fn on_poll<T>(&mut self, result: Poll<T>) -> Poll<T> {
        if result.is_pending() {
            self.polled_at = self.clock.now();
        }
        result
    }

    /// Awaits `future`, and records each poll.
    pub(super) fn observe<F: Future>(
        &mut self,
        mut future: Pin<&mut F>,
    ) -> impl Future<Output = F::Output> {
        poll_fn(move |context| self.on_poll(future.as_mut().poll(context)))
    }

    /// Records that the current poll has found the call preempted.
    pub(super) fn on_preempted(&mut self) {
        let gap = Patience(self.clock.now().since(self.polled_at));
        self.patience = self.patience.max(gap.doubled());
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
