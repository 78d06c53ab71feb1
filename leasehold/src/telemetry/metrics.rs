//! Records metrics with the application's recorder. Requires the `metrics` feature.

use std::time::Duration;

use metrics::{Counter, Gauge, Histogram, Unit, counter, gauge, histogram};

use super::labels::{AcquireOutcome, LossLabel, VoteLabel, WakeCause};
use super::relay::relay;
use crate::error::Answer;

const WAIT: &str = "leasehold_wait_seconds";
const WAITERS: &str = "leasehold_waiters";
const HOLDS: &str = "leasehold_holds";
const MARGIN: &str = "leasehold_renewal_margin_seconds";
const LOSSES: &str = "leasehold_losses_total";
const RECOVERED: &str = "leasehold_recovered_total";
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
const HOLD_TIME: &str = "leasehold_hold_seconds";

/// One client's metrics, registered once so that recording needs no lookup.
///
/// Rare counters are looked up at each change: an exporter can drop an idle series, and a stored
/// handle does not bring it back.
#[derive(Debug)]
pub(super) struct Metrics {
    waits: [Histogram; AcquireOutcome::ALL.len()],
    waiters: Gauge,
    holds: Gauge,
    hold_time: Histogram,
    margin: Histogram,
    store: &'static str,
    wakes: [Counter; WakeCause::ALL.len()],
}

impl Metrics {
    pub(super) fn new(store: &'static str) -> Self {
        describe();
        for reason in LossLabel::ALL {
            losses(store, reason).increment(0);
        }
        counter!(RECOVERED, "store" => store).increment(0);
        Self {
            waits: AcquireOutcome::ALL
                .map(|outcome| histogram!(WAIT, "store" => store, "outcome" => outcome.as_str())),
            waiters: gauge!(WAITERS, "store" => store),
            holds: gauge!(HOLDS, "store" => store),
            hold_time: histogram!(HOLD_TIME, "store" => store),
            margin: histogram!(MARGIN, "store" => store),
            store,
            wakes: WakeCause::ALL
                .map(|cause| counter!(WAKES, "store" => store, "cause" => cause.as_str())),
        }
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

    pub(super) fn renewed(&self, margin: Duration) {
        self.margin.record(margin);
    }

    pub(super) fn lost(&self, reason: LossLabel) {
        losses(self.store, reason).increment(1);
    }

    pub(super) fn recovered(&self) {
        counter!(RECOVERED, "store" => self.store).increment(1);
    }

    pub(super) fn woken(&self, cause: WakeCause) {
        self.wakes[cause as usize].increment(1);
    }
}

fn losses(store: &'static str, reason: LossLabel) -> Counter {
    counter!(LOSSES, "store" => store, "reason" => reason.as_str())
}

pub(super) fn count_reconnect(connection: &'static str) {
    counter!(RECONNECTS, "connection" => connection).increment(1);
}

pub(super) fn count_job_runs(store: &'static str, lock: &str, outcome: &'static str, runs: u64) {
    let lock = lock.to_owned();
    counter!(JOB_RUNS, "store" => store, "lock" => lock, "outcome" => outcome).increment(runs);
}

pub(super) fn set_job_times(store: &'static str, lock: &str, times: [Option<u64>; 3]) {
    for (name, time) in [JOB_SUCCESS, JOB_OVERDUE, JOB_FAILURE]
        .into_iter()
        .zip(times)
    {
        let gauge = gauge!(name, "store" => store, "lock" => lock.to_owned());
        if let Some(time) = time {
            gauge.set(Duration::from_millis(time));
        }
    }
}

/// Adds one to a gauge while it is set. Several clients can share the gauge.
pub(crate) struct Presence {
    gauge: Gauge,
    is_set: bool,
}

impl Presence {
    pub(crate) fn connected(server: String) -> Self {
        Self::new(gauge!(CONNECTED, "server" => server))
    }

    pub(crate) fn in_grace(server: String) -> Self {
        Self::new(gauge!(GRACE, "server" => server))
    }

    pub(super) fn leader(store: &'static str, lock: &str) -> Self {
        Self::new(gauge!(LEADER, "store" => store, "lock" => lock.to_owned()))
    }

    fn new(gauge: Gauge) -> Self {
        // Some recorders export only the series that have been written.
        gauge.increment(0);
        Self {
            gauge,
            is_set: false,
        }
    }

    pub(crate) fn set(&mut self, is_set: bool) {
        if std::mem::replace(&mut self.is_set, is_set) != is_set {
            let gauge = self.gauge.clone();
            relay(move || gauge.increment(if is_set { 1.0 } else { -1.0 }));
        }
    }
}

impl Drop for Presence {
    fn drop(&mut self) {
        self.set(false);
        let gauge = std::mem::replace(&mut self.gauge, Gauge::noop());
        relay(move || drop(gauge));
    }
}

/// Counts the votes of one RedLock server.
#[derive(Debug)]
pub(crate) struct VoteCounters([Counter; VoteLabel::ALL.len()]);

impl VoteCounters {
    pub(super) fn new(store: &'static str, index: usize) -> Self {
        Self(VoteLabel::ALL.map(|vote| {
            let server = (index + 1).to_string();
            counter!(VOTES, "store" => store, "server" => server, "answer" => vote.as_str())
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
    metrics::describe_histogram!(
        WAIT,
        Unit::Seconds,
        "Duration of lock acquisition calls, by outcome"
    );
    metrics::describe_gauge!(WAITERS, Unit::Count, "Calls currently waiting for a lock");
    metrics::describe_gauge!(HOLDS, Unit::Count, "Locks currently held");
    metrics::describe_histogram!(
        MARGIN,
        Unit::Seconds,
        "Time remaining on a lease when its renewal was confirmed"
    );
    metrics::describe_counter!(LOSSES, Unit::Count, "Locks lost, by reason");
    metrics::describe_counter!(RECOVERED, Unit::Count, "Locks of dead processes released");
    metrics::describe_counter!(WAKES, Unit::Count, "Waiter wakeups, by cause");
    metrics::describe_counter!(
        VOTES,
        Unit::Count,
        "Results of RedLock acquire requests, by server"
    );
    metrics::describe_gauge!(
        CONNECTED,
        Unit::Count,
        "Clients that are connected to every master"
    );
    metrics::describe_gauge!(
        GRACE,
        Unit::Count,
        "Clients with a master in its failover grace"
    );
    metrics::describe_gauge!(
        LEADER,
        Unit::Count,
        "Whether this process leads an election"
    );
    metrics::describe_counter!(JOB_RUNS, Unit::Count, "Runs of a job, by outcome");
    metrics::describe_gauge!(
        JOB_SUCCESS,
        Unit::Seconds,
        "Unix time of a job's last success"
    );
    metrics::describe_gauge!(
        JOB_OVERDUE,
        Unit::Seconds,
        "Unix time at which a whole period has passed without a success"
    );
    metrics::describe_gauge!(
        JOB_FAILURE,
        Unit::Seconds,
        "Unix time at which a job's latest run was last seen to have failed"
    );
    metrics::describe_histogram!(HOLD_TIME, Unit::Seconds, "Time for which locks were held");
    metrics::describe_counter!(RECONNECTS, Unit::Count, "Reconnections, by connection type");
}
