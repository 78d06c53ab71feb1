//! RAII guards for the blocking API.

use std::fmt;
use std::fs::File;
use std::sync::Arc;
use std::time::Duration;

use super::Lease;
use super::driver::Driver;
#[cfg(doc)]
use crate::error::Error;
use crate::error::Result;
use crate::lock::WorkOutcome;
use crate::lock::guard::{self, Exclusive, Leased, Reading, Side, Writing};
use crate::model::lease::LeaseState;
use crate::model::{HoldId, Token};

/// A [`Guard`] that releases a [`Mutex`](super::Mutex) when dropped.
pub type MutexGuard = Guard<Exclusive>;

/// A [`Guard`] that releases one or more [`PermitSemaphore`](super::PermitSemaphore) permits when
/// dropped.
#[doc(alias = "SemaphorePermit")]
pub type Permit = Guard<Leased>;
/// A [`Guard`] that releases a read lock on a [`RwLock`](super::RwLock) when dropped.
#[doc(alias = "RwLockReadGuard")]
pub type ReadGuard = Guard<Reading>;

/// A [`Guard`] that releases the write lock on a [`RwLock`](super::RwLock) when dropped.
#[doc(alias = "RwLockWriteGuard")]
pub type WriteGuard = Guard<Writing>;

/// An RAII guard that releases its lock when dropped.
///
/// See the async [`Guard`](crate::guard::Guard) for guarantees. This guard can be dropped on any
/// thread, in an async context, or after its client has been dropped.
///
/// # Release
///
/// Pass your work to [`run`](Self::run), or use [`with`](super::Mutex::with) if the work is safe to
/// repeat. Like [`release`](Self::release), both release the lock and report whether it was lost.
/// Dropping the guard queues the release for the client's background thread, and an
/// [ordinary exit](crate::manual::cancelling#exiting) waits for it.
///
/// # Panics
///
/// Methods that access the store or block panic if called from an async context.
#[doc(alias = "LockGuard")]
#[must_use = "the lock is released when the guard is dropped"]
#[clippy::has_significant_drop]
pub struct Guard<S: Side> {
    // Declared before `driver`, so that the release is queued before the client starts to close.
    inner: guard::Guard<S>,
    driver: Arc<Driver>,
}

impl<S: Side> Guard<S> {
    pub(super) fn new(inner: guard::Guard<S>, driver: &Arc<Driver>) -> Self {
        Self {
            inner,
            driver: Arc::clone(driver),
        }
    }

    /// Releases the lock, returning an error if it had been lost.
    ///
    /// See the async [`release`](crate::guard::Guard::release).
    ///
    /// # Errors
    ///
    /// - [`Error::Lost`] if the lock was lost before the release.
    /// - [`Error::Timeout`], [`Error::Unavailable`] or [`Error::Refused`] if the store has not
    ///   confirmed the release yet.
    /// - [`Error::Closed`] if the client is closed.
    ///
    /// # Panics
    ///
    /// Panics if called from an async context. The lock is still released.
    #[doc(alias = "unlock")]
    #[track_caller]
    pub fn release(self) -> Result<()> {
        self.driver.call(self.inner.release())
    }

    /// Blocks until the lock is lost, returning immediately if it already is.
    ///
    /// To monitor the lock from another thread, give that thread the [`lease`](Self::lease) and
    /// call [`Lease::lost`], which also returns when the lock is released.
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

    /// Returns `true` if the lease is still valid.
    ///
    /// See the async [`is_held`](crate::guard::Guard::is_held).
    #[doc(alias = "is_valid")]
    #[must_use]
    pub fn is_held(&self) -> bool {
        self.inner.is_held()
    }

    /// Returns the current state of the lease.
    #[must_use]
    pub fn state(&self) -> LeaseState {
        self.inner.lease().state()
    }

    /// Returns the [`Lease`], which lets other code monitor the lock without owning the guard.
    #[must_use]
    pub fn lease(&self) -> Lease {
        Lease::new(self.inner.lease(), &self.driver)
    }

    /// Returns the name of the lock, without the client's prefix.
    #[doc(alias = "getName")]
    #[must_use]
    pub fn name(&self) -> &str {
        self.inner.name()
    }

