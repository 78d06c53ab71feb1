//! The blocking API for `Latch`.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use super::Interrupt;
use super::driver::Driver;
use crate::error::Result;
use crate::lock::{LockOptions, setters};

/// A countdown latch shared across processes and hosts.
///
/// This is the blocking version of [`leasehold::Latch`](crate::Latch), which documents the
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
/// let ready = client.latch("latch:import:17");
/// ready.try_set(1)?;
/// ready.count_down()?;
/// ready.wait()?;
/// # Ok(())
/// # }
/// ```
#[doc(alias = "RCountDownLatch")]
#[derive(Clone)]
pub struct Latch {
    inner: crate::Latch,
    driver: Arc<Driver>,
}

impl Latch {
    pub(super) fn new(inner: crate::Latch, driver: &Arc<Driver>) -> Self {
        let driver = Arc::clone(driver);
        Self { inner, driver }
    }

    /// Sets the count unless a countdown is already in progress.
    ///
    /// Returns `true` if this call set it.
    ///
    /// # Errors
    ///
    /// See the async [`Latch::try_set`](crate::Latch::try_set).
    #[track_caller]
    pub fn try_set(&self, count: u64) -> Result<bool> {
        self.driver.call(self.inner.try_set(count))
    }

    /// Decrements the count by one.
    ///
    /// When the count reaches zero, the latch is deleted and all waiters are woken. Has no effect
    /// if the latch is already open.
    ///
    /// # Errors
    ///
    /// See the async [`Latch::count_down`](crate::Latch::count_down).
    #[track_caller]
    pub fn count_down(&self) -> Result<()> {
        self.driver.call(self.inner.count_down())
    }

    /// Waits until the count reaches zero.
    ///
    /// # Errors
    ///
    /// See the async [`Latch::wait`](crate::Latch::wait).
    #[track_caller]
    pub fn wait(&self) -> Result<()> {
        self.driver.call(self.inner.wait())
    }

    /// Waits up to `wait` for the count to reach zero.
    ///
    /// Fails with [`Busy`](crate::Error::Busy) on timeout.
    ///
    /// # Errors
    ///
    /// See the async [`Latch::try_wait_for`](crate::Latch::try_wait_for).
    #[track_caller]
    pub fn try_wait_for(&self, wait: Duration) -> Result<()> {
        self.driver.call(self.inner.try_wait_for(wait))
    }

    /// Returns the name passed to [`Client::latch`](super::Client::latch).
    #[must_use]
    pub fn name(&self) -> &str {
        self.inner.name()
    }

    setters! {
        /// Sets how long a wait without a timeout retries while the store is unavailable. See
        /// [`Mutex::outage`](crate::Mutex::outage).
        pub fn outage(..);
    }

    fn configure(self, set: impl Fn(&mut LockOptions)) -> Self {
        let inner = self.inner.configure(set);
        Self { inner, ..self }
    }

    /// Returns the current count, or 0 if the latch does not exist.
    ///
    /// # Errors
    ///
    /// See the async [`Latch::count`](crate::Latch::count).
    #[track_caller]
    pub fn count(&self) -> Result<u64> {
        self.driver.call(self.inner.count())
    }

    /// Deletes the latch and wakes its waiters. Returns `true` if it existed.
    ///
    /// # Errors
    ///
    /// See the async [`Latch::delete`](crate::Latch::delete).
    #[track_caller]
    pub fn delete(&self) -> Result<bool> {
        self.driver.call(self.inner.delete())
    }

    /// Waits until the count reaches zero or `interrupt` is triggered.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Interrupted`](crate::Error::Interrupted) if interrupted. See
    /// [`wait`](Self::wait) for other errors.
    #[track_caller]
    pub fn wait_interruptibly(&self, interrupt: &Interrupt) -> Result<()> {
        self.driver.call(interrupt.run(self.inner.wait()))
    }
}

impl fmt::Debug for Latch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.fmt(f)
    }
}
