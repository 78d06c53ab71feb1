//! The guard of an elected leader, for the blocking API.

use std::fmt;
use std::fs::File;
use std::sync::Arc;
use std::time::Duration;

use super::Lease;
use super::driver::Driver;
use crate::error::Result;
use crate::lock::WorkOutcome;
use crate::model::lease::LeaseState;
use crate::model::{HoldId, Token};

/// An RAII guard for the leadership of an [`Election`](super::Election). Dropping it resigns.
///
/// See the async [`LeaderGuard`](crate::LeaderGuard).
///
/// # Panics
///
/// Methods that access the store or block panic if called from an async context.
#[must_use = "the leader resigns when the guard is dropped"]
#[clippy::has_significant_drop]
pub struct LeaderGuard {
    // Declared before `driver`, so that the release is queued before the client starts to close.
    inner: crate::LeaderGuard,
    driver: Arc<Driver>,
}

impl LeaderGuard {
    pub(super) fn new(inner: crate::LeaderGuard, driver: &Arc<Driver>) -> Self {
        let driver = Arc::clone(driver);
        Self { inner, driver }
    }

    /// Returns the term: a [fencing token](crate::manual::fencing) that is greater than that of
    /// every earlier leader.
    #[doc(alias = "token", alias = "epoch")]
    #[must_use]
    pub fn term(&self) -> Token {
        self.inner.term()
    }

    /// Publishes a new value of up to 4096 bytes, without starting a new term.
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async [`set_value`](crate::LeaderGuard::set_value).
    #[doc(alias = "proclaim")]
    #[track_caller]
    pub fn set_value(&self, value: &str) -> Result<()> {
        self.driver.call(self.inner.set_value(value))
    }

    /// Ends the leadership, so that another candidate can be elected.
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async [`resign`](crate::LeaderGuard::resign).
    ///
    /// # Panics
    ///
    /// Panics if called from an async context. The leader still resigns.
    #[doc(alias = "release", alias = "step_down")]
    #[track_caller]
    pub fn resign(self) -> Result<()> {
        self.driver.call(self.inner.resign())
    }

    /// Resigns, and makes the next campaign pause even if nobody is waiting.
    #[track_caller]
    pub(super) fn step_down(self) {
        let step_down = self.inner.step_down();
        // This fails only if the client is closed, which the next campaign reports.
        let _ = self.driver.call(async {
            step_down.await;
            Ok(())
        });
    }

    /// Returns `true` if the lease is still valid. This checks local state and sends no request.
    #[doc(alias = "hasLeadership", alias = "is_held")]
    #[must_use]
    pub fn is_leader(&self) -> bool {
        self.inner.is_leader()
    }

    /// Blocks until the leadership is lost, returning immediately if it already is.
    #[track_caller]
    pub fn lost(&self) {
        self.lease().lost();
    }

    /// Blocks for up to `wait` until the leadership is lost, and returns `true` if it was lost.
    #[track_caller]
    #[must_use]
    pub fn lost_for(&self, wait: Duration) -> bool {
        self.lease().lost_for(wait)
    }

    /// Calls `work` once, and then resigns. A loss does not stop `work`, which must check the
    /// lease.
    #[track_caller]
    pub fn run<T>(self, work: impl FnOnce(Lease) -> T) -> WorkOutcome<T> {
        self.lease().run(work, self.inner.resign()).outcome
    }

    /// Returns the [`Lease`], which lets other code monitor the leadership without the guard.
    #[must_use]
    pub fn lease(&self) -> Lease {
        Lease::new(self.inner.lease(), &self.driver)
    }

    /// Returns the current state of the lease.
    #[must_use]
    pub fn state(&self) -> LeaseState {
        self.lease().state()
    }

    /// Returns the name of the election, without the client's prefix.
    #[must_use]
    pub fn name(&self) -> &str {
        self.inner.name()
    }

    /// Returns the ID with which this leader holds the election's lock.
    #[must_use]
    pub fn hold_id(&self) -> &HoldId {
        self.inner.hold_id()
    }

    /// Returns the file whose OS lock keeps this leader elected, or `None` if the store is not
    /// local.
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async [`hold_file`](crate::LeaderGuard::hold_file).
    pub fn hold_file(&self) -> Result<Option<File>> {
        self.inner.hold_file()
    }
}

impl fmt::Debug for LeaderGuard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.fmt(f)
    }
}
