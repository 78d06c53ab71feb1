//! The blocking read-write lock.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use super::driver::Driver;
use super::try_with::try_with;
use super::{Interrupt, Lease, ReadGuard, WriteGuard};
use crate::error::Result;
use crate::lock::{Holder, LockOptions, Status, setters};
use crate::model::HoldId;
#[cfg(doc)]
use crate::model::Owner;
use crate::model::owner::Identity;

/// A blocking distributed lock that allows many readers or one writer.
///
/// See the async [`RwLock`](crate::RwLock) for guarantees and limitations. The lock is not
/// reentrant by default: a thread deadlocks if it requests the write lock while holding a read
/// lock.
///
/// # Panics
///
/// Methods that access the store panic if called from an async context.
///
/// # Examples
///
/// ```
/// # fn main() -> leasehold::Result<()> {
/// let client = leasehold::blocking::Client::memory();
/// let prices = client.rw_lock("lock:prices");
/// let (first, second) = (prices.read()?, prices.read()?);
/// assert!(matches!(prices.try_write(), Err(leasehold::Error::Busy)));
/// first.release()?;
/// second.release()?;
/// prices.write()?.downgrade()?.release()?;
/// # Ok(())
/// # }
/// ```
#[doc(alias = "RReadWriteLock")]
#[derive(Clone)]
pub struct RwLock {
    pub(super) inner: crate::RwLock,
    pub(super) driver: Arc<Driver>,
}

impl RwLock {
    pub(super) fn new(inner: crate::RwLock, driver: &Arc<Driver>) -> Self {
        let driver = Arc::clone(driver);
        Self { inner, driver }
    }

    /// Acquires a shared read lock, blocking until there is no writer.
    ///
    /// This also waits behind a waiting writer that has [preference](crate::RwLock::prefer_writers).
    ///
    /// To cancel the wait from another thread, use
    /// [`read_interruptibly`](Self::read_interruptibly).
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async [`read`](crate::RwLock::read).
    #[doc(alias = "readLock")]
    #[track_caller]
    pub fn read(&self) -> Result<ReadGuard> {
        let guard = self.driver.call(self.inner.read())?;
        Ok(ReadGuard::new(guard, &self.driver))
    }

    /// Acquires the exclusive write lock, blocking until there is no other reader or writer.
    ///
    /// To cancel the wait from another thread, use
    /// [`write_interruptibly`](Self::write_interruptibly).
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async [`write`](crate::RwLock::write).
    #[doc(alias = "writeLock")]
    #[track_caller]
    pub fn write(&self) -> Result<WriteGuard> {
        let guard = self.driver.call(self.inner.write())?;
        Ok(WriteGuard::new(guard, &self.driver))
    }

    /// Attempts to acquire a read lock without waiting, or fails with [`Busy`](crate::Error::Busy)
    /// if a writer holds the lock or waits for it with [preference](crate::RwLock::prefer_writers).
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async [`try_read`](crate::RwLock::try_read).
    #[doc(alias = "tryLock")]
    #[track_caller]
    pub fn try_read(&self) -> Result<ReadGuard> {
        let guard = self.driver.call(self.inner.try_read())?;
        Ok(ReadGuard::new(guard, &self.driver))
    }

    /// Attempts to acquire the write lock without waiting, or fails with
    /// [`Busy`](crate::Error::Busy) if there is another reader or writer.
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async [`try_write`](crate::RwLock::try_write).
    #[doc(alias = "tryLock")]
    #[track_caller]
    pub fn try_write(&self) -> Result<WriteGuard> {
        let guard = self.driver.call(self.inner.try_write())?;
        Ok(WriteGuard::new(guard, &self.driver))
    }

    /// Waits up to `wait` to acquire a read lock, or fails with [`Busy`](crate::Error::Busy) if the
    /// lock is still busy.
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async [`try_read_for`](crate::RwLock::try_read_for).
    #[track_caller]
    pub fn try_read_for(&self, wait: Duration) -> Result<ReadGuard> {
        let guard = self.driver.call(self.inner.try_read_for(wait))?;
        Ok(ReadGuard::new(guard, &self.driver))
    }

    /// Waits up to `wait` to acquire the write lock, or fails with [`Busy`](crate::Error::Busy) if
    /// the lock is still busy.
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async [`try_write_for`](crate::RwLock::try_write_for).
    #[track_caller]
    pub fn try_write_for(&self, wait: Duration) -> Result<WriteGuard> {
        let guard = self.driver.call(self.inner.try_write_for(wait))?;
        Ok(WriteGuard::new(guard, &self.driver))
    }

