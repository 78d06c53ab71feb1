//! The names, labels and descriptions of the metrics.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use super::labels::{
    AcquireOutcome, Age, LoopFailure, LossLabel, MetricLabel, VoteLabel, WakeCause,
};
use super::recorder::{Counter, Gauge, HAS_METRICS, Histogram, Unit};
use super::relay::relay;
use crate::error::Answer;

const WAIT: &str = "leasehold_wait_seconds";
const WAITERS: &str = "leasehold_waiters";
const HOLDS: &str = "leasehold_holds";
const MARGIN: &str = "leasehold_renewal_margin_seconds";
const LOSSES: &str = "leasehold_losses_total";
const RECOVERED: &str = "leasehold_recovered_total";
const RESTORED: &str = "leasehold_restored_total";
const WAKES: &str = "leasehold_wakes_total";
const VOTES: &str = "leasehold_votes_total";
const RECONNECTS: &str = "leasehold_reconnects_total";
const CONNECTED: &str = "leasehold_connected";
const GRACE: &str = "leasehold_failover_grace";
const LEADER: &str = "leasehold_leader";
const JOB_RUNS: &str = "leasehold_job_runs_total";
const JOB_SUCCESS: &str = "leasehold_job_last_success_timestamp_seconds";
const JOB_OVERDUE: &str = "leasehold_job_overdue_timestamp_seconds";
const JOB_FAILURE: &str = "leasehold_job_failure_seen_timestamp_seconds";
const LOOP_FAILURES: &str = "leasehold_loop_failures_total";
const HOLD_TIME: &str = "leasehold_hold_seconds";

/// Limits the series of a client that has a job, an election or a label per tenant.
pub(super) const MAX_LABEL_VALUES: u8 = 100;

/// One client's metrics, registered once so that recording needs no lookup.
///
/// Rare counters are looked up at each change: an exporter can drop an idle series, and a stored
/// handle does not bring it back.
#[derive(Debug)]
pub(super) struct Metrics {
    unlabeled: LockSeries,
    /// The series of label 1 come first.
    labeled: Mutex<Vec<Arc<LockSeries>>>,
    margin: Histogram,
    store: &'static str,
    wakes: [Counter; WakeCause::ALL.len()],
}

/// The wait and hold metrics of the locks with one label.
#[derive(Debug)]
pub(super) struct LockSeries {
    store: &'static str,
    /// Empty for the locks without a label.
    label: String,
    waits: [Histogram; AcquireOutcome::ALL.len()],
    waiters: Gauge,
    holds: Gauge,
    hold_time: Histogram,
}

impl LockSeries {
    fn new(store: &'static str, label: &str) -> Self {
        let labels = lock_labels(store, label);
        for age in Age::ALL {
            Gauge::new(age.as_str(), &labels).increment(0.0);
        }
        Self {
            store,
            label: label.to_owned(),
            waits: AcquireOutcome::ALL.map(|outcome| {
                let labels = [&labels[..], &[("outcome", outcome.as_str())]].concat();
                Histogram::new(WAIT, &labels)
            }),
            waiters: Gauge::new(WAITERS, &labels),
            holds: Gauge::new(HOLDS, &labels),
            hold_time: Histogram::new(HOLD_TIME, &labels),
        }
    }

    /// Identifies these series among those of all clients.
    pub(super) fn key(&self) -> (&'static str, String) {
        (self.store, self.label.clone())
    }

    pub(super) fn acquire_finished(&self, outcome: AcquireOutcome, waited: Duration) {
        self.waits[outcome as usize].record(waited);
    }

    pub(super) fn add_waiters(&self, change: f64) {
        self.waiters.increment(change);
    }

    pub(super) fn add_holds(&self, change: f64) {
        self.holds.increment(change);
    }

    pub(super) fn held_for(&self, time: Duration) {
        self.hold_time.record(time);
    }

    /// Looks the gauge up, because an exporter may have dropped it while it was zero.
    pub(super) fn set_age(&self, age: Age, value: Duration) {
        Gauge::new(age.as_str(), &lock_labels(self.store, &self.label)).set(value);
    }
}

fn lock_labels<'a>(store: &'static str, label: &'a str) -> Vec<(&'static str, &'a str)> {
    let mut labels = vec![("store", store)];
    labels.extend((!label.is_empty()).then_some(("group", label)));
    labels
}

