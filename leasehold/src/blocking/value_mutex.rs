//! The blocking mutex with a value.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;

use super::driver::Driver;
use super::{Interrupt, Lease, ValueGuard};
use crate::error::Result;
use crate::lock::value_computation::{Awaited, OldValue, any_value, fresh_value};
use crate::lock::{LockOptions, setters};
use crate::model::HoldId;

/// The blocking version of [`crate::ValueMutex`]: a mutex whose holder alone can write its value.
///
/// # Panics
///
/// Methods that access the store panic if called from an async context.
pub struct ValueMutex<T = Vec<u8>> {
    inner: crate::ValueMutex<T>,
    driver: Arc<Driver>,
}

impl ValueMutex {
    /// Makes the value a `T` that is stored as JSON.
    #[cfg(feature = "serde")]
    #[must_use]
    pub fn json<T: serde::Serialize + serde::de::DeserializeOwned>(self) -> ValueMutex<T> {
        ValueMutex::new(self.inner.json(), &self.driver)
    }
}

impl<T> ValueMutex<T> {
    pub(super) fn new(inner: crate::ValueMutex<T>, driver: &Arc<Driver>) -> Self {
        let driver = Arc::clone(driver);
        Self { inner, driver }
    }

    /// Returns the value. If there is none, one caller runs `compute` under the lock and stores
    /// its result, for which the others wait.
    ///
    /// `compute` is not canceled if the lock is lost, but its result is then not stored.
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async [`get_or_compute`](crate::ValueMutex::get_or_compute).
    #[track_caller]
    pub fn get_or_compute<E>(
        &self,
        compute: impl FnOnce(Lease) -> Result<T, E>,
    ) -> Result<Result<T, E>> {
        self.get_or_compute_interruptibly(&Interrupt::new(), compute)
    }

    /// Like [`get_or_compute`](Self::get_or_compute), but also replaces a value that `is_fresh`
    /// rejects, or that cannot be decoded.
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async [`get_or_refresh`](crate::ValueMutex::get_or_refresh).
    ///
    /// # Panics
    ///
    /// Panics if `is_fresh` makes a blocking call to a client.
    #[track_caller]
    pub fn get_or_refresh<E>(
        &self,
        is_fresh: impl Fn(&T) -> bool,
        compute: impl FnOnce(OldValue<T>, Lease) -> Result<T, E>,
    ) -> Result<Result<T, E>> {
        self.get_or_refresh_interruptibly(&Interrupt::new(), is_fresh, compute)
    }

    /// Reads the value without acquiring the lock or waiting for replicas.
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async [`get`](crate::ValueMutex::get).
    #[track_caller]
    pub fn get(&self) -> Result<Option<T>> {
        self.driver.call(self.inner.get())
    }

    /// Acquires the lock, blocking until it is available. The same request reads the value.
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async [`lock`](crate::ValueMutex::lock).
    #[track_caller]
    pub fn lock(&self) -> Result<ValueGuard<T>> {
        let guard = self.driver.call(self.inner.lock())?;
        Ok(ValueGuard::new(guard, &self.driver))
    }

    /// Attempts to acquire the lock without waiting, or fails with [`Busy`](crate::Error::Busy) if
    /// it is busy.
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async [`try_lock`](crate::ValueMutex::try_lock).
    #[track_caller]
    pub fn try_lock(&self) -> Result<ValueGuard<T>> {
        let guard = self.driver.call(self.inner.try_lock())?;
        Ok(ValueGuard::new(guard, &self.driver))
    }

    /// Waits up to `wait` to acquire the lock, or fails with [`Busy`](crate::Error::Busy) if it is
    /// still busy.
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async [`try_lock_for`](crate::ValueMutex::try_lock_for).
    #[track_caller]
    pub fn try_lock_for(&self, wait: Duration) -> Result<ValueGuard<T>> {
        let guard = self.driver.call(self.inner.try_lock_for(wait))?;
        Ok(ValueGuard::new(guard, &self.driver))
    }

    /// Returns the name of the lock, without the client's prefix.
    #[must_use]
    pub fn name(&self) -> &str {
        self.inner.name()
    }

    /// Makes each value that this handle writes [expire](crate::ValueMutex::value_ttl).
    #[must_use]
    pub fn value_ttl(self, ttl: Duration) -> Self {
        Self::new(self.inner.value_ttl(ttl), &self.driver)
    }

    /// Makes the callers that wait for a computation fail if it returns an error.
    ///
    /// See the async [`share_failures`](crate::ValueMutex::share_failures).
    #[must_use]
    pub fn share_failures(self) -> Self {
        Self::new(self.inner.share_failures(), &self.driver)
    }

