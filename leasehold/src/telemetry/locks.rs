//! The spans and events of one client's locks.

use std::future::poll_fn;
use std::pin::Pin;
use std::time::Duration;

use tracing::field::Empty;
use tracing::{Span, debug_span};

use super::labels::{AcquireOutcome, LossLabel, ReleaseOutcome, ReleasedBy, TARGET, WakeCause};
use super::metrics::{Metrics, VoteCounters};
use crate::error::Error;
use crate::model::lease::LossReason;
use crate::model::{HoldId, Name};

#[derive(Debug)]
pub(crate) struct Telemetry {
    store: &'static str,
    metrics: Metrics,
}

impl Telemetry {
    pub(crate) fn new(store: &'static str) -> Self {
        let metrics = Metrics::new(store);
        Self { store, metrics }
    }

    pub(crate) fn acquire_span(&self, name: &Name) -> Span {
        debug_span!(
            target: TARGET,
            "acquire",
            lock = name.as_str(),
            store = self.store,
            hold = Empty,
            waited_ms = Empty,
            outcome = Empty,
        )
    }

    /// Reports the holds that one request acquired. `waited` is only called if the event is
    /// enabled.
    pub(crate) fn acquired<'a>(
        &self,
        span: &Span,
        holds: impl Iterator<Item = (&'a Name, &'a HoldId)>,
        waited: impl Fn() -> Duration,
    ) {
        let _entered = span.enter();
        for (index, (name, id)) in holds.enumerate() {
            if index == 0 {
                span.record("hold", id.as_str());
            }
            tracing::debug!(
                name: "acquired",
                target: TARGET,
                lock = name.as_str(),
                hold = id.as_str(),
                store = self.store,
                waited_ms = millis(waited()),
                "acquired"
            );
        }
    }

    pub(crate) fn acquire_finished(
        &self,
        span: &Span,
        outcome: AcquireOutcome,
        waited: impl FnOnce() -> Duration,
    ) {
        if span.is_disabled() && !cfg!(feature = "metrics") {
            return;
        }
        let waited = waited();
        self.metrics.acquire_finished(outcome, waited);
        span.record("waited_ms", millis(waited));
        span.record("outcome", outcome.as_str());
    }

    /// Runs `wait`, and reports the caller as a waiter unless it completes at once.
    pub(crate) async fn waiting<F: Future>(&self, name: &Name, mut wait: Pin<&mut F>) -> F::Output {
        let mut waiter: Option<Waiter<'_>> = None;
        poll_fn(|context| {
            let entered = waiter.as_ref().map(|waiter| waiter.span.enter());
            let poll = wait.as_mut().poll(context);
            drop(entered);
            if poll.is_pending() && waiter.is_none() {
                self.metrics.add_waiters(1.0);
                let span =
                    debug_span!(target: TARGET, "wait", lock = name.as_str(), store = self.store);
                let metrics = &self.metrics;
                waiter = Some(Waiter { metrics, span });
            }
            poll
        })
        .await
    }

    pub(crate) fn woken(&self, name: &Name, cause: WakeCause) {
        self.metrics.woken(cause);
        let (lock, cause) = (name.as_str(), cause.as_str());
        tracing::debug!(name: "woken", target: TARGET, lock, cause, store = self.store, "woken");
    }

    /// Warns that a caller is waiting for a permit semaphore that does not exist.
    pub(crate) fn semaphore_missing(&self, name: &Name) {
        tracing::warn!(
            target: "leasehold::config",
            lock = name.as_str(),
            store = self.store,
            "waiting for a permit semaphore that does not exist; set `size` on the handle, or call \
             `try_set_permits`"
        );
    }

    pub(crate) fn hold_started(&self) {
        self.metrics.add_holds(1.0);
    }

    pub(crate) fn hold_ended(&self) {
        self.metrics.add_holds(-1.0);
    }

    /// Returns the counters for the RedLock server at `index`.
    pub(crate) fn vote_counters(&self, index: usize) -> VoteCounters {
        VoteCounters::new(self.store, index)
    }

    pub(crate) fn renew_span(&self, holds: usize) -> Span {
        debug_span!(target: TARGET, "renew", holds, store = self.store, outcome = Empty)
    }

    /// Reports a renewal that was confirmed when `margin` of the lease was left.
    pub(crate) fn renewed(&self, name: &Name, id: &HoldId, margin: Duration) {
        self.metrics.renewed(margin);
        tracing::trace!(
            name: "renewed",
            target: TARGET,
            lock = name.as_str(),
            hold = id.as_str(),
            store = self.store,
            margin_ms = millis(margin),
            "renewed"
        );
    }

    /// Reports the end of a batch, with one error for each hold that was not confirmed.
    pub(crate) fn renewal_finished(&self, span: &Span, errors: &[Error]) {
        let Some(error) = errors.first() else {
            span.record("outcome", "answered");
            return;
        };
        span.record("outcome", "unknown");
        tracing::warn!(
            name: "uncertain",
            target: TARGET,
            holds = errors.len(),
            error = error.to_string(),
            store = self.store,
            "lease renewal was not confirmed"
        );
    }

    pub(crate) fn lost(&self, name: &Name, id: &HoldId, reason: LossReason) {
        let label = LossLabel::from(reason);
        self.metrics.lost(label);
        tracing::warn!(
            name: "lost",
            target: TARGET,
            lock = name.as_str(),
            hold = id.as_str(),
            store = self.store,
            reason = label.as_str(),
            "lock lost: {}",
            reason.message()
        );
    }

    pub(crate) fn release_span(&self, name: &Name, id: &HoldId) -> Span {
        debug_span!(
            target: TARGET,
            "release",
            lock = name.as_str(),
            hold = id.as_str(),
            store = self.store,
            outcome = Empty,
        )
    }

    pub(crate) fn released(
        &self,
        span: &Span,
        name: &Name,
        id: &HoldId,
        by: ReleasedBy,
        outcome: ReleaseOutcome,
    ) {
        let _entered = span.enter();
        span.record("outcome", outcome.as_str());
        tracing::debug!(
            name: "released",
            target: TARGET,
            lock = name.as_str(),
            hold = id.as_str(),
            store = self.store,
            by = by.as_str(),
            outcome = outcome.as_str(),
            "released"
        );
    }
}

/// A call that is waiting for a busy lock.
struct Waiter<'a> {
    metrics: &'a Metrics,
    span: Span,
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        self.metrics.add_waiters(-1.0);
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