    /// Acquires a read lock, runs `work` on the calling thread, and releases the lock.
    ///
    /// Unlike the async [`with_read`](crate::RwLock::with_read), this cannot cancel `work` if the
    /// lock is lost, so `work` must check its [`Lease`].
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`read`](Self::read), and [`Lost`](crate::Error::Lost) if the
    /// lock is lost before `work` returns. An unconfirmed release is not an error.
    ///
    /// # Panics
    ///
    /// If `work` panics, the lock is released and the panic propagates.
    #[track_caller]
    pub fn with_read<T>(&self, work: impl FnOnce(Lease) -> T) -> Result<T> {
        self.read()?.run_and_release(work)
    }

    try_with! {
        with_read:
        pub fn try_with_read = try_read;
        pub fn try_with_read_for = try_read_for;
    }

    /// Acquires the write lock, runs `work` on the calling thread, and releases the lock.
    ///
    /// Unlike the async [`with_write`](crate::RwLock::with_write), this cannot cancel `work` if the
    /// lock is lost, so `work` must check its [`Lease`].
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`write`](Self::write), and [`Lost`](crate::Error::Lost) if the
    /// lock is lost before `work` returns. An unconfirmed release is not an error.
    ///
    /// # Panics
    ///
    /// If `work` panics, the lock is released and the panic propagates.
    #[track_caller]
    pub fn with_write<T>(&self, work: impl FnOnce(Lease) -> T) -> Result<T> {
        self.write()?.run_and_release(work)
    }

    try_with! {
        with_write:
        pub fn try_with_write = try_write;
        pub fn try_with_write_for = try_write_for;
    }

    /// Returns the name of the lock, without the client's prefix.
    #[doc(alias = "getName")]
    #[must_use]
    pub fn name(&self) -> &str {
        self.inner.name()
    }

    setters! {
        /// Sets a fixed lease, which is not renewed automatically, for read and write locks.
        ///
        /// See the async [`fixed_lease`](crate::RwLock::fixed_lease).
        #[doc(alias = "leaseTime")]
        pub fn fixed_lease(..);

        /// Sets the TTL of an automatically renewed lease for read and write locks.
        ///
        /// See the async [`ttl`](crate::RwLock::ttl).
        #[doc(alias = "lockWatchdogTimeout")]
        pub fn ttl(..);

        /// Stops renewal once the lock has been held for `longest`.
        ///
        /// See the async [`max_hold`](crate::RwLock::max_hold).
        pub fn max_hold(..);

        /// Sets the outage timeout: how long [`read`](Self::read) and [`write`](Self::write) retry
        /// while the store is unavailable.
        ///
        /// See the async [`outage`](crate::RwLock::outage).
        #[doc(alias = "outage_timeout")]
        pub fn outage(..);

        /// Adds the label `group` with this value to the wait and hold metrics of this handle.
        ///
        /// See [`Mutex::metric_label`](crate::Mutex::metric_label).
        pub fn metric_label(..);

        /// Sets whether waiters subscribe to release notifications (the default) or poll.
        pub fn wait(..);

        /// Lets readers go first, even while a writer is waiting.
        ///
        /// See the async [`prefer_readers`](crate::RwLock::prefer_readers).
        #[doc(alias = "read_preferring")]
        pub fn prefer_readers(..);

        /// Makes new readers wait while a writer of this handle is waiting. This is the default.
        ///
        /// See the async [`prefer_writers`](crate::RwLock::prefer_writers).
        #[doc(alias = "write_preferring")]
        pub fn prefer_writers(..);

        /// Makes the lock reentrant for `owner`.
        ///
        /// See the async [`owner`](crate::RwLock::owner).
        #[doc(alias = "reentrant")]
        pub fn owner(..);

        /// Requests a fencing token with each write lock.
        ///
        /// See the async [`fenced`](crate::RwLock::fenced).
        pub fn fenced(..);

        /// Makes the fencing token counter expire `ttl` after it last issued a token.
        ///
        /// See the async [`token_ttl`](crate::RwLock::token_ttl).
        pub fn token_ttl(..);

        /// Keeps the fencing token counter forever. See [`Mutex::keep_keys`](crate::Mutex::keep_keys).
        pub fn keep_keys(..);
    }

    fn configure(self, set: impl Fn(&mut LockOptions)) -> Self {
        let inner = self.inner.configure(set);
        Self { inner, ..self }
    }

    /// Acquires a read lock, blocking until it is available or `interrupt` is set.
    ///
    /// # Errors
    ///
    /// Returns [`Interrupted`](crate::Error::Interrupted), without holding the lock, if the wait is
    /// interrupted. Other errors are the same as for [`read`](Self::read).
    #[doc(alias = "lockInterruptibly")]
    #[track_caller]
    pub fn read_interruptibly(&self, interrupt: &Interrupt) -> Result<ReadGuard> {
        let guard = self.driver.call(interrupt.run(self.inner.read()))?;
        Ok(ReadGuard::new(guard, &self.driver))
    }

    /// Like [`try_read_for`](Self::try_read_for), but stops early if `interrupt` is set.
    ///
    /// # Errors
    ///
    /// Also returns [`Interrupted`](crate::Error::Interrupted), without having acquired anything.
    #[track_caller]
    pub fn try_read_for_interruptibly(
        &self,
        wait: Duration,
        interrupt: &Interrupt,
    ) -> Result<ReadGuard> {
        let guard = self
            .driver
            .call(interrupt.run(self.inner.try_read_for(wait)))?;
        Ok(ReadGuard::new(guard, &self.driver))
    }

    /// Acquires the write lock, blocking until it is available or `interrupt` is set.
    ///
    /// # Errors
    ///
    /// Returns [`Interrupted`](crate::Error::Interrupted), without holding the lock, if the wait is
    /// interrupted. Other errors are the same as for [`write`](Self::write).
    #[doc(alias = "lockInterruptibly")]
    #[track_caller]
    pub fn write_interruptibly(&self, interrupt: &Interrupt) -> Result<WriteGuard> {
        let guard = self.driver.call(interrupt.run(self.inner.write()))?;
        Ok(WriteGuard::new(guard, &self.driver))
    }

    /// Like [`try_write_for`](Self::try_write_for), but stops early if `interrupt` is set.
    ///
    /// # Errors
    ///
    /// Also returns [`Interrupted`](crate::Error::Interrupted), without having acquired anything.
    #[track_caller]
    pub fn try_write_for_interruptibly(
        &self,
        wait: Duration,
        interrupt: &Interrupt,
    ) -> Result<WriteGuard> {
        let guard = self
            .driver
            .call(interrupt.run(self.inner.try_write_for(wait)))?;
        Ok(WriteGuard::new(guard, &self.driver))
    }

    /// Releases all read and write locks regardless of holder, and returns `true` if any was held.
    ///
    /// See the async [`force_unlock`](crate::RwLock::force_unlock).
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async method.
    #[doc(alias = "forceUnlock")]
    #[track_caller]
    pub fn force_unlock(&self) -> Result<bool> {
        self.driver.call(self.inner.force_unlock())
    }

    /// Returns `true` if any read lock is currently held, including one held by the writer.
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async [`is_read_locked`](crate::RwLock::is_read_locked).
    #[doc(alias = "isLocked")]
    #[track_caller]
    pub fn is_read_locked(&self) -> Result<bool> {
        self.driver.call(self.inner.is_read_locked())
    }

    /// Returns `true` if the write lock is currently held.
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async [`is_write_locked`](crate::RwLock::is_write_locked).
    #[doc(alias = "isLocked")]
    #[track_caller]
    pub fn is_write_locked(&self) -> Result<bool> {
        self.driver.call(self.inner.is_write_locked())
    }

    /// Returns the reentrant read lock count of `who`, a [`HoldId`] or [`Owner`].
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async [`read_hold_count`](crate::RwLock::read_hold_count).
    #[doc(alias = "getHoldCount")]
    #[track_caller]
    pub fn read_hold_count(&self, who: &impl Identity) -> Result<u64> {
        self.driver.call(self.inner.read_hold_count(who))
    }

    /// Returns the reentrant write lock count of `who`, a [`HoldId`] or [`Owner`].
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async [`write_hold_count`](crate::RwLock::write_hold_count).
    #[doc(alias = "getHoldCount")]
    #[track_caller]
    pub fn write_hold_count(&self, who: &impl Identity) -> Result<u64> {
        self.driver.call(self.inner.write_hold_count(who))
    }

    /// Returns the remaining TTL of the whole lock, or `None` if it is free or has no expiry.
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async [`remaining`](crate::RwLock::remaining).
    #[doc(alias = "remainTimeToLive")]
    #[track_caller]
    pub fn remaining(&self) -> Result<Option<Duration>> {
        self.driver.call(self.inner.remaining())
    }

    /// Returns the lock's readers, writer and remaining TTL, or `None` if it is free.
    ///
    /// See the async [`status`](crate::RwLock::status).
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async method.
    #[track_caller]
    pub fn status(&self) -> Result<Option<Status>> {
        self.driver.call(self.inner.status())
    }

    /// Returns the lock's holders with the writer first, or an empty list if it is free.
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async [`holders`](crate::RwLock::holders).
    #[track_caller]
    pub fn holders(&self) -> Result<Vec<Holder>> {
        self.driver.call(self.inner.holders())
    }

    /// Takes over a read lock that another process, or an earlier run, acquired with the ID `hold`.
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async [`adopt_read`](crate::RwLock::adopt_read).
    #[track_caller]
    pub fn adopt_read(&self, hold: HoldId) -> Result<ReadGuard> {
        let guard = self.driver.call(self.inner.adopt_read(hold))?;
        Ok(ReadGuard::new(guard, &self.driver))
    }

    /// Takes over a write lock that another process, or an earlier run, acquired with the ID
    /// `hold`.
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async [`adopt_write`](crate::RwLock::adopt_write).
    #[track_caller]
    pub fn adopt_write(&self, hold: HoldId) -> Result<WriteGuard> {
        let guard = self.driver.call(self.inner.adopt_write(hold))?;
        Ok(WriteGuard::new(guard, &self.driver))
    }
}

impl fmt::Debug for RwLock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.fmt(f)
    }
}
