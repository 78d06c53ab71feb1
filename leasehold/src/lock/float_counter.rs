//! A distributed atomic float.

use std::fmt;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;

use super::options::Handle;
use crate::engine::Engine;
use crate::error::{Error, Result};
use crate::op::count::Read;
use crate::op::counter::{AddFloat, Replace, read_float, write_float};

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
    handle: Handle,
}

impl FloatCounter {
    pub(crate) fn new(engine: Arc<Engine>, name: &str) -> Self {
        let handle = Handle::new(engine, name);
        Self { handle }
    }

    /// Returns the name passed to [`Client::float_counter`](crate::Client::float_counter).
    #[must_use]
    pub fn name(&self) -> &str {
        &self.handle.name
    }

    /// Returns the current value.
    ///
    /// # Errors
    ///
    /// See the [type documentation](Self#errors).
    #[doc(alias = "get")]
    pub async fn load(&self) -> Result<f64> {
        let name = self.handle.key()?;
        read_float(
            self.handle
                .engine
                .execute(Read { name, float: true })
                .await?,
        )
    }

    /// Sets the value to `number`.
    ///
    /// # Errors
    ///
    /// See the [type documentation](Self#errors).
    #[doc(alias = "set")]
    pub async fn store(&self, number: f64) -> Result<()> {
        self.swap(number).await.map(drop)
    }

    /// Sets the value to `number` and returns the previous value.
    ///
    /// # Errors
    ///
    /// See the [type documentation](Self#errors).
    #[doc(alias = "getAndSet")]
    pub async fn swap(&self, number: f64) -> Result<f64> {
        read_float(self.replace(.., Some(number)).await?)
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
        let name = self.handle.key()?;
        let number = finite(number)?;
        read_float(
            self.handle
                .engine
                .execute(AddFloat { name, number })
                .await?,
        )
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

    /// Stores the maximum of the current value and `number`, and returns the previous value.
    ///
    /// # Errors
    ///
    /// See the [type documentation](Self#errors).
    pub async fn fetch_max(&self, number: f64) -> Result<f64> {
        read_float(self.replace(..number, Some(number)).await?)
    }

    /// Stores the minimum of the current value and `number`, and returns the previous value.
    ///
    /// # Errors
    ///
    /// See the [type documentation](Self#errors).
    pub async fn fetch_min(&self, number: f64) -> Result<f64> {
        let greater = (Bound::Excluded(number), Bound::Unbounded);
        read_float(self.replace(greater, Some(number)).await?)
    }

    /// Sets the value to `new` if it equals `current`.
    ///
    /// The inner result contains the previous value: `Ok` if it was replaced and `Err` otherwise.
    ///
    /// # Errors
    ///
    /// See the [type documentation](Self#errors).
    #[doc(alias("compareAndSet", "compare_and_swap"))]
    pub async fn compare_exchange(&self, current: f64, new: f64) -> Result<Result<f64, f64>> {
        let before = read_float(self.replace(current..=current, Some(new)).await?)?;
        Ok(if (current..=current).contains(&before) {
            Ok(before)
        } else {
            Err(before)
        })
    }

    /// Sets the value to `new` if the current value is in `range`. Returns `true` if it was set.
    ///
    /// # Errors
    ///
    /// See the [type documentation](Self#errors).
    #[doc(alias("setIfLess", "setIfGreater"))]
    pub async fn store_if(&self, range: impl RangeBounds<f64>, new: f64) -> Result<bool> {
        let (min, max) = (range.start_bound().cloned(), range.end_bound().cloned());
        let before = read_float(self.replace((min, max), Some(new)).await?)?;
        Ok((min, max).contains(&before))
    }

    /// Deletes the counter and returns its previous value. A deleted counter reads as 0.
    ///
    /// # Errors
    ///
    /// See the [type documentation](Self#errors).
    #[doc(alias = "getAndDelete")]
    pub async fn take(&self) -> Result<f64> {
        read_float(self.replace(.., None).await?)
    }

    /// Deletes the counter if it exists and its value is in `range`.
    ///
    /// Returns `true` if it was deleted.
    ///
    /// # Errors
    ///
    /// See the [type documentation](Self#errors).
    #[doc(alias = "compareAndDelete")]
    pub async fn delete_if(&self, range: impl RangeBounds<f64>) -> Result<bool> {
        let (min, max) = (range.start_bound().cloned(), range.end_bound().cloned());
        let before = self.replace((min, max), None).await?;
        Ok(before.is_some() && (min, max).contains(&read_float(before)?))
    }

    /// Puts another number, or none, in the place of one that lies within `range`.
    async fn replace(
        &self,
        range: impl RangeBounds<f64>,
        number: Option<f64>,
    ) -> Result<Option<String>> {
        let min = match range.start_bound() {
            Bound::Included(&min) => min,
            Bound::Excluded(below) => below.next_up(),
            Bound::Unbounded => f64::MIN,
        };
        let max = match range.end_bound() {
            Bound::Included(&max) => max,
            Bound::Excluded(above) => above.next_down(),
            Bound::Unbounded => f64::MAX,
        };
        // What lies beyond all numbers is no number's range.
        let (min, max) = match min > f64::MAX || max < f64::MIN {
            true => (f64::MAX, f64::MIN),
            false => (min, max),
        };
        // With an exponent, as nobody else reads it: the neighbour of 0 has 324 decimals.
        let bound =
            |number: f64| finite(number.clamp(f64::MIN, f64::MAX)).map(|n| format!("{n:e}"));
        let op = Replace {
            name: self.handle.key()?,
            number: number.map(finite).transpose()?.map(write_float),
            min: bound(min)?,
            max: bound(max)?,
            float: true,
        };
        self.handle.engine.execute(op).await
    }
}

impl fmt::Debug for FloatCounter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.handle.describe("FloatCounter", f)
    }
}

fn finite(number: f64) -> Result<f64> {
    let finite = Some(number).filter(|number| number.is_finite());
    finite.ok_or_else(|| Error::config(format!("float counter value must be finite, got {number}")))
}
