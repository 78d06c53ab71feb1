//! Distributed atomic integers and floats.

use std::fmt;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;

use futures_util::FutureExt;

use super::options::LockOptions;
use crate::engine::{Engine, SingleRequest};
use crate::error::{Error, Result};
use crate::op::count::Read;
use crate::op::counter::{Add, AddFloat, Replace, read_float, read_integer, write_float};

/// Defines the methods that are the same for both counters. `$number` must implement [`Number`].
macro_rules! counter_methods {
    ($number:ty) => {
        /// Returns the current value.
        ///
        /// # Errors
        ///
        /// See the [type documentation](Self#errors).
        #[doc(alias = "get")]
        pub async fn load(&self) -> Result<$number> {
            let float = <$number>::IS_FLOAT;
            <$number>::decode(self.options.execute(|name| Read { name, float }).await?)
        }

        /// Sets the value to `number`.
        ///
        /// # Errors
        ///
        /// See the [type documentation](Self#errors).
        #[doc(alias = "set")]
        pub async fn store(&self, number: $number) -> Result<()> {
            replace(&self.options, .., Some(number)).await.map(drop)
        }

        /// Sets the value to `number` and returns the previous value.
        ///
        /// # Errors
        ///
        /// See the [type documentation](Self#errors).
        #[doc(alias = "getAndSet")]
        pub async fn swap(&self, number: $number) -> Result<$number> {
            replace(&self.options, .., Some(number)).await
        }

        /// Stores the maximum of the current value and `number`, and returns the previous value.
        ///
        /// # Errors
        ///
        /// See the [type documentation](Self#errors).
        pub async fn fetch_max(&self, number: $number) -> Result<$number> {
            replace(&self.options, ..number, Some(number)).await
        }

        /// Stores the minimum of the current value and `number`, and returns the previous value.
        ///
        /// # Errors
        ///
        /// See the [type documentation](Self#errors).
        pub async fn fetch_min(&self, number: $number) -> Result<$number> {
            let greater = (Bound::Excluded(number), Bound::Unbounded);
            replace(&self.options, greater, Some(number)).await
        }

        /// Sets the value to `new` if it equals `current`.
        ///
        /// The inner result contains the previous value: `Ok` if it was replaced and `Err`
        /// otherwise.
        ///
        /// # Errors
        ///
        /// See the [type documentation](Self#errors).
        #[doc(alias("compareAndSet", "compare_and_swap"))]
        pub async fn compare_exchange(
            &self,
            current: $number,
            new: $number,
        ) -> Result<Result<$number, $number>> {
            let previous = replace(&self.options, current..=current, Some(new)).await?;
            Ok(if previous == current {
                Ok(previous)
            } else {
                Err(previous)
            })
        }

        /// Sets the value to `new` if the current value is in `range`. Returns `true` if it was
        /// set.
        ///
        /// # Errors
        ///
        /// See the [type documentation](Self#errors).
        #[doc(alias("setIfLess", "setIfGreater"))]
        pub async fn store_if(
            &self,
            range: impl RangeBounds<$number>,
            new: $number,
        ) -> Result<bool> {
            let range = (range.start_bound().cloned(), range.end_bound().cloned());
            let previous = replace(&self.options, range, Some(new)).await?;
            Ok(range.contains(&previous))
        }

        /// Deletes the counter and returns its previous value. A deleted counter reads as 0.
        ///
        /// # Errors
        ///
        /// See the [type documentation](Self#errors).
        #[doc(alias = "getAndDelete")]
        pub async fn take(&self) -> Result<$number> {
            replace(&self.options, .., None).await
        }

        /// Deletes the counter if it exists and its value is in `range`.
        ///
        /// Returns `true` if it was deleted.
        ///
        /// # Errors
        ///
        /// See the [type documentation](Self#errors).
        #[doc(alias = "compareAndDelete")]
        pub async fn delete_if(&self, range: impl RangeBounds<$number>) -> Result<bool> {
            let range = (range.start_bound().cloned(), range.end_bound().cloned());
            let previous = replace_raw::<$number>(&self.options, range, None).await?;
            Ok(previous.is_some() && range.contains(&<$number>::decode(previous)?))
        }
    };
}