impl Metrics {
    pub(super) fn new(store: &'static str) -> Self {
        describe();
        for reason in LossLabel::ALL {
            losses(store, reason).increment(0);
        }
        Counter::new(RECOVERED, &[("store", store)]).increment(0);
        Counter::new(RESTORED, &[("store", store)]).increment(0);
        Self {
            unlabeled: LockSeries::new(store, ""),
            labeled: Mutex::default(),
            margin: Histogram::new(MARGIN, &[("store", store)]),
            store,
            wakes: WakeCause::ALL
                .map(|cause| Counter::new(WAKES, &[("store", store), ("cause", cause.as_str())])),
        }
    }

    /// Returns the label with this `text`, or no label if the client has too many.
    pub(super) fn label(&self, text: &str) -> MetricLabel {
        if !HAS_METRICS || text.is_empty() {
            return MetricLabel::NONE;
        }
        let mut labeled = self.labeled();
        let known = labeled.iter().position(|series| series.label == text);
        let index = known.unwrap_or(labeled.len());
        let Ok(number @ ..=MAX_LABEL_VALUES) = u8::try_from(index + 1) else {
            return MetricLabel::NONE;
        };
        if known.is_none() {
            labeled.push(Arc::new(LockSeries::new(self.store, text)));
        }
        MetricLabel(number)
    }

    /// Calls `record` with the series of a `label` that this client has returned.
    pub(super) fn with_series(&self, label: MetricLabel, record: impl FnOnce(&LockSeries)) {
        if !HAS_METRICS {
            return;
        }
        match label.0.checked_sub(1) {
            None => record(&self.unlabeled),
            Some(index) => {
                let series = Arc::clone(&self.labeled()[usize::from(index)]);
                record(&series);
            }
        }
    }

    fn labeled(&self) -> MutexGuard<'_, Vec<Arc<LockSeries>>> {
        self.labeled.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn renewed(&self, margin: Duration) {
        self.margin.record(margin);
    }

    pub(super) fn lost(&self, reason: LossLabel) {
        losses(self.store, reason).increment(1);
    }

    pub(super) fn recovered(&self) {
        Counter::new(RECOVERED, &[("store", self.store)]).increment(1);
    }

    pub(super) fn restored(&self) {
        Counter::new(RESTORED, &[("store", self.store)]).increment(1);
    }

    pub(super) fn woken(&self, cause: WakeCause) {
        self.wakes[cause as usize].increment(1);
    }
}

fn losses(store: &'static str, reason: LossLabel) -> Counter {
    Counter::new(LOSSES, &[("store", store), ("reason", reason.as_str())])
}

pub(super) fn count_reconnect(connection: &'static str) {
    Counter::new(RECONNECTS, &[("connection", connection)]).increment(1);
}

pub(super) fn count_job_runs(store: &'static str, lock: &str, outcome: &'static str, runs: u64) {
    Counter::new(
        JOB_RUNS,
        &[("store", store), ("lock", lock), ("outcome", outcome)],
    )
    .increment(runs);
}

pub(super) fn loop_failures(store: &'static str, lock: &str, reason: LoopFailure) -> Counter {
    let labels = [
        ("store", store),
        ("lock", lock),
        ("reason", reason.as_str()),
    ];
    Counter::new(LOOP_FAILURES, &labels)
}

pub(super) fn set_job_times(store: &'static str, lock: &str, times: [Option<u64>; 3]) {
    for (name, time) in [JOB_SUCCESS, JOB_OVERDUE, JOB_FAILURE]
        .into_iter()
        .zip(times)
    {
        let gauge = Gauge::new(name, &[("store", store), ("lock", lock)]);
        if let Some(time) = time {
            gauge.set(Duration::from_millis(time));
        }
    }
}

/// Adds one to a gauge while it is set. Several clients can share the gauge.
pub(crate) struct Presence {
    /// `None` only during the drop.
    gauge: Option<Gauge>,
    is_set: bool,
}

impl Presence {
    pub(crate) fn connected(server: &str) -> Self {
        Self::new(Gauge::new(CONNECTED, &[("server", server)]))
    }

    pub(crate) fn in_grace(server: &str) -> Self {
        Self::new(Gauge::new(GRACE, &[("server", server)]))
    }

