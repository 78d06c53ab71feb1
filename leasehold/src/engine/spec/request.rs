//! What a caller wants to acquire, and how long it will wait.

use std::time::Duration;

use super::hold::HoldSettings;
use super::kind::Kind;
use super::reply_flag::ReplyFlag;
use super::value::ValueSettings;
use crate::model::{Backoff, HoldId, LeaseTerm, Name, Owner, WaiterTtl};

/// The default time that a request gets for its reply, even if the caller's wait ends earlier.
pub(crate) const MIN_REQUEST_TIME: Duration = Duration::from_secs(1);
/// For how long a call without a time limit retries by default while the store is unavailable.
pub(crate) const DEFAULT_OUTAGE: Duration = Duration::from_secs(30);

/// The validated settings of one acquisition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct AcquireRequest {
    pub(crate) kind: Kind,
    pub(crate) name: Name,
    pub(crate) term: LeaseTerm,
    pub(crate) settings: HoldSettings,
    /// The delays of a waiter that polls instead of subscribing.
    pub(crate) polling: Option<Backoff>,
    /// For a fair lock, how long the waiter's queue entry outlives its last heartbeat. For a writer
    /// with preference, how long its intent outlives its last request.
    pub(crate) waiter_ttl: Option<WaiterTtl>,
    /// A writer waits without an intent if the ACL denies that.
    pub(crate) is_intent_optional: bool,
    /// For a mutex, whether to read its value and record its holder.
    pub(crate) value: Option<ValueSettings>,
    /// Makes the lock reentrant for this owner.
    pub(crate) owner: Option<Owner>,
    /// Further mutexes in the same slot, which are acquired atomically with `name`.
    pub(in crate::engine) extra_locks: Vec<Name>,
    /// The write hold that this read hold replaces.
    pub(in crate::engine) downgrades: Option<HoldId>,
    /// The caller's read hold, which must exist and does not exclude this write hold.
    pub(in crate::engine) upgrades: Option<HoldId>,
    /// Set whenever the call learns that it must wait, if a loop makes the call.
    pub(in crate::engine) replies: Option<ReplyFlag>,
}

impl AcquireRequest {
    pub(crate) fn new(kind: Kind, name: Name, term: LeaseTerm) -> Self {
        Self {
            kind,
            name,
            term,
            settings: HoldSettings::default(),
            polling: None,
            waiter_ttl: None,
            is_intent_optional: false,
            value: None,
            owner: None,
            extra_locks: vec![],
            downgrades: None,
            upgrades: None,
            replies: None,
        }
    }

    /// Records that the store has reported the lock as busy, or its master as in a failover grace.
    pub(in crate::engine) fn on_told_to_wait(&self) {
        if let Some(replies) = &self.replies {
            replies.set();
        }
    }

    /// Returns the TTL of the intent that this request records while it waits for readers.
    pub(in crate::engine) fn intent_ttl(&self) -> Option<WaiterTtl> {
        self.waiter_ttl.filter(|_| self.kind == Kind::Write)
    }

    /// Returns the names of all requested locks.
    pub(in crate::engine) fn names(&self) -> impl Iterator<Item = &Name> {
        std::iter::once(&self.name).chain(&self.extra_locks)
    }

    /// Returns the names of all requested locks but `name`.
    pub(in crate::engine) fn names_except<'a>(
        &'a self,
        name: &'a Name,
    ) -> impl Iterator<Item = &'a Name> {
        self.names().filter(move |other| *other != name)
    }
}

/// How long an acquisition waits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum WaitLimit {
    /// Does not wait for a busy lock. Retries failed requests for `retry`, within the call timeout.
    NoWait { retry: Duration },
    /// Waits this long in total, for a busy lock or an unavailable store.
    Timeout(Duration),
    /// Waits for a busy lock without limit, but fails if the store is unavailable for `outage`.
    Unbounded { outage: Duration },
}

impl WaitLimit {
    pub(crate) const NO_WAIT: Self = Self::NoWait {
        retry: Duration::MAX,
    };

    /// Returns `false` if the first reply ends the call.
    pub(in crate::engine) fn may_wait(self) -> bool {
        !matches!(self, Self::NoWait { .. } | Self::Timeout(Duration::ZERO))
    }

    /// Returns how long the store may be unavailable, if no other deadline applies.
    pub(in crate::engine) fn outage(self) -> Duration {
        match self {
            Self::Unbounded { outage } => outage,
            Self::NoWait { .. } | Self::Timeout(_) => Duration::MAX,
        }
    }
}
