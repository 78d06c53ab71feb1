//! A read-only view of a lock's lease, for the blocking API.

use std::fmt;
use std::future::pending;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use super::driver::Driver;
use crate::error::Error;
use crate::model::lease::LeaseState;
use crate::store::Clock;

/// How often a thread looks at a lease when its client no longer tells.
const LOOK: Duration = Duration::from_secs(1);

/// A read-only view of a lock's lease; the blocking version of [`Lease`](crate::Lease).
///
/// A thread cannot be canceled when its lock is lost. Long-running work should check
/// [`state`](Self::state) or [`remaining`](Self::remaining) between steps, or have another thread
/// wait in [`lost`](Self::lost).
///
/// # Panics
///
/// Methods that block panic if called from an async context.
#[derive(Clone)]
pub struct Lease {
    inner: crate::Lease,
    driver: Arc<Driver>,
}

impl Lease {
    pub(super) fn new(inner: crate::Lease, driver: &Arc<Driver>) -> Self {
        Self {
            inner,
            driver: Arc::clone(driver),
        }
    }

    /// Returns the current state of the lease.
    #[must_use]
    pub fn state(&self) -> LeaseState {
        self.inner.state()
    }

    /// Returns `true` if the lease is still valid: the lock has been neither lost nor released.
    #[doc(alias = "is_valid")]
    #[must_use]
    pub fn is_held(&self) -> bool {
        self.inner.is_held()
    }

    /// Returns how long the lease stays valid without another renewal, or zero once it is lost.
    ///
    /// See the async [`remaining`](crate::Lease::remaining).
    #[doc(alias = "validity_time")]
    #[doc(alias = "getLeaseTime")]
    #[must_use]
    pub fn remaining(&self) -> Duration {
        self.inner.remaining()
    }

    /// Returns the error that is causing background renewal to fail, if any.
    ///
    /// See the async [`renewal_error`](crate::Lease::renewal_error).
    #[must_use]
    pub fn renewal_error(&self) -> Option<Error> {
        self.inner.renewal_error()
    }

    /// Blocks until the lock is lost or released, and returns `true` if it was lost.
    ///
    /// Unlike the async [`lost`](crate::Lease::lost), this also returns on release, because the
    /// thread would otherwise block forever.
    ///
    /// # Panics
    ///
    /// Panics if called from an async context.
    #[track_caller]
    pub fn lost(&self) -> bool {
        self.ended_within(Duration::MAX);
        self.state() == LeaseState::Lost
    }

    /// Blocks for up to `wait` until the lock is lost or released, and returns `true` if it was
    /// lost.
    ///
    /// # Panics
    ///
    /// Panics if called from an async context.
    #[track_caller]
    pub fn lost_for(&self, wait: Duration) -> bool {
        self.ended_within(wait);
        self.state() == LeaseState::Lost
    }

    /// Blocks until at most `margin` of the lease remains, or the lock is lost or released.
    ///
    /// See the async [`ends_within`](crate::Lease::ends_within).
    ///
    /// # Panics
    ///
    /// Panics if called from an async context.
    #[doc(alias = "expires_within")]
    #[track_caller]
    pub fn ends_within(&self, margin: Duration) {
        let near = async {
            self.inner.ends_within(margin).await;
            Ok(())
        };
        if self.driver.call(near).is_err() {
            self.run_out(|lease| lease.remaining().saturating_sub(margin));
        }
    }

    /// Waits until nothing is held any more, for no longer than `wait`.
    #[track_caller]
    fn ended_within(&self, wait: Duration) {
        let end = Clock::Boot.now().after(wait);
        let ended = async {
            let ended = self.inner.while_held(pending::<()>());
            Ok(Clock::Boot.timeout_at(end, ended).await)
        };
        if self.driver.call(ended).is_err() {
            self.run_out(|lease| lease.remaining().min(end.since(Clock::Boot.now())));
        }
    }

    /// The client is closed, so nobody renews: waits here for the end of the lease.
    fn run_out(&self, left: impl Fn(&Self) -> Duration) {
        while self.is_held() && !left(self).is_zero() {
            thread::park_timeout(left(self).min(LOOK));
        }
    }
}

impl fmt::Debug for Lease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.fmt(f)
    }
}
