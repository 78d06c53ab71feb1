//! The guard of an elected leader.

use std::fmt;
use std::fs::File;

use super::leadership::Leadership;
use super::lease::Lease;
use super::outcome::WorkOutcome;
use crate::engine::OwnedHold;
use crate::engine::election::Elected;
use crate::engine::succession::{EndReason, TermEnd};
#[cfg(doc)]
use crate::error::Error;
use crate::error::Result;
use crate::model::lease::LeaseState;
use crate::model::{HoldId, Token};

/// An RAII guard for the leadership of an [`Election`](crate::Election). Dropping it resigns.
///
/// Like a lock, the leadership can be lost while the guard exists. Watch [`lost`](Self::lost), or
/// let [`Election::run`](crate::Election::run) cancel the work. If a delayed write could cause
/// damage, have the resource check the [`term`](Self::term).
#[must_use = "the leader resigns when the guard is dropped"]
#[clippy::has_significant_drop]
pub struct LeaderGuard {
    pub(super) owned: OwnedHold,
    pub(super) leadership: Leadership,
    end: TermEnd,
}

impl LeaderGuard {
    pub(super) fn new(
        Elected {
            owned,
            publisher,
            end,
        }: Elected,
    ) -> Self {
        let leadership = Leadership::new(publisher);
        Self {
            owned,
            leadership,
            end,
        }
    }

    /// Returns the term: a [fencing token](crate::manual::fencing) that is greater than that of
    /// every earlier leader.
    #[doc(alias = "token", alias = "epoch")]
    #[must_use]
    pub fn term(&self) -> Token {
        self.leadership.term()
    }

    /// Publishes a new value of up to 4096 bytes, without starting a new term.
    ///
    /// Of concurrent calls, the one that started last wins.
    ///
    /// # Errors
    ///
    /// - [`Error::Config`] if `value` is too long. The previous value stays.
    /// - [`Error::Lost`] if the leadership is lost.
    /// - Another [`Error`] if the store did not confirm the request. The client then publishes the
    ///   value in the background, for as long as it is the leader.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped after its first poll, the client publishes the value in the
    /// background, within about 10 seconds.
    #[doc(alias = "proclaim")]
    pub async fn set_value(&self, value: &str) -> Result<()> {
        self.leadership.set_value(value).await
    }

    /// Ends the leadership, so that another candidate can be elected.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`MutexGuard::release`](crate::MutexGuard::release), including
    /// [`Error::Lost`] if the leadership was already lost.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the client resigns in the background.
    #[doc(alias = "release", alias = "step_down")]
    pub async fn resign(self) -> Result<()> {
        let mut end = self.end;
        let result = self.owned.release().await;
        end.reason = result
            .as_ref()
            .map_or(EndReason::Yielded, |()| EndReason::Released);
        result
    }

    /// Resigns, and makes the next campaign pause even if nobody is waiting.
    pub(crate) async fn step_down(self) {
        let mut end = self.end;
        end.reason = EndReason::Yielded;
        // An unconfirmed release continues in the background.
        let _ = self.owned.release_in_loop().await;
    }

    /// Returns `true` if the lease is still valid. This checks local state and sends no request.
    #[doc(alias = "hasLeadership", alias = "is_held")]
    #[must_use]
    pub fn is_leader(&self) -> bool {
        self.lease().is_held()
    }

    /// Waits until the leadership is lost, returning immediately if it already is.
    ///
    /// # Cancel safety
    ///
    /// This method is cancel safe.
    pub async fn lost(&self) {
        self.lease().lost().await;
    }

    /// Runs `work`, canceling it if the leadership is lost first.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Lease::while_held`].
    pub fn while_held<T>(&self, work: impl Future<Output = T>) -> impl Future<Output = Result<T>> {
        self.lease().limit(work)
    }

    /// Runs `work` once, canceling it if the leadership is lost, and then resigns.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future cancels `work` and resigns.
    pub async fn run<T>(self, work: impl AsyncFnOnce(Lease) -> T) -> WorkOutcome<T> {
        self.lease()
            .run(work, self.resign(), |scoped| scoped.outcome)
            .await
    }

    /// Returns the [`Lease`], which lets other code monitor the leadership without the guard.
    #[must_use]
    pub fn lease(&self) -> Lease {
        self.leadership.lease()
    }

    /// Returns the current state of the lease.
    #[must_use]
    pub fn state(&self) -> LeaseState {
        self.lease().state()
    }

    /// Returns the name of the election, without the client's prefix.
    #[must_use]
    pub fn name(&self) -> &str {
        self.owned.name()
    }

    /// Returns the ID with which this leader holds the election's lock.
    #[must_use]
    pub fn hold_id(&self) -> &HoldId {
        self.owned.hold().id()
    }

    /// Returns the file whose OS lock keeps this leader elected, or `None` if the store is not
    /// local.
    ///
    /// If this process dies, the leadership lasts until every process that inherited the file
    /// descriptor has closed it.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Unavailable`] if the file descriptor cannot be duplicated.
    pub fn hold_file(&self) -> Result<Option<File>> {
        self.owned.hold_file()
    }
}

impl fmt::Debug for LeaderGuard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LeaderGuard")
            .field("name", &self.name())
            .field("hold", self.hold_id())
            .field("term", &self.term())
            .field("remaining", &self.lease().remaining())
            .finish()
    }
}
