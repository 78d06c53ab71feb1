//! What inspecting a lock finds.

use std::time::Duration;

use crate::model::{HoldId, LockKind};

/// The state of a lock of any kind.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Inspected {
    pub(crate) kind: LockKind,
    /// The remaining TTL that all holds share, if there is one.
    pub(crate) remaining: Option<Duration>,
    /// The holds, which may be only the first ones.
    pub(crate) holds: Vec<HolderEntry>,
    /// The total number of holds.
    pub(crate) holder_count: u64,
    /// The first waiters of a fair lock.
    pub(crate) waiters: Vec<HoldId>,
    /// The total number of waiters.
    pub(crate) waiter_count: u64,
    /// The value of a number, as a string so that no digit is lost.
    pub(crate) number: Option<String>,
}

impl Inspected {
    pub(crate) fn is_truncated(&self) -> bool {
        self.holder_count > self.holds.len() as u64
    }

    pub(crate) fn may_have(&self, hold: &HoldId) -> bool {
        self.is_truncated() || self.holds.iter().any(|entry| entry.id == *hold)
    }
}

/// One hold of a lock of any kind.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct HolderEntry {
    pub(crate) id: HoldId,
    pub(crate) count: u64,
    /// Whether the hold excludes all others.
    pub(crate) exclusive: bool,
    /// The remaining TTL, if the hold has one of its own.
    pub(crate) remaining: Option<Duration>,
}
