//! Status snapshots of locks, semaphores, latches and counters.

use std::time::Duration;

use super::Holder;
use crate::engine::MutexHolder;
use crate::model::{HoldId, LockKind};
use crate::op::{any, rw};

/// A snapshot of a lock's holders and waiters, or of the value of a semaphore, latch or counter.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Status {
    /// The name of the lock, without the client's prefix.
    pub name: String,
    /// The kind of lock, as inferred from the stored data.
    pub kind: LockKind,
    /// The holders and their client details. The list may be truncated to about 100 entries.
    pub holders: Vec<Holder>,
    /// The total number of holders or acquired permits, including any omitted from `holders`.
    pub holding: u64,
    /// The remaining TTL that the holders share, or `None` if there is no expiry.
    pub remaining: Option<Duration>,
    /// The first 100 waiters of a fair mutex, in queue order. This is empty for other kinds, whose
    /// waiters the store does not track.
    pub waiters: Vec<Holder>,
    /// The total number of waiters of a fair mutex, including any omitted from `waiters`.
    pub waiting: u64,
    /// A semaphore's available permits, a latch's remaining count, or a counter's value. It is a
    /// string to preserve precision.
    #[doc(alias = "value")]
    pub number: Option<String>,
}

impl Status {
    /// Returns `true` if the store records no holder.
    ///
    /// This is the case for a [`Number`](LockKind::Number), and for a fair mutex that has only
    /// waiters.
    #[must_use]
    pub fn is_free(&self) -> bool {
        self.holding == 0
    }

    pub(super) fn of_mutex(name: &str, kind: LockKind, holder: MutexHolder) -> Self {
        let remaining = holder.remaining;
        Self::held(
            name,
            kind,
            Holder::unknown(holder.id, holder.count),
            remaining,
        )
    }

    /// None for a lock that is free. The writer comes first.
    pub(crate) fn read_rw(name: &str, seen: rw::Inspected) -> Option<Self> {
        let holder = |seen: rw::HoldState| Holder {
            exclusive: seen.writes,
            // A writer's is that of the lock.
            remaining: seen.remaining.filter(|_| !seen.writes),
            ..Holder::unknown(seen.hold, seen.count)
        };
        let mut holders: Vec<_> = seen.holds.into_iter().map(holder).collect();
        holders.sort_by_key(|holder| !holder.exclusive);
        let first = holders.first().cloned()?;
        Some(Self {
            holding: holders.len() as u64,
            holders,
            ..Self::held(name, LockKind::ReadWrite, first, seen.remaining)
        })
    }

    pub(crate) fn read_any(name: &str, seen: any::Inspected) -> Self {
        let waiter = |hold: HoldId| Holder::unknown(hold, 0);
        let holder = |held: any::HolderEntry| Holder {
            exclusive: held.exclusive,
            remaining: held.remaining,
            ..Holder::unknown(held.id, held.count)
        };
        Self {
            name: name.to_owned(),
            kind: seen.kind,
            holders: seen.holds.into_iter().map(holder).collect(),
            holding: seen.holder_count,
            remaining: seen.remaining,
            waiters: seen.waiters.into_iter().map(waiter).collect(),
            waiting: seen.waiter_count,
            number: seen.number,
        }
    }

    /// A lock with one holder.
    fn held(name: &str, kind: LockKind, holder: Holder, remaining: Option<Duration>) -> Self {
        Self {
            name: name.to_owned(),
            kind,
            holders: vec![holder],
            holding: 1,
            remaining,
            waiters: vec![],
            waiting: 0,
            number: None,
        }
    }

    /// Everybody of whom it tells.
    pub(crate) fn people(&mut self) -> impl Iterator<Item = &mut Holder> {
        self.holders.iter_mut().chain(&mut self.waiters)
    }
}
