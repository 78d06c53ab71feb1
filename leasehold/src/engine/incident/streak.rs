//! Decides when a client has waited for one lock for too long.
//!
//! A *streak* is a time in which the client's calls wait for the lock or give up on it. It ends when a
//! call gets the lock and no other is waiting, or after [`MAX_GAP`] without a waiting call. A call that
//! gets the lock after a short wait shows that the lock is only busy, so the streak starts over.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::model::Timestamp;

/// How long a wait, or a streak of them, may last before the client warns.
pub(super) const LONG_WAIT: Duration = Duration::from_secs(60);
const SHORT_WAIT: Duration = Duration::from_secs(1);
/// With this gap, it takes at least three short calls to cause a warning.
const MAX_GAP: Duration = Duration::from_secs(LONG_WAIT.as_secs() / 2);

/// A time, and a number that is unique within the client.
pub(super) type Key = (Timestamp, u64);

pub(super) struct Streak {
    number: u64,
    pub(super) since: Timestamp,
    /// When each waiting call has begun to wait.
    pub(super) waiters: BTreeSet<Key>,
    /// When a call has last stopped waiting.
    last_end: Timestamp,
    last_success: Option<Timestamp>,
    pub(super) reported_at: Option<Timestamp>,
}

impl Streak {
    pub(super) fn new((since, number): Key) -> Self {
        Self {
            number,
            since,
            waiters: BTreeSet::new(),
            last_end: since,
            last_success: None,
            reported_at: None,
        }
    }

    /// Records that a call has stopped waiting. Returns `false` if that ends the streak.
    pub(super) fn on_end(&mut self, waiter: Key, has_succeeded: bool, now: Timestamp) -> bool {
        self.waiters.remove(&waiter);
        self.last_end = now;
        if !has_succeeded {
            return true;
        }
        let Some(&(longest_since, _)) = self.waiters.first() else {
            return false;
        };
        self.last_success = Some(now);
        if now.since(waiter.0) < SHORT_WAIT {
            self.since = longest_since;
        }
        true
    }

    /// Returns when the minute before the next warning has begun.
    ///
    /// After a warning, another is due only once no call has got the lock for [`LONG_WAIT`]. The first
    /// may have named a healthy holder of a hot lock.
    pub(super) fn start(&self) -> Option<Timestamp> {
        match self.reported_at {
            Some(reported_at) if reported_at >= self.since => self
                .last_success
                .filter(|at| at.after(LONG_WAIT) > reported_at),
            _ => Some(self.since),
        }
    }

    /// Returns when to warn, unless a call begins or ends first.
    pub(super) fn warning(&self) -> Option<Key> {
        let due = self.start()?.after(LONG_WAIT);
        (!self.waiters.is_empty() || self.last_end >= due).then_some((due, self.number))
    }

    /// Returns when the streak ends, if no call is waiting.
    pub(super) fn end(&self) -> Option<Key> {
        self.waiters
            .is_empty()
            .then(|| (self.last_end.after(MAX_GAP), self.number))
    }
}