/// An atomic `i64` shared across processes and hosts.
///
/// A counter that does not exist reads as 0. Method names follow
/// [`AtomicI64`](std::sync::atomic::AtomicI64), but overflow is an error and does not wrap.
///
/// # When not to use it
///
/// Do not use a counter if the total must stay exact through network failures. Updates are not
/// idempotent, so the client does not retry one whose reply was lost, and the caller cannot tell
/// whether it was applied. For a number that increases with each acquisition of a lock, use
/// [fencing tokens](crate::manual::fencing).
///
/// # Errors
///
/// Every async method can return these errors:
///
/// - [`Error::Config`] if the name is invalid.
/// - [`Error::Protocol`] if the key does not contain an integer or the result would overflow.
/// - [`Error::Timeout`] or [`Error::Unavailable`] if the store does not reply or is unreachable. If
///   [`Error::outcome_is_unknown`] returns `true`, the update may have been applied or may still be
///   applied later.
/// - [`Error::Refused`] if the server rejects the request, for example because of its ACL.
/// - [`Error::Closed`] if the client is closed.
///
/// # Cancel safety
///
/// Updates are not cancel safe. If the future is dropped, the update may or may not be applied.
///
/// # Examples
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> leasehold::Result<()> {
/// let client = leasehold::Client::memory();
/// let visits = client.counter("counter:visits");
/// assert_eq!(visits.fetch_add(2).await?, 0);
/// assert_eq!(visits.compare_exchange(2, 7).await?, Ok(2));
/// assert_eq!(visits.compare_exchange(2, 9).await?, Err(7));
/// assert!(visits.store_if(..10, 10).await?); // 7 is below 10
/// assert_eq!(visits.take().await?, 10);
/// assert_eq!(visits.load().await?, 0);
/// # Ok(())
/// # }
/// ```
#[doc(alias("RAtomicLong", "AtomicLong", "AtomicI64"))]
#[derive(Clone)]
pub struct Counter {
    options: LockOptions,
}

impl Counter {
    pub(crate) fn new(engine: Arc<Engine>, name: &str) -> Self {
        let options = LockOptions::new(engine, name);
        Self { options }
    }

    /// Returns the name passed to [`Client::counter`](crate::Client::counter).
    #[must_use]
    pub fn name(&self) -> &str {
        &self.options.name
    }

    /// Adds `number` and returns the previous value.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Protocol`] and leaves the value unchanged if the result would overflow. See
    /// the [type documentation](Self#errors) for other errors.
    #[doc(alias("getAndAdd", "addAndGet", "getAndIncrement"))]
    #[doc(alias("incrementAndGet", "increment"))]
    pub async fn fetch_add(&self, number: i64) -> Result<i64> {
        read_integer(self.options.execute(|name| Add { name, number }).await?)
    }

    /// Subtracts `number` and returns the previous value.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Config`] if `number` is [`i64::MIN`]. See [`fetch_add`](Self::fetch_add)
    /// for other errors.
    #[doc(alias("getAndDecrement", "decrementAndGet", "decrement"))]
    pub async fn fetch_sub(&self, number: i64) -> Result<i64> {
        let number = number.checked_neg();
        let number = number.ok_or_else(|| {
            Error::config("cannot subtract i64::MIN from a counter: negating it overflows")
        })?;
        self.fetch_add(number).boxed().await
    }

    counter_methods!(i64);
}

impl fmt::Debug for Counter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.options.fmt_handle("Counter", f)
    }
}

/// An atomic `f64` shared across processes and hosts.
///
/// This is the floating-point version of [`Counter`](crate::Counter). The value is stored as a
/// decimal string with no exponent and at most 99 decimal places, so smaller magnitudes round to 0.
/// A counter that does not exist reads as 0.
///
/// # When not to use it
///
/// Floating-point addition rounds, so do not use this type for money or other exact amounts. Count
/// cents with a [`Counter`](crate::Counter) instead. With either type, the caller cannot tell
/// whether an update was applied if its reply is lost.
///
/// # Errors
///
/// Methods return [`Error::Config`] if the value to store or add is infinite or NaN, and
/// [`Error::Protocol`] if the key does not contain a number. See [`Counter`](crate::Counter#errors)
/// for other errors.
///
/// # Cancel safety
///
/// Updates are not cancel safe. If the future is dropped, the update may or may not be applied.
///
/// # Examples
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> leasehold::Result<()> {
/// let client = leasehold::Client::memory();
/// let score = client.float_counter("counter:score");
/// score.fetch_add(0.5).await?;
/// assert_eq!(score.fetch_max(2.5).await?, 0.5);
/// assert_eq!(score.load().await?, 2.5);
/// # Ok(())
/// # }
/// ```
#[doc(alias("RAtomicDouble", "AtomicDouble"))]
#[derive(Clone)]
pub struct FloatCounter {
    options: LockOptions,
}

impl FloatCounter {
    pub(crate) fn new(engine: Arc<Engine>, name: &str) -> Self {
        let options = LockOptions::new(engine, name);
        Self { options }
    }

    /// Returns the name passed to [`Client::float_counter`](crate::Client::float_counter).
    #[must_use]
    pub fn name(&self) -> &str {
        &self.options.name
    }

    /// Adds `number` and returns the previous value.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Protocol`] and leaves the value unchanged if the result would overflow. See
    /// the [type documentation](Self#errors) for other errors.
    #[doc(alias("getAndAdd", "addAndGet", "getAndIncrement"))]
    #[doc(alias("incrementAndGet", "increment"))]
    pub async fn fetch_add(&self, number: f64) -> Result<f64> {
        let name = self.options.key()?;
        let number = finite(number)?;
        let op = AddFloat { name, number };
        read_float(op.execute(&self.options.engine).await?)
    }

    /// Subtracts `number` and returns the previous value.
    ///
    /// # Errors
    ///
    /// See [`fetch_add`](Self::fetch_add).
    #[doc(alias("getAndDecrement", "decrementAndGet", "decrement"))]
    pub async fn fetch_sub(&self, number: f64) -> Result<f64> {
        self.fetch_add(-number).await
    }

    counter_methods!(f64);
}

impl fmt::Debug for FloatCounter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.options.fmt_handle("FloatCounter", f)
    }
}

