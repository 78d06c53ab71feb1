//! The blocking API for `PermitSemaphore`.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use super::driver::Driver;
use super::try_with::try_with;
use super::{Interrupt, Lease, Permit};
#[cfg(doc)]
use crate::error::Error;
use crate::error::Result;
use crate::lock::{Holder, LockOptions, Status, setters};
use crate::model::HoldId;

/// A semaphore with expiring permits, for limiting concurrency across processes and hosts.
///
/// This is the blocking version of [`leasehold::PermitSemaphore`](crate::PermitSemaphore), which
/// documents the guarantees and limitations.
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
/// let uploads = client.permit_semaphore("lock:uploads").size(2);
/// let permit = uploads.acquire()?;
/// assert_eq!(uploads.available_permits()?, 1);
/// permit.release()?;
/// assert_eq!(uploads.with(|_lease| 6 * 7)?, 42);
/// # Ok(())
/// # }
/// ```
#[doc(alias = "RPermitExpirableSemaphore")]
#[derive(Clone)]
pub struct PermitSemaphore {
    inner: crate::PermitSemaphore,
    driver: Arc<Driver>,
}

impl PermitSemaphore {
    pub(super) fn new(inner: crate::PermitSemaphore, driver: &Arc<Driver>) -> Self {
        let driver = Arc::clone(driver);
        Self { inner, driver }
    }

    /// Sets the number of permits. This handle gets no permit while that many are held, by any client.
    ///
    /// See the async [`PermitSemaphore::size`](crate::PermitSemaphore::size).
    #[must_use]
    pub fn size(self, permits: u64) -> Self {
        let inner = self.inner.size(permits);
        Self { inner, ..self }
    }

    /// Acquires a permit, waiting until one is available.
    ///
    /// For a wait that can be interrupted, use
    /// [`acquire_interruptibly`](Self::acquire_interruptibly).
    ///
    /// # Errors
    ///
    /// See the async [`PermitSemaphore::acquire`](crate::PermitSemaphore::acquire).
    #[track_caller]
    pub fn acquire(&self) -> Result<Permit> {
        let permit = self.driver.call(self.inner.acquire())?;
        Ok(Permit::new(permit, &self.driver))
    }

    /// Tries to acquire a permit without waiting. Fails with [`Error::Busy`] if no permit is available.
    ///
    /// # Errors
    ///
    /// See the async [`PermitSemaphore::try_acquire`](crate::PermitSemaphore::try_acquire).
    #[track_caller]
    pub fn try_acquire(&self) -> Result<Permit> {
        let permit = self.driver.call(self.inner.try_acquire())?;
        Ok(Permit::new(permit, &self.driver))
    }

    /// Acquires a permit, waiting up to `wait`. Fails with [`Error::Busy`] on timeout.
    ///
    /// # Errors
    ///
    /// See the async [`PermitSemaphore::try_acquire_for`](crate::PermitSemaphore::try_acquire_for).
    #[track_caller]
    pub fn try_acquire_for(&self, wait: Duration) -> Result<Permit> {
        let permit = self.driver.call(self.inner.try_acquire_for(wait))?;
        Ok(Permit::new(permit, &self.driver))
    }

    /// Acquires a permit, runs `work` on the current thread, and releases the permit.
    ///
    /// Unlike the async [`with`](crate::PermitSemaphore::with), this method cannot cancel `work` if
    /// the permit is lost, so `work` must check its [`Lease`].
    ///
    /// # Errors
    ///
    /// Returns [`Error::Lost`] if the permit was lost before `work` finished. A release that times
    /// out is not an error. See [`acquire`](Self::acquire) for other errors.
    ///
    /// # Panics
    ///
    /// If `work` panics, the permit is released and the panic propagates.
    #[track_caller]
    pub fn with<T>(&self, work: impl FnOnce(Lease) -> T) -> Result<T> {
        self.acquire()?.run_and_release(work)
    }

    try_with! {
        with:
        pub fn try_with = try_acquire;
        pub fn try_with_for = try_acquire_for;
    }

    /// Returns the name passed to [`Client::permit_semaphore`](super::Client::permit_semaphore).
    #[must_use]
    pub fn name(&self) -> &str {
        self.inner.name()
    }

