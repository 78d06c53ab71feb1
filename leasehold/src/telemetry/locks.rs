//! The spans and events of one client's locks.

use std::collections::BTreeSet;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use tokio::sync::Notify;
use tracing::field::Empty;
use tracing::{Span, debug_span};

use super::labels::{
    AcquireOutcome, CONFIG_TARGET, LoopFailure, LossLabel, MetricLabel, ReleaseOutcome, ReleasedBy,
    TARGET, WakeCause, event, loss_cause,
};
use super::metrics::{
    MAX_LABEL_VALUES, Metrics, Presence, VoteCounters, count_job_runs, loop_failures, set_job_times,
};
use super::recorder::HAS_METRICS;
use super::relay::{emit, relay};
use crate::error::Error;
use crate::model::job_status::RunOutcome;
use crate::model::lease::LossReason;
use crate::model::{HoldId, Name, millis};

#[derive(Debug)]
pub(crate) struct Telemetry {
    store: &'static str,
    pub(super) metrics: Metrics,
    labeled_names: Mutex<BTreeSet<Name>>,
    /// Notified when a wait or a hold begins, if there are metrics.
    activity: Notify,
}

/// What the store knows of the holder of a lock.
#[derive(Default)]
pub(crate) struct HolderInfo {
    pub(crate) hold: Option<HoldId>,
    pub(crate) age: Option<Duration>,
    pub(crate) host: Option<String>,
    pub(crate) pid: Option<u32>,
    pub(crate) program: Option<String>,
    pub(crate) label: Option<String>,
}

impl Telemetry {
    pub(crate) fn new(store: &'static str) -> Self {
        let metrics = Metrics::new(store);
        Self {
            store,
            metrics,
            labeled_names: Mutex::default(),
            activity: Notify::new(),
        }
    }

    pub(crate) fn metric_label(&self, text: &str) -> MetricLabel {
        self.metrics.label(text)
    }

