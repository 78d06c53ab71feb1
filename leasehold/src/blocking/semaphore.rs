//! The blocking API for `Semaphore`.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use super::Interrupt;
use super::driver::Driver;
use crate::error::Result;
use crate::lock::{LockOptions, setters};

/// A distributed counting semaphore whose permits do not expire.
///
/// This is the blocking version of [`leasehold::Semaphore`](crate::Semaphore), which documents the
/// guarantees and limitations.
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
/// let downloads = client.counting_semaphore("lock:downloads");
/// downloads.try_set_permits(2)?;
/// downloads.acquire()?;
/// assert_eq!(downloads.available_permits()?, 1);
/// downloads.release()?;
/// # Ok(())
/// # }
/// ```
#[doc(alias = "RSemaphore")]
#[derive(Clone)]
pub struct Semaphore {
    inner: crate::Semaphore,
    driver: Arc<Driver>,
}

impl Semaphore {
    pub(super) fn new(inner: crate::Semaphore, driver: &Arc<Driver>) -> Self {
        let driver = Arc::clone(driver);
        Self { inner, driver }
    }

    /// Sets the number of permits if the semaphore does not exist yet.
    ///
    /// Returns `true` if this call set it.
    ///
    /// # Errors
    ///
    /// See the async [`Semaphore::try_set_permits`](crate::Semaphore::try_set_permits).
    #[track_caller]
    pub fn try_set_permits(&self, permits: u32) -> Result<bool> {
        self.driver.call(self.inner.try_set_permits(permits))
    }

    /// Acquires a permit, waiting until one is available.
    ///
    /// # Errors
    ///
    /// See the async [`Semaphore::acquire`](crate::Semaphore::acquire).
    #[track_caller]
    pub fn acquire(&self) -> Result<()> {
        self.driver.call(self.inner.acquire())
    }

    /// Tries to acquire a permit without waiting. Fails with [`Busy`](crate::Error::Busy) if none
    /// is available.
    ///
    /// # Errors
    ///
    /// See the async [`Semaphore::try_acquire`](crate::Semaphore::try_acquire).
    #[track_caller]
    pub fn try_acquire(&self) -> Result<()> {
        self.driver.call(self.inner.try_acquire())
    }

    /// Acquires a permit, waiting up to `wait`. Fails with [`Busy`](crate::Error::Busy) on timeout.
    ///
    /// # Errors
    ///
    /// See the async [`Semaphore::try_acquire_for`](crate::Semaphore::try_acquire_for).
    #[track_caller]
    pub fn try_acquire_for(&self, wait: Duration) -> Result<()> {
        self.driver.call(self.inner.try_acquire_for(wait))
    }

    /// Releases one permit, without checking that the caller acquired it.
    ///
    /// # Errors
    ///
    /// See the async [`Semaphore::release`](crate::Semaphore::release).
    #[track_caller]
    pub fn release(&self) -> Result<()> {
        self.driver.call(self.inner.release())
    }

    /// Returns the name passed to [`Client::counting_semaphore`](super::Client::counting_semaphore).
    #[must_use]
    pub fn name(&self) -> &str {
        self.inner.name()
    }

    setters! {
        /// Sets how long a wait without a timeout retries while the store is unavailable. See
        /// [`Mutex::outage`](crate::Mutex::outage).
        pub fn outage(..);

        /// Adds the label `group` with this value to the wait and hold metrics of this handle.
        ///
        /// See [`Mutex::metric_label`](crate::Mutex::metric_label).
        pub fn metric_label(..);

        /// Sets whether waiters subscribe to notifications or poll. See
        /// [`Mutex::wait`](crate::Mutex::wait).
        pub fn wait(..);
    }

    fn configure(self, set: impl Fn(&mut LockOptions)) -> Self {
        let inner = self.inner.configure(set);
        Self { inner, ..self }
    }

    /// Acquires the given number of permits atomically, waiting until enough are available.
    ///
    /// # Errors
    ///
    /// See the async [`Semaphore::acquire_many`](crate::Semaphore::acquire_many).
    #[track_caller]
    pub fn acquire_many(&self, permits: u32) -> Result<()> {
        self.driver.call(self.inner.acquire_many(permits))
    }