    /// Returns the ID that identifies this acquisition in the store.
    #[must_use]
    pub fn hold_id(&self) -> &HoldId {
        self.inner.hold_id()
    }

    /// Returns the fencing token, or `None` if the lock was acquired without one.
    ///
    /// See the async [`token`](crate::guard::Guard::token).
    #[doc(alias = "fencing_token")]
    #[doc(alias = "getToken")]
    #[must_use]
    pub fn token(&self) -> Option<Token> {
        self.inner.token()
    }

    /// Extends a fixed lease so that it lasts for at least `lease` from now.
    ///
    /// See the async [`extend`](crate::guard::Guard::extend).
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async method.
    #[doc(alias = "renew")]
    #[doc(alias = "refresh")]
    #[doc(alias = "updateLeaseTime")]
    #[track_caller]
    pub fn extend(&self, lease: Duration) -> Result<()> {
        self.driver.call(self.inner.extend(lease))
    }

    /// Runs `work` on the calling thread, releases the lock, and reports whether it was lost.
    ///
    /// Unlike [`with`](super::Mutex::with), this returns the output even if the lock was lost. A
    /// thread cannot be canceled, so the outcome is [`Canceled`](WorkOutcome::Canceled) only if the
    /// lock was already lost, in which case `work` is not called. See the async
    /// [`run`](crate::guard::Guard::run).
    ///
    /// # Panics
    ///
    /// If `work` panics, the lock is released and the panic propagates.
    #[track_caller]
    pub fn run<T>(self, work: impl FnOnce(Lease) -> T) -> WorkOutcome<T> {
        self.lease().run(work, self.inner.release()).outcome
    }

    #[track_caller]
    pub(super) fn run_and_release<T>(self, work: impl FnOnce(Lease) -> T) -> Result<T> {
        self.lease().run(work, self.inner.release()).into_result()
    }

    /// Returns another guard for the same acquisition.
    ///
    /// See the async [`reenter`](crate::guard::Guard::reenter).
    #[doc(alias = "reentrant")]
    pub fn reenter(&self) -> Self {
        Self::new(self.inner.reenter(), &self.driver)
    }

    /// Consumes the guard without releasing the lock, and returns the hold ID.
    ///
    /// See the async [`forget`](crate::guard::Guard::forget).
    #[doc(alias = "detach")]
    #[doc(alias = "leak")]
    #[must_use]
    pub fn forget(self) -> HoldId {
        self.inner.forget()
    }

    /// Returns the file whose OS lock keeps this lock held, or `None` if the store is not local.
    ///
    /// See the async [`hold_file`](crate::guard::Guard::hold_file).
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async method.
    pub fn hold_file(&self) -> Result<Option<File>> {
        self.inner.hold_file()
    }

    /// Transfers the lock to a process that inherited its file, or releases it if there is none.
    ///
    /// Returns `true` if the lock stays held. See the async
    /// [`hand_over`](crate::guard::Guard::hand_over).
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async method.
    #[doc(alias = "transfer")]
    #[track_caller]
    pub fn hand_over(self) -> Result<bool> {
        self.driver.call(self.inner.hand_over())
    }
}

impl ReadGuard {
    /// Attempts to acquire the write lock without giving up this read lock, or fails with
    /// [`Error::Busy`] unless this guard is the sole reader.
    ///
    /// See the async [`try_upgrade`](crate::ReadGuard::try_upgrade).
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async method.
    #[doc(alias = "upgrade")]
    #[track_caller]
    pub fn try_upgrade(&self) -> Result<WriteGuard> {
        let guard = self.driver.call(self.inner.try_upgrade())?;
        Ok(WriteGuard::new(guard, &self.driver))
    }
}

impl WriteGuard {
    /// Downgrades the write lock to a read lock, without letting another writer in between.
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async [`downgrade`](crate::WriteGuard::downgrade).
    ///
    /// # Panics
    ///
    /// Panics if called from an async context. The lock is then released.
    #[track_caller]
    pub fn downgrade(self) -> Result<ReadGuard> {
        let guard = self.driver.call(self.inner.downgrade())?;
        Ok(ReadGuard::new(guard, &self.driver))
    }
}

impl<S: Side> fmt::Debug for Guard<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.fmt(f)
    }
}