    setters! {
        /// Sets a fixed lease: permits expire after `lease` and are not renewed.
        ///
        /// See the async [`PermitSemaphore::fixed_lease`](crate::PermitSemaphore::fixed_lease).
        pub fn fixed_lease(..);

        /// Sets the TTL of permits, which the client renews every third of the TTL. Defaults to
        /// the [client's TTL](crate::ClientBuilder::ttl).
        ///
        /// See the async [`PermitSemaphore::ttl`](crate::PermitSemaphore::ttl).
        pub fn ttl(..);

        /// Sets the maximum time for which a permit is renewed.
        ///
        /// See the async [`PermitSemaphore::max_hold`](crate::PermitSemaphore::max_hold).
        pub fn max_hold(..);

        /// Keeps the semaphore forever. See the async [`keep_keys`](crate::PermitSemaphore::keep_keys).
        pub fn keep_keys(..);

        /// Sets how long [`acquire`](Self::acquire) keeps retrying while the store is unreachable.
        ///
        /// Defaults to 30 s.
        pub fn outage(..);

        /// Adds the label `group` with this value to the wait and hold metrics of this handle.
        ///
        /// See [`Mutex::metric_label`](crate::Mutex::metric_label).
        pub fn metric_label(..);

        /// Sets whether waiters rely on notifications or poll the store.
        ///
        /// See the async [`PermitSemaphore::wait`](crate::PermitSemaphore::wait).
        pub fn wait(..);
    }

    fn configure(self, set: impl Fn(&mut LockOptions)) -> Self {
        let inner = self.inner.configure(set);
        Self { inner, ..self }
    }

    /// Acquires a permit, waiting until one is available or `interrupt` is triggered.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Interrupted`] if interrupted, in which case no permit is held. See
    /// [`acquire`](Self::acquire) for other errors.
    #[track_caller]
    pub fn acquire_interruptibly(&self, interrupt: &Interrupt) -> Result<Permit> {
        let permit = self.driver.call(interrupt.run(self.inner.acquire()))?;
        Ok(Permit::new(permit, &self.driver))
    }

    /// Like [`try_acquire_for`](Self::try_acquire_for), but stops early if `interrupt` is set.
    ///
    /// # Errors
    ///
    /// Also returns [`Interrupted`](crate::Error::Interrupted), without having acquired anything.
    #[track_caller]
    pub fn try_acquire_for_interruptibly(
        &self,
        wait: Duration,
        interrupt: &Interrupt,
    ) -> Result<Permit> {
        let guard = self
            .driver
            .call(interrupt.run(self.inner.try_acquire_for(wait)))?;
        Ok(Permit::new(guard, &self.driver))
    }

    /// Acquires the given number of permits atomically, waiting until enough are available.
    ///
    /// # Errors
    ///
    /// See the async [`PermitSemaphore::acquire_many`](crate::PermitSemaphore::acquire_many).
    #[track_caller]
    pub fn acquire_many(&self, permits: u16) -> Result<Permit> {
        let permit = self.driver.call(self.inner.acquire_many(permits))?;
        Ok(Permit::new(permit, &self.driver))
    }

    /// Tries to acquire the given number of permits without waiting.
    ///
    /// If too few are available, it acquires none and fails with [`Error::Busy`].
    ///
    /// # Errors
    ///
    /// See the async
    /// [`PermitSemaphore::try_acquire_many`](crate::PermitSemaphore::try_acquire_many).
    #[track_caller]
    pub fn try_acquire_many(&self, permits: u16) -> Result<Permit> {
        let permit = self.driver.call(self.inner.try_acquire_many(permits))?;
        Ok(Permit::new(permit, &self.driver))
    }

    /// Acquires the given number of permits atomically, waiting up to `wait`.
    ///
    /// Fails with [`Error::Busy`] on timeout.
    ///
    /// # Errors
    ///
    /// See the async
    /// [`PermitSemaphore::try_acquire_many_for`](crate::PermitSemaphore::try_acquire_many_for).
    #[track_caller]
    pub fn try_acquire_many_for(&self, permits: u16, wait: Duration) -> Result<Permit> {
        let permit = self
            .driver
            .call(self.inner.try_acquire_many_for(permits, wait))?;
        Ok(Permit::new(permit, &self.driver))
    }

