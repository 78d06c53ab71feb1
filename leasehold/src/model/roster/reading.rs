//! What a [`Member`](super::Member) exchanges with the server and with its client's holds.

use std::sync::Arc;
use std::time::Duration;

use crate::model::Timestamp;

/// The server's time at the start of an era.
pub(crate) type EraId = Arc<str>;

/// A point in the history of a store.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Moment {
    pub(crate) era: EraId,
    /// In milliseconds on the server's clock.
    pub(crate) server_time: u64,
}

/// A time in which a store has lost no data.
#[derive(Clone, Debug)]
pub(crate) struct Era {
    /// When the client has read the era.
    pub(crate) seen: Moment,
    /// A restart or a failover has kept every write until then.
    pub(crate) kept: Option<Moment>,
    /// A request from this time or later has had its reply from this era or a later one.
    pub(crate) began_at: Timestamp,
    /// Even a restart that keeps part of the data ends it.
    pub(crate) ends_at_restart: bool,
    /// The client notices the next era for as long as this is in use.
    pub(crate) _watch: Arc<()>,
}

impl Era {
    /// Returns `true` if the store may have lost what it had at an `earlier` moment.
    pub(crate) fn may_lack(&self, earlier: &Moment) -> bool {
        let is_kept = |it: &Moment| it.era == earlier.era && it.server_time >= earlier.server_time;
        self.seen.era != earlier.era && !self.kept.as_ref().is_some_and(is_kept)
    }
}

/// The lease that a successful reply starts or extends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Lease {
    pub(crate) length: Duration,
    /// The request may write a key that the server has lost, and that another client still relies on.
    pub(crate) is_new: bool,
}

/// What a client tells the roster.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Question {
    pub(crate) longest_lease: Duration,
    /// The era in which the client has checked its holds. It blocks any other.
    pub(crate) checked: Option<EraId>,
    /// An era that must end, because the client has found a key missing in it.
    pub(crate) ends: Option<EraId>,
    pub(crate) has_evicted_lock: bool,
    pub(crate) report: Option<Report>,
    /// The client was in the last open roster, so it counts among those that a report waits for.
    pub(crate) is_expected: bool,
    pub(crate) has_reconnected: bool,
}

/// The last open roster that a client has read before it lost its connection.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Report {
    /// In milliseconds on the server's clock.
    pub(crate) server_time: u64,
    pub(crate) clients: u64,
    /// For how long their leases may still last.
    pub(crate) remaining: Duration,
}

/// Why an era has begun.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Cause {
    MissingRoster,
    Restart,
    RemovedLock,
}

impl Cause {
    pub(crate) const fn describe(self) -> &'static str {
        match self {
            Self::MissingRoster => "first use, a loss of data, or a slot migration",
            Self::Restart => "a restart or failover",
            Self::RemovedLock => "the server has lost a lock that is still held",
        }
    }
}

/// The state of a roster.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Reading {
    pub(crate) era: EraId,
    pub(crate) cause: Cause,
    /// The last reading that a restart or a failover has kept.
    pub(crate) kept: Option<Moment>,
    /// For how long the era stays closed if no client returns. `None` once it is open.
    pub(crate) pause: Option<Duration>,
    /// The time since the era has begun.
    pub(crate) age: Duration,
    /// The time since the era has opened, if it has.
    pub(crate) open_for: Duration,
    /// In milliseconds on the server's clock.
    pub(crate) server_time: u64,
    pub(crate) clients: u64,
    pub(crate) longest_lease: Duration,
    /// `None` unless the server has a memory limit and a policy that evicts.
    pub(crate) evictions: Option<Evictions>,
    /// The script can tell this process from an earlier one.
    pub(crate) sees_restarts: bool,
}

/// What the roster knows of the keys that a server evicts.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Evictions {
    pub(crate) count: u64,
    /// So many further evictions take no lock, because an LRU cache has older keys.
    pub(crate) harmless: u64,
    /// The time since a reading has last found other evictions than those.
    pub(crate) quiet_for: Duration,
}

/// The reply to the command that has followed an acquire in its batch.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct Trailer<'a> {
    pub(crate) open_era: Option<&'a [u8]>,
    pub(crate) evictions: Option<u64>,
}

/// An order to check the client's holds on one master.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Check {
    pub(crate) era: EraId,
    pub(super) evictions: Option<u64>,
    /// When the reading was sent that has caused this check.
    pub(super) caused_at: Timestamp,
    pub(crate) is_new_era: bool,
    /// A reconnect is the reason, and the script cannot tell whether the server has restarted.
    pub(super) is_blind: bool,
    /// The era is new, and its server is another process or has been promoted.
    pub(crate) has_new_master: bool,
    pub(crate) restore: Restore,
}

impl Check {
    /// Returns `true` if the keys may come from a snapshot, and so expire before their leases end.
    pub(crate) fn may_follow_restart(&self) -> bool {
        self.is_new_era || self.is_blind
    }
}

/// What a check does with a hold whose key is missing.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Restore {
    /// The hold is lost, because another client may have had its lock.
    Never,
    /// One attempt writes it again. If that fails, the check of the next era decides.
    Once,
    /// The attempts outlast a rival's rollback. If they fail, the hold is lost.
    Repeatedly,
    /// The same, and the hold of another client in the roster must give way. It comes from a snapshot,
    /// or from a grant that does not count.
    Displacing,
}

impl Restore {
    /// Returns `true` if the era is closed, and stays so until the check has ended.
    pub(crate) fn is_in_pause(self) -> bool {
        matches!(self, Self::Repeatedly | Self::Displacing)
    }
}

/// What a check has found.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Checked {
    pub(crate) has_restored: bool,
    /// A key is still missing, although its holder may be working.
    pub(crate) has_missing: bool,
    /// A request has failed, so the check must be repeated.
    pub(crate) is_incomplete: bool,
}
