//! The blocking API for `Counter` and `FloatCounter`.

use std::fmt;
use std::ops::RangeBounds;
use std::sync::Arc;

use super::driver::Driver;
use crate::error::Result;

/// An atomic `i64` shared across processes and hosts.
///
/// This is the blocking version of [`leasehold::Counter`](crate::Counter), which documents the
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
/// let visits = client.counter("counter:visits");
/// assert_eq!(visits.fetch_add(2)?, 0);
/// assert_eq!(visits.load()?, 2);
/// # Ok(())
/// # }
/// ```
#[doc(alias = "RAtomicLong")]
#[derive(Clone)]
pub struct Counter {
    inner: crate::Counter,
    driver: Arc<Driver>,
}

impl Counter {
    pub(super) fn new(inner: crate::Counter, driver: &Arc<Driver>) -> Self {
        let driver = Arc::clone(driver);
        Self { inner, driver }
    }

    /// Returns the name passed to [`Client::counter`](super::Client::counter).
    #[must_use]
    pub fn name(&self) -> &str {
        self.inner.name()
    }

    /// Returns the current value.
    ///
    /// # Errors
    ///
    /// See the async [`Counter::load`](crate::Counter::load).
    #[track_caller]
    pub fn load(&self) -> Result<i64> {
        self.driver.call(self.inner.load())
    }

    /// Sets the value to `number`.
    ///
    /// # Errors
    ///
    /// See the async [`Counter::store`](crate::Counter::store).
    #[track_caller]
    pub fn store(&self, number: i64) -> Result<()> {
        self.driver.call(self.inner.store(number))
    }

    /// Sets the value to `number` and returns the previous value.
    ///
    /// # Errors
    ///
    /// See the async [`Counter::swap`](crate::Counter::swap).
    #[track_caller]
    pub fn swap(&self, number: i64) -> Result<i64> {
        self.driver.call(self.inner.swap(number))
    }

    /// Adds `number` and returns the previous value.
    ///
    /// # Errors
    ///
    /// See the async [`Counter::fetch_add`](crate::Counter::fetch_add).
    #[track_caller]
    pub fn fetch_add(&self, number: i64) -> Result<i64> {
        self.driver.call(self.inner.fetch_add(number))
    }

    /// Subtracts `number` and returns the previous value.
    ///
    /// # Errors
    ///
    /// See the async [`Counter::fetch_sub`](crate::Counter::fetch_sub).
    #[track_caller]
    pub fn fetch_sub(&self, number: i64) -> Result<i64> {
        self.driver.call(self.inner.fetch_sub(number))
    }

    /// Stores the maximum of the current value and `number`, and returns the previous value.
    ///
    /// # Errors
    ///
    /// See the async [`Counter::fetch_max`](crate::Counter::fetch_max).
    #[track_caller]
    pub fn fetch_max(&self, number: i64) -> Result<i64> {
        self.driver.call(self.inner.fetch_max(number))
    }

    /// Stores the minimum of the current value and `number`, and returns the previous value.
    ///
    /// # Errors
    ///
    /// See the async [`Counter::fetch_min`](crate::Counter::fetch_min).
    #[track_caller]
    pub fn fetch_min(&self, number: i64) -> Result<i64> {
        self.driver.call(self.inner.fetch_min(number))
    }

    /// Sets the value to `new` if it equals `current`.
    ///
    /// The inner result contains the previous value: `Ok` if it was replaced and `Err` otherwise.
    ///
    /// # Errors
    ///
    /// See the async [`Counter::compare_exchange`](crate::Counter::compare_exchange).
    #[track_caller]
    pub fn compare_exchange(&self, current: i64, new: i64) -> Result<Result<i64, i64>> {
        self.driver.call(self.inner.compare_exchange(current, new))
    }

    /// Sets the value to `new` if the current value is in `range`. Returns `true` if it was set.
    ///
    /// # Errors
    ///
    /// See the async [`Counter::store_if`](crate::Counter::store_if).
    #[track_caller]
    pub fn store_if(&self, range: impl RangeBounds<i64>, new: i64) -> Result<bool> {
        self.driver.call(self.inner.store_if(range, new))
    }

    /// Deletes the counter and returns its previous value. A deleted counter reads as 0.
    ///
    /// # Errors
    ///
    /// See the async [`Counter::take`](crate::Counter::take).
    #[track_caller]
    pub fn take(&self) -> Result<i64> {
        self.driver.call(self.inner.take())
    }

    /// Deletes the counter if it exists and its value is in `range`.
    ///
    /// Returns `true` if it was deleted.
    ///
    /// # Errors
    ///
    /// See the async [`Counter::delete_if`](crate::Counter::delete_if).
    #[track_caller]
    pub fn delete_if(&self, range: impl RangeBounds<i64>) -> Result<bool> {
        self.driver.call(self.inner.delete_if(range))
    }
}

impl fmt::Debug for Counter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.fmt(f)
    }
}

