//! The combined lease of several holds, which is valid while enough of them are.

use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};
use tokio::sync::Notify;
use tokio::sync::futures::Notified;

use super::granted::{Hold, Until};
use crate::model::lease::{End, LeaseState, LossReason};
use crate::model::quorum::{may_join, nth_largest};
use crate::sync::Mutex;

/// A set of holds of which `required` must be valid.
pub(crate) struct LeaseSet {
    required: usize,
    holds: Mutex<Vec<Arc<Hold>>>,
    added: Notify,
}

impl LeaseSet {
    pub(in crate::engine) fn new(required: usize, holds: Vec<Arc<Hold>>) -> Arc<Self> {
        Arc::new(Self {
            required,
            holds: Mutex::new(holds),
            added: Notify::new(),
        })
    }

    /// Adds a hold that was granted late, and returns `true`.
    ///
    /// Returns `false` if too few of the other holds are still valid. Another client may then have
    /// held the lock before this grant, so the grant must not make the set valid again.
    pub(in crate::engine) fn add(&self, hold: &Arc<Hold>) -> bool {
        let mut holds = self.holds.lock();
        let valid = holds.iter().filter(|hold| !hold.has_ended()).count();
        if !may_join(self.required, valid) {
            return false;
        }
        holds.retain(|hold| !hold.has_ended());
        holds.push(Arc::clone(hold));
        drop(holds);
        self.added.notify_waiters();
        true
    }

    /// Returns a future that completes once a hold is added after this call.
    pub(in crate::engine) fn added(&self) -> Notified<'_> {
        self.added.notified()
    }

    pub(crate) fn holds(&self) -> Vec<Arc<Hold>> {
        self.holds.lock().clone()
    }

    /// Returns the highest value that the required number of holds reach.
    fn quorum_value<T: Ord>(&self, value: impl Fn(&Hold) -> T) -> Option<T> {
        let holds = self.holds.lock();
        nth_largest(self.required, holds.iter().map(|hold| value(hold)))
    }

    pub(crate) fn state(&self) -> LeaseState {
        use LeaseState::{Held, Lost, Released, Uncertain};
        const WORST_TO_BEST: [LeaseState; 4] = [Lost, Released, Uncertain, Held];
        let rank = |hold: &Hold| {
            let state = hold.state();
            WORST_TO_BEST.iter().position(|other| *other == state)
        };
        WORST_TO_BEST[self.quorum_value(rank).flatten().unwrap_or(0)]
    }

    pub(crate) fn remaining(&self) -> Duration {
        self.quorum_value(Hold::remaining).unwrap_or_default()
    }

    #[cfg(feature = "__test-util")]
    pub(crate) fn deadline(&self) -> crate::model::Timestamp {
        let deadline = self.quorum_value(Hold::deadline);
        deadline.unwrap_or(crate::model::Timestamp::NEVER)
    }

    /// Returns the reason of one lost hold, if too many are lost.
    pub(crate) fn loss(&self) -> Option<LossReason> {
        self.first_failure(Hold::loss)
    }

    /// Returns how one hold ended, if too many have ended.
    pub(crate) fn end_reason(&self) -> Option<End> {
        self.first_failure(Hold::end_reason)
    }

    fn first_failure<T: Copy>(&self, failure: impl Fn(&Hold) -> Option<T>) -> Option<T> {
        let holds = self.holds.lock();
        let failures: Vec<_> = holds.iter().filter_map(|hold| failure(hold)).collect();
        let valid = holds.len() - failures.len();
        if valid < self.required {
            failures.first().copied()
        } else {
            None
        }
    }

    /// Waits until so many holds meet `condition` that the others are fewer than required.
    pub(crate) async fn wait(&self, condition: Until) {
        loop {
            // Created before the check, so that a hold that is added in between is not missed.
            let added = self.added();
            let mut others = self.holds();
            others.retain(|hold| !hold.meets(condition));
            if others.len() < self.required {
                return;
            }
            let waits = others.iter().map(|hold| hold.wait(condition));
            let mut waits: FuturesUnordered<_> = waits.collect();
            tokio::select! {
                _ = waits.next() => {}
                () = added => {}
            }
        }
    }
}