    setters! {
        /// Sets the TTL of the renewed lease, as [`Mutex::ttl`](crate::Mutex::ttl) does.
        pub fn ttl(..);

        /// Sets a [lease that is not renewed](crate::Mutex::fixed_lease).
        pub fn fixed_lease(..);

        /// [Stops renewal](crate::Mutex::max_hold) once the lock has been held for `longest`.
        pub fn max_hold(..);

        /// Sets the [outage timeout](crate::Mutex::outage) of `lock` and `get_or_compute`.
        pub fn outage(..);

        /// Adds the label `group` with this value to the wait and hold metrics of this handle.
        ///
        /// See [`Mutex::metric_label`](crate::Mutex::metric_label).
        pub fn metric_label(..);

        /// Requests a [fencing token](crate::Mutex::fenced), for writes to other resources.
        pub fn fenced(..);

        /// Sets [when the fencing token counter expires](crate::Mutex::token_ttl).
        pub fn token_ttl(..);

        /// Keeps the fencing token counter forever. See [`Mutex::keep_keys`](crate::Mutex::keep_keys).
        pub fn keep_keys(..);
    }

    fn configure(self, set: impl Fn(&mut LockOptions)) -> Self {
        Self::new(self.inner.configure(set), &self.driver)
    }

    /// Like [`lock`](Self::lock), but `interrupt` can end the wait with an error.
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async [`lock`](crate::ValueMutex::lock).
    #[track_caller]
    pub fn lock_interruptibly(&self, interrupt: &Interrupt) -> Result<ValueGuard<T>> {
        let guard = self.driver.call(interrupt.run(self.inner.lock()))?;
        Ok(ValueGuard::new(guard, &self.driver))
    }

    /// Like [`try_lock_for`](Self::try_lock_for), but `interrupt` can end the wait with an error.
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async [`try_lock_for`](crate::ValueMutex::try_lock_for).
    #[track_caller]
    pub fn try_lock_for_interruptibly(
        &self,
        wait: Duration,
        interrupt: &Interrupt,
    ) -> Result<ValueGuard<T>> {
        let guard = self
            .driver
            .call(interrupt.run(self.inner.try_lock_for(wait)))?;
        Ok(ValueGuard::new(guard, &self.driver))
    }

    /// Like [`get_or_compute`](Self::get_or_compute), but `interrupt` can end the wait.
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async [`get_or_compute`](crate::ValueMutex::get_or_compute).
    #[track_caller]
    pub fn get_or_compute_interruptibly<E>(
        &self,
        interrupt: &Interrupt,
        compute: impl FnOnce(Lease) -> Result<T, E>,
    ) -> Result<Result<T, E>> {
        let wait = interrupt.run(self.inner.get_or_lock(any_value));
        self.complete(self.driver.call(wait)?, |_, lease| compute(lease))
    }

    /// Like [`get_or_refresh`](Self::get_or_refresh), but `interrupt` can end the wait.
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async [`get_or_refresh`](crate::ValueMutex::get_or_refresh).
    ///
    /// # Panics
    ///
    /// Panics if `is_fresh` makes a blocking call to a client.
    #[track_caller]
    pub fn get_or_refresh_interruptibly<E>(
        &self,
        interrupt: &Interrupt,
        is_fresh: impl Fn(&T) -> bool,
        compute: impl FnOnce(OldValue<T>, Lease) -> Result<T, E>,
    ) -> Result<Result<T, E>> {
        let wait = interrupt.run(self.inner.get_or_lock(fresh_value(is_fresh)));
        self.complete(self.driver.call(wait)?, compute)
    }

    #[track_caller]
    fn complete<E>(
        &self,
        awaited: Awaited<T>,
        compute: impl FnOnce(OldValue<T>, Lease) -> Result<T, E>,
    ) -> Result<Result<T, E>> {
        let (computation, old) = match awaited {
            Awaited::Value(value) => return Ok(Ok(value)),
            Awaited::Lock(computation, old) => (computation, old),
        };
        let lease = Lease::new(computation.lease(), &self.driver);
        match lease.scope(|| compute(old, lease.clone())) {
            Ok(value) => self.driver.call(computation.commit(value)).map(Ok),
            Err(error) => {
                // This fails only if the client is closed.
                let _ = self.driver.call(computation.fail().map(Ok));
                Ok(Err(error))
            }
        }
    }

    /// Removes the value for `hold`, without a guard.
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async [`clear_as`](crate::ValueMutex::clear_as).
    #[track_caller]
    pub fn clear_as(&self, hold: &HoldId) -> Result<()> {
        self.driver.call(self.inner.clear_as(hold))
    }

    /// Stores `value` for `hold`, without a guard.
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async [`store_as`](crate::ValueMutex::store_as).
    #[track_caller]
    pub fn store_as(&self, hold: &HoldId, value: T) -> Result<()> {
        self.driver.call(self.inner.store_as(hold, value))
    }
}

impl<T> Clone for ValueMutex<T> {
    fn clone(&self) -> Self {
        Self::new(self.inner.clone(), &self.driver)
    }
}

impl<T> fmt::Debug for ValueMutex<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.fmt(f)
    }
}