    /// Takes ownership of a permit that another client acquired.
    ///
    /// # Errors
    ///
    /// See the async [`PermitSemaphore::adopt`](crate::PermitSemaphore::adopt).
    #[track_caller]
    pub fn adopt(&self, hold: HoldId) -> Result<Permit> {
        let permit = self.driver.call(self.inner.adopt(hold))?;
        Ok(Permit::new(permit, &self.driver))
    }

    /// Sets the total number of permits if it has not been set yet.
    ///
    /// Returns `true` if this call set it.
    ///
    /// # Errors
    ///
    /// See the async [`PermitSemaphore::try_set_permits`](crate::PermitSemaphore::try_set_permits).
    #[track_caller]
    pub fn try_set_permits(&self, permits: u64) -> Result<bool> {
        self.driver.call(self.inner.try_set_permits(permits))
    }

    /// Sets the total number of permits, replacing the previous total.
    ///
    /// # Errors
    ///
    /// See the async [`PermitSemaphore::set_permits`](crate::PermitSemaphore::set_permits).
    #[track_caller]
    pub fn set_permits(&self, permits: u64) -> Result<()> {
        self.driver.call(self.inner.set_permits(permits))
    }

    /// Adds permits, or removes them if `permits` is negative.
    ///
    /// You can remove more permits than are currently available.
    ///
    /// # Errors
    ///
    /// See the async [`PermitSemaphore::add_permits`](crate::PermitSemaphore::add_permits).
    #[track_caller]
    pub fn add_permits(&self, permits: i64) -> Result<()> {
        self.driver.call(self.inner.add_permits(permits))
    }

    /// Returns the number of available permits.
    ///
    /// # Errors
    ///
    /// See the async
    /// [`PermitSemaphore::available_permits`](crate::PermitSemaphore::available_permits).
    #[track_caller]
    pub fn available_permits(&self) -> Result<i64> {
        self.driver.call(self.inner.available_permits())
    }

    /// Returns the number of permits currently held.
    ///
    /// # Errors
    ///
    /// See the async
    /// [`PermitSemaphore::acquired_permits`](crate::PermitSemaphore::acquired_permits).
    #[track_caller]
    pub fn acquired_permits(&self) -> Result<u64> {
        self.driver.call(self.inner.acquired_permits())
    }

    /// Returns the total number of permits, held or available.
    ///
    /// For a missing semaphore, returns the handle's [`size`](Self::size), or 0 if it has none.
    ///
    /// # Errors
    ///
    /// See the async [`PermitSemaphore::permits`](crate::PermitSemaphore::permits).
    #[track_caller]
    pub fn permits(&self) -> Result<i64> {
        self.driver.call(self.inner.permits())
    }

    /// Returns the current holders, with any available information about their clients.
    ///
    /// # Errors
    ///
    /// See the async [`PermitSemaphore::holders`](crate::PermitSemaphore::holders).
    #[track_caller]
    pub fn holders(&self) -> Result<Vec<Holder>> {
        self.driver.call(self.inner.holders())
    }

    /// Returns the status of the semaphore, or `None` if it does not exist.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Mutex::status`](crate::Mutex::status).
    #[track_caller]
    pub fn status(&self) -> Result<Option<Status>> {
        self.driver.call(self.inner.status())
    }

    /// Releases every acquired permit, and returns `true` if there was one. The holders continue
    /// until they detect the loss.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Client::force_unlock`](crate::Client::force_unlock).
    #[track_caller]
    pub fn force_unlock(&self) -> Result<bool> {
        self.driver.call(self.inner.force_unlock())
    }

    /// Deletes the semaphore and all its permits. Returns `true` if it existed.
    ///
    /// # Errors
    ///
    /// See the async [`PermitSemaphore::delete`](crate::PermitSemaphore::delete).
    #[track_caller]
    pub fn delete(&self) -> Result<bool> {
        self.driver.call(self.inner.delete())
    }
}

impl fmt::Debug for PermitSemaphore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.fmt(f)
    }
}
