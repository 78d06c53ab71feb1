//! The identity of a hold, which exists before its first request is sent.

use std::num::NonZeroU64;
use std::sync::{Arc, OnceLock};

use super::kind::Kind;
use super::value::ValueState;
use crate::model::roster::Lease;
use crate::model::{Expiry, HoldId, LeaseTerm, Name, Timestamp, Ttl};
use crate::store::recovery::Entry;
use crate::store::{HoldFile, InFlight, RequestOptions};
use crate::telemetry::MetricLabel;

/// The optional settings that pass unchanged from an acquisition to its holds.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub(crate) struct HoldSettings {
    /// How long the lock stays busy after the grant, even if it is released earlier.
    pub(crate) min_hold: Option<Ttl>,
    /// Whether the store must issue a fencing token.
    pub(crate) fenced: bool,
    /// When the fencing token counter expires, or a semaphore that has a size.
    pub(crate) expiry: Expiry,
    /// For a permit semaphore, the most permits that may be held, and the total with which to create it.
    pub(crate) size: Option<NonZeroU64>,
    /// A new reader does not wait behind waiting writers.
    pub(crate) passes_writers: bool,
    /// No work of a caller depends on the hold, so it need not wait for the end of a pause.
    pub(crate) guards_no_work: bool,
    /// The lock belongs to an election or a job, for which long waits and holds are normal.
    pub(crate) is_long_lived: bool,
    /// The hold is one server's part of a RedLock, which outlasts the loss of a minority.
    pub(crate) is_vote: bool,
    pub(crate) metric_label: MetricLabel,
}

/// Everything that is needed to acquire, renew or release one hold.
#[derive(Clone)]
pub(crate) struct HoldSpec {
    pub(crate) kind: Kind,
    pub(crate) name: Name,
    pub(crate) id: HoldId,
    pub(crate) term: LeaseTerm,
    pub(crate) settings: HoldSettings,
    /// The end of `min_hold`. It is set when the caller gets the hold, so a rollback ignores it.
    pub(in crate::engine) min_hold_end: OnceLock<Timestamp>,
    /// The store may have a writer's intent under this ID, which a rollback must remove.
    pub(crate) records_intent: bool,
    /// The hold is adopted, and the recovery file of another process may still list it.
    pub(crate) needs_custody: bool,
    /// Exists for a mutex with a value.
    pub(crate) value: Option<Arc<ValueState>>,
    pub(crate) in_flight: Arc<InFlight>,
    /// On the local store, the file that ties the hold to this process.
    pub(crate) file: Option<Arc<HoldFile>>,
    /// On Redis, the entry in the client's recovery file that does the same.
    pub(crate) entry: Option<Arc<Entry>>,
}

impl HoldSpec {
    pub(crate) fn new(kind: Kind, name: &Name, id: HoldId, term: LeaseTerm) -> Self {
        Self {
            kind,
            name: name.clone(),
            id,
            term,
            settings: HoldSettings::default(),
            min_hold_end: OnceLock::new(),
            records_intent: false,
            needs_custody: false,
            value: None,
            in_flight: Arc::default(),
            file: None,
            entry: None,
        }
    }

    /// Returns the TTL that the first acquire sets. It covers `min_hold`, in case of a crash.
    pub(crate) fn initial_ttl(&self) -> Ttl {
        let ttl = self.term.ttl();
        self.settings
            .min_hold
            .map_or(ttl, |min_hold| ttl.max(min_hold))
    }

    /// Makes a release within `min_hold` of `now` keep the lock busy until then.
    pub(crate) fn start_min_hold(&self, now: Timestamp) {
        if let Some(min_hold) = self.settings.min_hold {
            let _ = self.min_hold_end.set(now.after(min_hold.as_duration()));
        }
    }

    /// Returns what the master's roster must cover if a request sets `ttl`. A RedLock has its own rules.
    pub(crate) fn lease(&self, ttl: Ttl, is_new: bool) -> Option<Lease> {
        let settings = &self.settings;
        (self.kind.has_lease() && !settings.is_vote && !settings.guards_no_work).then_some(Lease {
            length: ttl.as_duration(),
            is_new,
        })
    }

    /// Returns the options for a request that belongs to this hold.
    pub(crate) fn options(&self, deadline: Timestamp) -> RequestOptions {
        RequestOptions::tracked(&self.in_flight, deadline)
    }

    /// Lets other clients send a release that this one, which is ending, could not confirm.
    pub(crate) fn leave_to_recovery(&self) {
        if let Some(entry) = &self.entry {
            entry.leave();
        }
    }

    /// Removes the hold file or the entry. If the store still has the hold, it then lasts until its
    /// TTL expires, even if this process dies.
    pub(crate) fn unregister(&self) {
        if let Some(file) = &self.file {
            file.remove();
        }
        if let Some(entry) = &self.entry {
            entry.erase();
        }
    }
}
