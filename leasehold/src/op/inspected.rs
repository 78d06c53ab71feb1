//! What inspecting a lock finds.

use std::time::Duration;

use super::reply::remaining;
use crate::model::{ClientId, HoldId, LockKind};

/// The state of a lock of any kind.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Inspected {
    pub(crate) kind: LockKind,
    /// The remaining TTL that all holds share, if there is one.
    pub(crate) remaining: Option<Duration>,
    /// The holds. [`any::Inspect`](super::any::Inspect) limits their number, like that of waiters.
    pub(crate) holds: Vec<HolderEntry>,
    /// The total number of holds.
    pub(crate) holder_count: u64,
    /// The first waiters of a fair lock.
    pub(crate) waiters: Vec<HoldId>,
    /// The total number of waiters.
    pub(crate) waiter_count: u64,
    /// The subscribers of the release, which a request of its own counts.
    pub(crate) waiting_clients: Option<u64>,
    /// The value of a number, as a string so that no digit is lost.
    pub(crate) number: Option<String>,
}

impl Inspected {
    /// Describes a lock with all of its holds, and without waiters.
    pub(super) fn new(kind: LockKind, pttl: i64, holds: Vec<HolderEntry>) -> Self {
        Self {
            kind,
            remaining: remaining(pttl),
            holder_count: holds.len() as u64,
            holds,
            waiters: vec![],
            waiter_count: 0,
            waiting_clients: None,
            number: None,
        }
    }

    /// Returns the exclusive or shared hold with the ID `hold`, if the store certainly has it.
    pub(crate) fn find(&self, hold: &HoldId, exclusive: bool) -> Option<&HolderEntry> {
        let is_match = |entry: &&HolderEntry| entry.id == *hold && entry.exclusive == exclusive;
        self.holds
            .iter()
            .find(is_match)
            .filter(|entry| entry.is_certain)
    }

    /// Returns the Leasehold clients of the holders and waiters.
    pub(crate) fn clients(&self) -> impl Iterator<Item = ClientId> {
        let holds = self.holds.iter().map(|hold| &hold.id);
        holds.chain(&self.waiters).filter_map(ClientId::of)
    }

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
    /// The entry proves that `id` holds the lock. It does not if the stored value had to be escaped
    /// to become `id`, or if a reader has no lease key, so that `remaining` is an upper bound.
    pub(super) is_certain: bool,
}

impl HolderEntry {
    pub(super) fn exclusive(id: HoldId, count: u64) -> Self {
        Self {
            id,
            count,
            exclusive: true,
            remaining: None,
            is_certain: true,
        }
    }
}
