//! Records metrics with the application's recorder. Requires the `metrics` feature.

use std::time::Duration;

use metrics::{Counter, Gauge, Histogram, Unit, counter, gauge, histogram};

use super::labels::{AcquireOutcome, LossLabel, VoteLabel, WakeCause};
use crate::error::Answer;

const WAIT: &str = "leasehold_wait_seconds";
const WAITERS: &str = "leasehold_waiters";
const HOLDS: &str = "leasehold_holds";
const MARGIN: &str = "leasehold_renewal_margin_seconds";
const LOSSES: &str = "leasehold_losses_total";
const WAKES: &str = "leasehold_wakes_total";
const VOTES: &str = "leasehold_votes_total";
const RECONNECTS: &str = "leasehold_reconnects_total";

/// One client's metrics, registered once so that recording needs no lookup.
#[derive(Debug)]
pub(super) struct Metrics {
    waits: [Histogram; AcquireOutcome::ALL.len()],
    waiters: Gauge,
    holds: Gauge,
    margin: Histogram,
    losses: [Counter; LossLabel::ALL.len()],
    wakes: [Counter; WakeCause::ALL.len()],
}

impl Metrics {
    pub(super) fn new(store: &'static str) -> Self {
        describe();
        Self {
            waits: AcquireOutcome::ALL
                .map(|outcome| histogram!(WAIT, "store" => store, "outcome" => outcome.as_str())),
            waiters: gauge!(WAITERS, "store" => store),
            holds: gauge!(HOLDS, "store" => store),
            margin: histogram!(MARGIN, "store" => store),
            losses: LossLabel::ALL
                .map(|reason| counter!(LOSSES, "store" => store, "reason" => reason.as_str())),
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

    pub(super) fn renewed(&self, margin: Duration) {
        self.margin.record(margin);
    }

    pub(super) fn lost(&self, reason: LossLabel) {
        self.losses[reason as usize].increment(1);
    }

    pub(super) fn woken(&self, cause: WakeCause) {
        self.wakes[cause as usize].increment(1);
    }
}

pub(super) fn count_reconnect(connection: &'static str) {
    counter!(RECONNECTS, "connection" => connection).increment(1);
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
    metrics::describe_counter!(WAKES, Unit::Count, "Waiter wakeups, by cause");
    metrics::describe_counter!(
        VOTES,
        Unit::Count,
        "Results of RedLock acquire requests, by server"
    );
    metrics::describe_counter!(RECONNECTS, Unit::Count, "Reconnections, by connection type");
}