/// An atomic `f64` shared across processes and hosts.
///
/// This is the blocking version of [`leasehold::FloatCounter`](crate::FloatCounter), which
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
/// let score = client.float_counter("counter:score");
/// score.fetch_add(0.5)?;
/// assert_eq!(score.load()?, 0.5);
/// # Ok(())
/// # }
/// ```
#[doc(alias = "RAtomicDouble")]
#[derive(Clone)]
pub struct FloatCounter {
    inner: crate::FloatCounter,
    driver: Arc<Driver>,
}

impl FloatCounter {
    pub(super) fn new(inner: crate::FloatCounter, driver: &Arc<Driver>) -> Self {
        let driver = Arc::clone(driver);
        Self { inner, driver }
    }

    /// Returns the name passed to [`Client::float_counter`](super::Client::float_counter).
    #[must_use]
    pub fn name(&self) -> &str {
        self.inner.name()
    }

    /// Returns the current value.
    ///
    /// # Errors
    ///
    /// See the async [`FloatCounter::load`](crate::FloatCounter::load).
    #[track_caller]
    pub fn load(&self) -> Result<f64> {
        self.driver.call(self.inner.load())
    }

    /// Sets the value to `number`.
    ///
    /// # Errors
    ///
    /// See the async [`FloatCounter::store`](crate::FloatCounter::store).
    #[track_caller]
    pub fn store(&self, number: f64) -> Result<()> {
        self.driver.call(self.inner.store(number))
    }

    /// Sets the value to `number` and returns the previous value.
    ///
    /// # Errors
    ///
    /// See the async [`FloatCounter::swap`](crate::FloatCounter::swap).
    #[track_caller]
    pub fn swap(&self, number: f64) -> Result<f64> {
        self.driver.call(self.inner.swap(number))
    }

    /// Adds `number` and returns the previous value.
    ///
    /// # Errors
    ///
    /// See the async [`FloatCounter::fetch_add`](crate::FloatCounter::fetch_add).
    #[track_caller]
    pub fn fetch_add(&self, number: f64) -> Result<f64> {
        self.driver.call(self.inner.fetch_add(number))
    }

    /// Subtracts `number` and returns the previous value.
    ///
    /// # Errors
    ///
    /// See the async [`FloatCounter::fetch_sub`](crate::FloatCounter::fetch_sub).
    #[track_caller]
    pub fn fetch_sub(&self, number: f64) -> Result<f64> {
        self.driver.call(self.inner.fetch_sub(number))
    }

    /// Stores the maximum of the current value and `number`, and returns the previous value.
    ///
    /// # Errors
    ///
    /// See the async [`FloatCounter::fetch_max`](crate::FloatCounter::fetch_max).
    #[track_caller]
    pub fn fetch_max(&self, number: f64) -> Result<f64> {
        self.driver.call(self.inner.fetch_max(number))
    }

    /// Stores the minimum of the current value and `number`, and returns the previous value.
    ///
    /// # Errors
    ///
    /// See the async [`FloatCounter::fetch_min`](crate::FloatCounter::fetch_min).
    #[track_caller]
    pub fn fetch_min(&self, number: f64) -> Result<f64> {
        self.driver.call(self.inner.fetch_min(number))
    }

    /// Sets the value to `new` if it equals `current`.
    ///
    /// The inner result contains the previous value: `Ok` if it was replaced and `Err` otherwise.
    ///
    /// # Errors
    ///
    /// See the async [`FloatCounter::compare_exchange`](crate::FloatCounter::compare_exchange).
    #[track_caller]
    pub fn compare_exchange(&self, current: f64, new: f64) -> Result<Result<f64, f64>> {
        self.driver.call(self.inner.compare_exchange(current, new))
    }

    /// Sets the value to `new` if the current value is in `range`. Returns `true` if it was set.
    ///
    /// # Errors
    ///
    /// See the async [`FloatCounter::store_if`](crate::FloatCounter::store_if).
    #[track_caller]
    pub fn store_if(&self, range: impl RangeBounds<f64>, new: f64) -> Result<bool> {
        self.driver.call(self.inner.store_if(range, new))
    }

    /// Deletes the counter and returns its previous value. A deleted counter reads as 0.
    ///
    /// # Errors
    ///
    /// See the async [`FloatCounter::take`](crate::FloatCounter::take).
    #[track_caller]
    pub fn take(&self) -> Result<f64> {
        self.driver.call(self.inner.take())
    }

    /// Deletes the counter if it exists and its value is in `range`.
    ///
    /// Returns `true` if it was deleted.
    ///
    /// # Errors
    ///
    /// See the async [`FloatCounter::delete_if`](crate::FloatCounter::delete_if).
    #[track_caller]
    pub fn delete_if(&self, range: impl RangeBounds<f64>) -> Result<bool> {
        self.driver.call(self.inner.delete_if(range))
    }
}

impl fmt::Debug for FloatCounter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.fmt(f)
    }
}