    /// Tries to acquire the given number of permits without waiting.
    ///
    /// If too few are available, it acquires none and fails with [`Busy`](crate::Error::Busy).
    ///
    /// # Errors
    ///
    /// See the async [`Semaphore::try_acquire_many`](crate::Semaphore::try_acquire_many).
    #[track_caller]
    pub fn try_acquire_many(&self, permits: u32) -> Result<()> {
        self.driver.call(self.inner.try_acquire_many(permits))
    }

    /// Acquires the given number of permits atomically, waiting up to `wait`.
    ///
    /// On timeout, it acquires none and fails with [`Busy`](crate::Error::Busy).
    ///
    /// # Errors
    ///
    /// See the async [`Semaphore::try_acquire_many_for`](crate::Semaphore::try_acquire_many_for).
    #[track_caller]
    pub fn try_acquire_many_for(&self, permits: u32, wait: Duration) -> Result<()> {
        self.driver
            .call(self.inner.try_acquire_many_for(permits, wait))
    }

    /// Releases the given number of permits.
    ///
    /// # Errors
    ///
    /// See the async [`Semaphore::release_many`](crate::Semaphore::release_many).
    #[track_caller]
    pub fn release_many(&self, permits: u32) -> Result<()> {
        self.driver.call(self.inner.release_many(permits))
    }

    /// Releases the given number of permits if the semaphore exists.
    ///
    /// Returns `false` if it does not.
    ///
    /// # Errors
    ///
    /// See the async [`Semaphore::release_if_exists`](crate::Semaphore::release_if_exists).
    #[track_caller]
    pub fn release_if_exists(&self, permits: u32) -> Result<bool> {
        self.driver.call(self.inner.release_if_exists(permits))
    }

    /// Adds permits, or removes them if `permits` is negative.
    ///
    /// Removing more permits than are available makes the available count negative until enough are
    /// released.
    ///
    /// # Errors
    ///
    /// See the async [`Semaphore::add_permits`](crate::Semaphore::add_permits).
    #[track_caller]
    pub fn add_permits(&self, permits: i32) -> Result<()> {
        self.driver.call(self.inner.add_permits(permits))
    }

    /// Sets the number of permits and a TTL if the semaphore does not exist yet.
    ///
    /// Returns `true` if this call set them.
    ///
    /// The semaphore expires after `ttl`, even if permits are still in use.
    ///
    /// # Errors
    ///
    /// See the async
    /// [`Semaphore::try_set_permits_with_ttl`](crate::Semaphore::try_set_permits_with_ttl).
    #[track_caller]
    pub fn try_set_permits_with_ttl(&self, permits: u32, ttl: Duration) -> Result<bool> {
        self.driver
            .call(self.inner.try_set_permits_with_ttl(permits, ttl))
    }

    /// Acquires all available permits and returns how many there were.
    ///
    /// If the available count is negative, this method returns that count and resets it to zero.
    ///
    /// # Errors
    ///
    /// See the async [`Semaphore::drain_permits`](crate::Semaphore::drain_permits).
    #[track_caller]
    pub fn drain_permits(&self) -> Result<i64> {
        self.driver.call(self.inner.drain_permits())
    }

    /// Returns the number of available permits.
    ///
    /// # Errors
    ///
    /// See the async [`Semaphore::available_permits`](crate::Semaphore::available_permits).
    #[track_caller]
    pub fn available_permits(&self) -> Result<i64> {
        self.driver.call(self.inner.available_permits())
    }

    /// Deletes the semaphore. Returns `true` if it existed.
    ///
    /// # Errors
    ///
    /// See the async [`Semaphore::delete`](crate::Semaphore::delete).
    #[track_caller]
    pub fn delete(&self) -> Result<bool> {
        self.driver.call(self.inner.delete())
    }

    /// Acquires the given number of permits, waiting until enough are available or `interrupt` is
    /// triggered.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Interrupted`](crate::Error::Interrupted) if interrupted, in which case no
    /// permits are acquired. See [`acquire_many`](Self::acquire_many) for other errors.
    #[track_caller]
    pub fn acquire_interruptibly(&self, permits: u32, interrupt: &Interrupt) -> Result<()> {
        let wait = interrupt.run(self.inner.acquire_many(permits));
        self.driver.call(wait)
    }
}

impl fmt::Debug for Semaphore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.fmt(f)
    }
}