    /// Waits until a wait or a hold has begun since the previous call.
    pub(crate) async fn activity(&self) {
        self.activity.notified().await;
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
            event!(
                debug,
                acquired,
                lock = name.as_str(),
                hold = id.as_str(),
                store = self.store,
                waited_ms = millis(waited()),
                "acquired"
            );
        }
    }

    pub(crate) fn close_acquire_span(
        span: &Span,
        outcome: AcquireOutcome,
        waited: impl FnOnce() -> Duration,
    ) {
        if !span.is_disabled() {
            span.record("waited_ms", millis(waited()));
            span.record("outcome", outcome.as_str());
        }
    }

    pub(crate) fn acquire_finished(
        &self,
        label: MetricLabel,
        outcome: AcquireOutcome,
        waited: impl FnOnce() -> Duration,
    ) {
        self.metrics
            .with_series(label, |series| series.acquire_finished(outcome, waited()));
    }

    /// Runs `wait`, and reports the caller as a waiter unless it completes at once.
    pub(crate) async fn waiting<F: Future>(
        &self,
        name: &Name,
        label: MetricLabel,
        mut wait: Pin<&mut F>,
    ) -> F::Output {
        let mut waiter: Option<WaitSpan<'_>> = None;
        poll_fn(|context| {
            let entered = waiter.as_ref().map(|waiter| waiter.span.enter());
            let poll = wait.as_mut().poll(context);
            drop(entered);
            if poll.is_pending() && waiter.is_none() {
                self.metrics.with_series(label, |series| {
                    series.add_waiters(1.0);
                    self.activity.notify_one();
                });
                let span =
                    debug_span!(target: TARGET, "wait", lock = name.as_str(), store = self.store);
                let metrics = &self.metrics;
                waiter = Some(WaitSpan {
                    metrics,
                    label,
                    span,
                });
            }
            poll
        })
        .await
    }

    pub(crate) fn woken(&self, name: &Name, cause: WakeCause) {
        self.metrics.woken(cause);
        event!(
            debug,
            woken,
            lock = name.as_str(),
            cause = cause.as_str(),
            store = self.store,
            "woken"
        );
    }

    /// Warns of a mistake in the application. The message says how to fix it.
    pub(crate) fn mistake(&self, event: &'static str, name: &Name, message: &str) {
        let (lock, store, message) = (name.as_str().to_owned(), self.store, message.to_owned());
        emit(move || tracing::warn!(target: CONFIG_TARGET, event, lock, store, "{message}"));
    }

    /// Warns that this client's calls have waited for `name` throughout the time `waited`.
    pub(crate) fn long_wait(
        &self,
        name: &Name,
        (waited, waiters): (Duration, usize),
        holder: &HolderInfo,
        is_paused: bool,
    ) {
        let cause = match holder.age {
            _ if is_paused => "the master pauses new locks, because it may have lost some",
            Some(age) if age >= waited / 2 => {
                "one holder has kept it for most of that time, and may hang"
            }
            _ => "its holder may hang, or it may have too many callers",
        };
        event!(
            warn,
            long_wait,
            lock = name.as_str(),
            store = self.store,
            waited_ms = millis(waited),
            waiters,
            hold = holder.hold.as_ref().map(HoldId::as_str),
            held_ms = holder.age.map(millis),
            host = holder.host,
            pid = holder.pid,
            program = holder.program,
            label = holder.label,
            "calls have waited for this lock throughout a minute; {cause}"
        );
    }

    pub(crate) fn hold_started(&self, label: MetricLabel) {
        self.metrics.with_series(label, |series| {
            series.add_holds(1.0);
            self.activity.notify_one();
        });
    }

    pub(crate) fn hold_ended(
        self: &Arc<Self>,
        label: MetricLabel,
        held_for: impl FnOnce() -> Option<Duration>,
    ) {
        if HAS_METRICS {
            let (this, held_for) = (Arc::clone(self), held_for());
            relay(move || {
                this.metrics.with_series(label, |series| {
                    series.add_holds(-1.0);
                    if let Some(time) = held_for {
                        series.held_for(time);
                    }
                });
            });
        }
    }

    /// Returns the label for a job or election, which is empty once there are too many.
    fn label<'a>(&self, name: &'a Name) -> &'a str {
        let mut names = self
            .labeled_names
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        if HAS_METRICS && names.len() < MAX_LABEL_VALUES.into() {
            names.insert(name.clone());
        }
        if names.contains(name) {
            name.as_str()
        } else {
            ""
        }
    }

    /// Returns the gauge that a candidate sets while it is the leader.
    pub(crate) fn leader_gauge(&self, name: &Name) -> Presence {
        Presence::leader(self.store, self.label(name))
    }

    /// Registers a job's counters at zero, so that its first failure shows as an increase.
    pub(crate) fn job_scheduled(&self, name: &Name) {
        use RunOutcome::{Abandoned, Finished, Interrupted, Lost, Succeeded};
        let failed = RunOutcome::failed(None, "");
        for outcome in [Succeeded, Finished, failed, Lost, Abandoned, Interrupted] {
            count_job_runs(self.store, self.label(name), outcome.as_str(), 0);
        }
    }

    pub(crate) fn job_ended(&self, name: &Name, outcome: &RunOutcome) {
        let (store, label, outcome) = (self.store, self.label(name).to_owned(), outcome.as_str());
        relay(move || count_job_runs(store, &label, outcome, 1));
    }

    /// Registers a loop's counters at zero. An invalid `name` is `None`.
    pub(crate) fn loop_started(&self, name: Option<&Name>) {
        let label = name.map_or("", |name| self.label(name));
        for reason in LoopFailure::ALL {
            loop_failures(self.store, label, reason).increment(0);
        }
    }

    pub(crate) fn loop_failed(&self, name: Option<&Name>, reason: LoopFailure, error: &str) {
        let label = name.map_or("", |name| self.label(name));
        loop_failures(self.store, label, reason).increment(1);
        event!(
            error,
            loop_failed,
            lock = name.map_or("", Name::as_str),
            store = self.store,
            reason = reason.as_str(),
            error,
            "the loop of this job or election has ended, and no longer runs its work"
        );
    }

    /// Exports when a job last succeeded, when it is overdue, and when it was seen to have failed,
    /// in Unix ms. `None` leaves a time unchanged.
    pub(crate) fn job_health(&self, name: &Name, times: [Option<u64>; 3]) {
        // Unlike counts, the times of several jobs cannot share a label.
        let label = self.label(name);
        if !label.is_empty() {
            set_job_times(self.store, label, times);
        }
    }

    /// Returns the counters for the RedLock server at `index`.
    pub(crate) fn vote_counters(&self, index: usize) -> VoteCounters {
        VoteCounters::new(self.store, index)
    }

    pub(crate) fn renew_span(self: &Arc<Self>, holds: usize) -> RenewSpan {
        let (store, span) = (self.store, Arc::<OnceLock<Span>>::default());
        let opened = Arc::clone(&span);
        let open = move || {
            let _ = opened.set(debug_span!(target: TARGET, "renew", holds, store, outcome = Empty));
        };
        RenewSpan {
            telemetry: Arc::clone(self),
            span: emit(open).then_some(span),
        }
    }

    pub(crate) fn lost(self: &Arc<Self>, name: &Name, id: &HoldId, reason: LossReason) {
        let (this, name, id) = (Arc::clone(self), name.clone(), id.clone());
        relay(move || {
            let label = LossLabel::from(reason);
            this.metrics.lost(label);
            event!(
                warn,
                lost,
                lock = name.as_str(),
                hold = id.as_str(),
                store = this.store,
                reason = label.as_str(),
                cause = loss_cause(reason),
                "lock lost: {}",
                reason.message()
            );
        });
    }

    /// Reports that this client has written a hold again that the store had lost.
    pub(crate) fn restored(self: &Arc<Self>, name: &Name, id: &HoldId) {
        let (this, name, id) = (Arc::clone(self), name.clone(), id.clone());
        relay(move || {
            this.metrics.restored();
            event!(
                warn,
                restored,
                lock = name.as_str(),
                hold = id.as_str(),
                store = this.store,
                "the store had lost the lock, which is restored"
            );
        });
    }

    /// Reports that this client has released a lock of a dead process.
    pub(crate) fn recovered(&self, name: &Name, id: &HoldId) {
        self.metrics.recovered();
        event!(
            warn,
            recovered,
            lock = name.as_str(),
            hold = id.as_str(),
            store = self.store,
            "released the lock of a dead process"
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
        event!(
            debug,
            released,
            lock = name.as_str(),
            hold = id.as_str(),
            store = self.store,
            by = by.as_str(),
            outcome = outcome.as_str(),
            "released"
        );
    }
}