/// The value type of a counter, and its encoding in the store.
trait Number: Copy + PartialOrd {
    const IS_FLOAT: bool;

    /// Parses a stored value. A missing key is zero.
    fn decode(stored: Option<String>) -> Result<Self>;

    fn encode(self) -> Result<String>;

    /// Encodes the inclusive minimum and maximum of `range`.
    fn encode_range(range: impl RangeBounds<Self>) -> Result<(String, String)>;
}

impl Number for i64 {
    const IS_FLOAT: bool = false;

    fn decode(stored: Option<String>) -> Result<Self> {
        read_integer(stored)
    }

    fn encode(self) -> Result<String> {
        Ok(self.to_string())
    }

    fn encode_range(range: impl RangeBounds<Self>) -> Result<(String, String)> {
        let min = match range.start_bound() {
            Bound::Included(&min) => Some(min),
            Bound::Excluded(below) => below.checked_add(1),
            Bound::Unbounded => Some(Self::MIN),
        };
        let max = match range.end_bound() {
            Bound::Included(&max) => Some(max),
            Bound::Excluded(above) => above.checked_sub(1),
            Bound::Unbounded => Some(Self::MAX),
        };
        // If a bound overflows, the range is empty.
        let (min, max) = min.zip(max).unwrap_or((1, 0));
        Ok((min.to_string(), max.to_string()))
    }
}

impl Number for f64 {
    const IS_FLOAT: bool = true;

    fn decode(stored: Option<String>) -> Result<Self> {
        read_float(stored)
    }

    fn encode(self) -> Result<String> {
        finite(self).map(write_float)
    }

    fn encode_range(range: impl RangeBounds<Self>) -> Result<(String, String)> {
        let mut min = match range.start_bound() {
            Bound::Included(&min) => min,
            Bound::Excluded(below) => below.next_up(),
            Bound::Unbounded => Self::MIN,
        };
        let mut max = match range.end_bound() {
            Bound::Included(&max) => max,
            Bound::Excluded(above) => above.next_down(),
            Bound::Unbounded => Self::MAX,
        };
        // A range that contains no finite value must stay empty after clamping.
        if min > Self::MAX || max < Self::MIN {
            (min, max) = (Self::MAX, Self::MIN);
        }
        // Bounds are never stored, so they can use an exponent. Without one, the float next to 0
        // has 324 decimals.
        let encode =
            |bound: Self| finite(bound.clamp(Self::MIN, Self::MAX)).map(|n| format!("{n:e}"));
        Ok((encode(min)?, encode(max)?))
    }
}

fn finite(number: f64) -> Result<f64> {
    if number.is_finite() {
        Ok(number)
    } else {
        Err(Error::config(format!(
            "float counter value must be finite, got {number}"
        )))
    }
}

/// Replaces a value within `range` with `new`, or deletes it if `new` is `None`. Returns the
/// previous value, whether or not it was replaced.
async fn replace<N: Number>(
    options: &LockOptions,
    range: impl RangeBounds<N>,
    new: Option<N>,
) -> Result<N> {
    N::decode(Box::pin(replace_raw(options, range, new)).await?)
}

/// Like [`replace`], but returns the stored string, or `None` if the key did not exist.
async fn replace_raw<N: Number>(
    options: &LockOptions,
    range: impl RangeBounds<N>,
    new: Option<N>,
) -> Result<Option<String>> {
    let name = options.key()?;
    let number = new.map(N::encode).transpose()?;
    let (min, max) = N::encode_range(range)?;
    let op = Replace {
        name,
        number,
        min,
        max,
        float: N::IS_FLOAT,
    };
    op.execute(&options.engine).await
}