    pub(super) fn leader(store: &'static str, lock: &str) -> Self {
        Self::new(Gauge::new(LEADER, &[("store", store), ("lock", lock)]))
    }

    fn new(gauge: Gauge) -> Self {
        // Some recorders export only the series that have been written.
        gauge.increment(0.0);
        Self {
            gauge: Some(gauge),
            is_set: false,
        }
    }

    pub(crate) fn set(&mut self, is_set: bool) {
        if HAS_METRICS
            && std::mem::replace(&mut self.is_set, is_set) != is_set
            && let Some(gauge) = self.gauge.clone()
        {
            relay(move || gauge.increment(if is_set { 1.0 } else { -1.0 }));
        }
    }
}

impl Drop for Presence {
    fn drop(&mut self) {
        self.set(false);
        // Dropping the last handle can run code of the recorder.
        if let Some(gauge) = self.gauge.take().filter(|_| HAS_METRICS) {
            relay(move || {
                let _last = gauge;
            });
        }
    }
}

/// Counts the votes of one RedLock server.
#[derive(Debug)]
pub(crate) struct VoteCounters([Counter; VoteLabel::ALL.len()]);

impl VoteCounters {
    pub(super) fn new(store: &'static str, index: usize) -> Self {
        Self(VoteLabel::ALL.map(|vote| {
            let server = (index + 1).to_string();
            Counter::new(
                VOTES,
                &[
                    ("store", store),
                    ("server", &server),
                    ("answer", vote.as_str()),
                ],
            )
        }))
    }

    pub(crate) fn count(&self, answer: &Answer) {
        let vote = match answer {
            Answer::Given | Answer::Free => VoteLabel::Granted,
            Answer::Busy => VoteLabel::Busy,
            Answer::Forgetful(_) => VoteLabel::Quarantined,
            Answer::Failed(_) => VoteLabel::Failed,
            Answer::Silent => VoteLabel::TimedOut,
        };
        self.0[vote as usize].increment(1);
    }
}

fn describe() {
    Histogram::describe(
        WAIT,
        Unit::Seconds,
        "Duration of lock acquisition calls, by outcome",
    );
    Gauge::describe(WAITERS, Unit::Count, "Calls currently waiting for a lock");
    Gauge::describe(HOLDS, Unit::Count, "Locks currently held");
    Histogram::describe(
        MARGIN,
        Unit::Seconds,
        "Time remaining on a lease when its renewal was confirmed",
    );
    Counter::describe(LOSSES, Unit::Count, "Locks lost, by reason");
    Counter::describe(RECOVERED, Unit::Count, "Locks of dead processes released");
    Counter::describe(RESTORED, Unit::Count, "Locks restored after a loss of data");
    Counter::describe(WAKES, Unit::Count, "Waiter wakeups, by cause");
    Counter::describe(
        VOTES,
        Unit::Count,
        "Results of RedLock acquire requests, by server",
    );
    Gauge::describe(
        CONNECTED,
        Unit::Count,
        "Clients that are connected to every master",
    );
    Gauge::describe(
        GRACE,
        Unit::Count,
        "Clients with a master whose new locks are paused",
    );
    Gauge::describe(
        LEADER,
        Unit::Count,
        "Whether this process leads an election",
    );
    Counter::describe(JOB_RUNS, Unit::Count, "Runs of a job, by outcome");
    Gauge::describe(
        JOB_SUCCESS,
        Unit::Seconds,
        "Unix time of a job's last success",
    );
    Gauge::describe(
        JOB_OVERDUE,
        Unit::Seconds,
        "Unix time at which a whole period has passed without a success",
    );
    Gauge::describe(
        JOB_FAILURE,
        Unit::Seconds,
        "Unix time at which a job's latest run was last seen to have failed",
    );
    Counter::describe(
        LOOP_FAILURES,
        Unit::Count,
        "Loops of jobs and elections that an error or a panic has ended",
    );
    Histogram::describe(HOLD_TIME, Unit::Seconds, "Time for which locks were held");
    Gauge::describe(
        Age::LongestWait.as_str(),
        Unit::Seconds,
        "Duration of the longest current wait for a lock",
    );
    Gauge::describe(
        Age::OldestHold.as_str(),
        Unit::Seconds,
        "Age of the oldest lock that is currently held",
    );
    Counter::describe(RECONNECTS, Unit::Count, "Reconnections, by connection type");
}
