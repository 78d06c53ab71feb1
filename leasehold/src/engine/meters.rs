//! Measurements, for whatever recorder the program has installed. Feature `metrics`.

use std::fmt;
use std::time::Duration;

use metrics::{Counter, Gauge, Histogram, Unit, counter, gauge, histogram};

use super::observe::{Cause, Ended, Loss, Vote};
use crate::store::observe::RECONNECTS;

const WAIT: &str = "leasehold_wait_seconds";
const WAITERS: &str = "leasehold_waiters";
const HOLDS: &str = "leasehold_holds";
const MARGIN: &str = "leasehold_renewal_margin_seconds";
const LOSSES: &str = "leasehold_losses_total";
const WAKES: &str = "leasehold_wakes_total";
const VOTES: &str = "leasehold_votes_total";

/// The measurements of one client. Made once, so that none costs a look-up later.
pub(crate) struct Meters {
    waits: [Histogram; Ended::ALL.len()],
    waiters: Gauge,
    holds: Gauge,
    margin: Histogram,
    losses: [Counter; Loss::ALL.len()],
    wakes: [Counter; Cause::ALL.len()],
}

impl Meters {
    pub(crate) fn new(store: &'static str) -> Self {
        describe();
        let wait = |ended: Ended| histogram!(WAIT, "store" => store, "outcome" => ended.word());
        let loss = |loss: Loss| counter!(LOSSES, "store" => store, "reason" => loss.word());
        let wake = |cause: Cause| counter!(WAKES, "store" => store, "cause" => cause.word());
        Self {
            waits: Ended::ALL.map(wait),
            waiters: gauge!(WAITERS, "store" => store),
            holds: gauge!(HOLDS, "store" => store),
            margin: histogram!(MARGIN, "store" => store),
            losses: Loss::ALL.map(loss),
            wakes: Cause::ALL.map(wake),
        }
    }

    pub(crate) fn waited(&self, ended: Ended, wait: Duration) {
        self.waits[ended as usize].record(wait);
    }

    pub(crate) fn waiters(&self, change: f64) {
        self.waiters.increment(change);
    }

    pub(crate) fn holds(&self, change: f64) {
        self.holds.increment(change);
    }

    pub(crate) fn renewed(&self, margin: Duration) {
        self.margin.record(margin);
    }

    pub(crate) fn lost(&self, loss: Loss) {
        self.losses[loss as usize].increment(1);
    }

    pub(crate) fn woken(&self, cause: Cause) {
        self.wakes[cause as usize].increment(1);
    }
}

/// What one server of a lock of several has answered.
pub(crate) struct Votes([Counter; Vote::ALL.len()]);

impl Votes {
    pub(super) fn new(store: &'static str, number: usize) -> Self {
        let server = (number + 1).to_string();
        let count = |vote: Vote| {
            let labels = [
                ("store", store.to_owned()),
                ("server", server.clone()),
                ("answer", vote.word().to_owned()),
            ];
            counter!(VOTES, &labels)
        };
        Self(Vote::ALL.map(count))
    }

    pub(crate) fn count(&self, vote: Vote) {
        self.0[vote as usize].increment(1);
    }
}

impl fmt::Debug for Meters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Meters").finish_non_exhaustive()
    }
}

/// Says what each name means. The manual's `observing` says it at length.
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
