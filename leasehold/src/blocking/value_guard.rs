//! The blocking guard of a mutex with a value.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use super::Lease;
use super::driver::Driver;
use crate::error::Result;
use crate::lock::WorkOutcome;
use crate::model::lease::LeaseState;
use crate::model::{HoldId, Token};

/// The blocking version of [`crate::ValueGuard`].
///
/// # Panics
///
/// Methods that access the store or block panic if called from an async context.
#[must_use = "the lock is released when the guard is dropped"]
#[clippy::has_significant_drop]
pub struct ValueGuard<T = Vec<u8>> {
    // Declared before `driver`, so that the release is queued before the client starts to close.
    inner: crate::ValueGuard<T>,
    driver: Arc<Driver>,
}

impl<T> ValueGuard<T> {
    pub(super) fn new(inner: crate::ValueGuard<T>, driver: &Arc<Driver>) -> Self {
        let driver = Arc::clone(driver);
        Self { inner, driver }
    }

    /// Returns the value that the acquire found, or that this guard last stored successfully.
    #[must_use]
    pub fn value(&self) -> Option<&T> {
        self.inner.value()
    }

    /// Returns `true` if the previous holder [abandoned](crate::ValueGuard::was_abandoned) the
    /// lock.
    #[must_use]
    pub fn was_abandoned(&self) -> bool {
        self.inner.was_abandoned()
    }

    /// Stores `value`, and keeps the lock.
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async [`store`](crate::ValueGuard::store).
    #[track_caller]
    pub fn store(&mut self, value: T) -> Result<()> {
        self.driver.call(self.inner.store(value))
    }

    /// Removes the value, and keeps the lock.
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async [`clear`](crate::ValueGuard::clear).
    #[track_caller]
    pub fn clear(&mut self) -> Result<()> {
        self.driver.call(self.inner.clear())
    }

    /// Stores `value` and releases the lock, atomically and in one round trip.
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async [`commit`](crate::ValueGuard::commit).
    #[track_caller]
    pub fn commit(self, value: T) -> Result<()> {
        self.driver.call(self.inner.commit(value))
    }

    /// Releases the lock without changing the value.
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async [`release`](crate::ValueGuard::release).
    #[track_caller]
    pub fn release(self) -> Result<()> {
        self.driver.call(self.inner.release())
    }

    /// Runs `work`, and then releases the lock without changing the value.
    ///
    /// See [`MutexGuard::run`](super::MutexGuard::run).
    #[track_caller]
    pub fn run<R>(self, work: impl FnOnce(Lease) -> R) -> WorkOutcome<R> {
        self.lease().run(work, self.inner.release()).outcome
    }

    /// Makes the lease last for at least `lease` from now.
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async [`extend`](crate::ValueGuard::extend).
    #[track_caller]
    pub fn extend(&self, lease: Duration) -> Result<()> {
        self.driver.call(self.inner.extend(lease))
    }

    /// Returns a view of the lease, which reports a loss.
    #[must_use]
    pub fn lease(&self) -> Lease {
        Lease::new(self.inner.lease(), &self.driver)
    }

    /// Returns `true` if the lease is still valid. This checks local state and sends no request.
    #[must_use]
    pub fn is_held(&self) -> bool {
        self.lease().is_held()
    }

    /// Returns the current state of the lease.
    #[must_use]
    pub fn state(&self) -> LeaseState {
        self.lease().state()
    }

    /// Blocks until the lock is lost.
    #[track_caller]
    pub fn lost(&self) {
        self.lease().lost();
    }

    /// Blocks for up to `wait` until the lock is lost, and returns `true` if it was lost.
    #[track_caller]
    #[must_use]
    pub fn lost_for(&self, wait: Duration) -> bool {
        self.lease().lost_for(wait)
    }

    /// Returns the name of the lock, without the client's prefix.
    #[must_use]
    pub fn name(&self) -> &str {
        self.inner.name()
    }

    /// Returns the ID of this hold.
    #[must_use]
    pub fn hold_id(&self) -> &HoldId {
        self.inner.hold_id()
    }

    /// Returns the fencing token, if the mutex is fenced.
    #[must_use]
    pub fn token(&self) -> Option<Token> {
        self.inner.token()
    }
}

impl<T> fmt::Debug for ValueGuard<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.fmt(f)
    }
}
