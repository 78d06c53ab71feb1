//! The blocking API for `Counter` and `FloatCounter`.

use std::fmt;
use std::ops::RangeBounds;
use std::sync::Arc;

use super::driver::Driver;
use crate::error::Result;

/// Expands to a sentence that links to an async method.
macro_rules! see_async {
    ($counter:ident::$method:ident) => {
        concat!(
            "See the async [`",
            stringify!($method),
            "`](crate::",
            stringify!($counter),
            "::",
            stringify!($method),
            ")."
        )
    };
}

/// Defines the methods that forward to the async `$counter`, whose value is a `$number`.
macro_rules! counter_methods {
    ($counter:ident, $number:ty) => {
        /// Returns the current value.
        ///
        /// # Errors
        ///
        #[doc = see_async!($counter::load)]
        #[track_caller]
        pub fn load(&self) -> Result<$number> {
            self.driver.call(self.inner.load())
        }

        /// Sets the value to `number`.
        ///
        /// # Errors
        ///
        #[doc = see_async!($counter::store)]
        #[track_caller]
        pub fn store(&self, number: $number) -> Result<()> {
            self.driver.call(self.inner.store(number))
        }

        /// Sets the value to `number` and returns the previous value.
        ///
        /// # Errors
        ///
        #[doc = see_async!($counter::swap)]
        #[track_caller]
        pub fn swap(&self, number: $number) -> Result<$number> {
            self.driver.call(self.inner.swap(number))
        }

        /// Adds `number` and returns the previous value.
        ///
        /// # Errors
        ///
        #[doc = see_async!($counter::fetch_add)]
        #[track_caller]
        pub fn fetch_add(&self, number: $number) -> Result<$number> {
            self.driver.call(self.inner.fetch_add(number))
        }

        /// Subtracts `number` and returns the previous value.
        ///
        /// # Errors
        ///
        #[doc = see_async!($counter::fetch_sub)]
        #[track_caller]
        pub fn fetch_sub(&self, number: $number) -> Result<$number> {
            self.driver.call(self.inner.fetch_sub(number))
        }

        /// Stores the maximum of the current value and `number`, and returns the previous value.
        ///
        /// # Errors
        ///
        #[doc = see_async!($counter::fetch_max)]
        #[track_caller]
        pub fn fetch_max(&self, number: $number) -> Result<$number> {
            self.driver.call(self.inner.fetch_max(number))
        }

        /// Stores the minimum of the current value and `number`, and returns the previous value.
        ///
        /// # Errors
        ///
        #[doc = see_async!($counter::fetch_min)]
        #[track_caller]
        pub fn fetch_min(&self, number: $number) -> Result<$number> {
            self.driver.call(self.inner.fetch_min(number))
        }

        /// Sets the value to `new` if it equals `current`.
        ///
        /// The inner result contains the previous value: `Ok` if it was replaced and `Err`
        /// otherwise.
        ///
        /// # Errors
        ///
        #[doc = see_async!($counter::compare_exchange)]
        #[track_caller]
        pub fn compare_exchange(
            &self,
            current: $number,
            new: $number,
        ) -> Result<Result<$number, $number>> {
            self.driver.call(self.inner.compare_exchange(current, new))
        }

        /// Sets the value to `new` if the current value is in `range`. Returns `true` if it was
        /// set.
        ///
        /// # Errors
        ///
        #[doc = see_async!($counter::store_if)]
        #[track_caller]
        pub fn store_if(&self, range: impl RangeBounds<$number>, new: $number) -> Result<bool> {
            self.driver.call(self.inner.store_if(range, new))
        }

        /// Deletes the counter and returns its previous value. A deleted counter reads as 0.
        ///
        /// # Errors
        ///
        #[doc = see_async!($counter::take)]
        #[track_caller]
        pub fn take(&self) -> Result<$number> {
            self.driver.call(self.inner.take())
        }

        /// Deletes the counter if it exists and its value is in `range`.
        ///
        /// Returns `true` if it was deleted.
        ///
        /// # Errors
        ///
        #[doc = see_async!($counter::delete_if)]
        #[track_caller]
        pub fn delete_if(&self, range: impl RangeBounds<$number>) -> Result<bool> {
            self.driver.call(self.inner.delete_if(range))
        }
    };
}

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

    counter_methods!(Counter, i64);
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

    counter_methods!(FloatCounter, f64);
}

impl fmt::Debug for FloatCounter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.fmt(f)
    }
}