/// The span of one batch of renewals. Only the calls that it relays touch the span itself.
pub(crate) struct RenewSpan {
    telemetry: Arc<Telemetry>,
    /// `None` if the batch is not reported.
    span: Option<Arc<OnceLock<Span>>>,
}

impl RenewSpan {
    /// Reports confirmed renewals, each with the time that was left of its lease.
    pub(crate) fn renewed(&self, holds: Vec<(Name, HoldId, Duration)>) {
        self.within(move |telemetry, _| {
            for (name, id, margin) in holds {
                telemetry.metrics.renewed(margin);
                event!(
                    trace,
                    renewed,
                    lock = name.as_str(),
                    hold = id.as_str(),
                    store = telemetry.store,
                    margin_ms = millis(margin),
                    "renewed"
                );
            }
        });
    }

    /// Reports the end of the batch, and whether every hold has its answer.
    pub(crate) fn finish(self, is_answered: bool) {
        self.within(move |_, span| {
            span.record("outcome", if is_answered { "answered" } else { "unknown" });
        });
    }

    /// Warns that the renewal of this many holds has failed or is overdue.
    pub(crate) fn unconfirmed(&self, holds: usize, error: &Error) {
        let error = error.to_string();
        self.within(move |telemetry, _| {
            event!(
                warn,
                uncertain,
                holds,
                error,
                store = telemetry.store,
                "lease renewal was not confirmed"
            );
        });
    }

    fn within(&self, report: impl FnOnce(&Telemetry, &Span) + Send + 'static) {
        if let Some(span) = self.span.clone() {
            let telemetry = Arc::clone(&self.telemetry);
            relay(move || {
                let span = span.get_or_init(Span::none);
                span.in_scope(|| report(&telemetry, span));
            });
        }
    }
}

impl Drop for RenewSpan {
    fn drop(&mut self) {
        if let Some(span) = self.span.take() {
            relay(move || drop(span));
        }
    }
}

/// A call that is waiting for a busy lock.
struct WaitSpan<'a> {
    metrics: &'a Metrics,
    label: MetricLabel,
    span: Span,
}

impl Drop for WaitSpan<'_> {
    fn drop(&mut self) {
        self.metrics
            .with_series(self.label, |series| series.add_waiters(-1.0));
    }
}

/// Polls `future` in `span`. Unlike `instrument`, this neither moves the future nor needs a clone.
pub(crate) fn in_span<F: Future>(
    span: &Span,
    mut future: Pin<&mut F>,
) -> impl Future<Output = F::Output> {
    poll_fn(move |context| span.in_scope(|| future.as_mut().poll(context)))
}
