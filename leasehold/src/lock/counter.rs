//! A distributed atomic integer.

use std::fmt;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;

use super::options::Handle;
use crate::engine::Engine;
use crate::error::{Error, Result};
use crate::op::count::Read;
use crate::op::counter::{Add, Replace, read_integer};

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
    handle: Handle,
}

impl Counter {
    pub(crate) fn new(engine: Arc<Engine>, name: &str) -> Self {
        let handle = Handle::new(engine, name);
        Self { handle }
    }

    /// Returns the name passed to [`Client::counter`](crate::Client::counter).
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
    pub async fn load(&self) -> Result<i64> {
        let name = self.handle.key()?;
        read_integer(
            self.handle
                .engine
                .execute(Read { name, float: false })
                .await?,
        )
    }

    /// Sets the value to `number`.
    ///
    /// # Errors
    ///
    /// See the [type documentation](Self#errors).
    #[doc(alias = "set")]
    pub async fn store(&self, number: i64) -> Result<()> {
        self.swap(number).await.map(drop)
    }

    /// Sets the value to `number` and returns the previous value.
    ///
    /// # Errors
    ///
    /// See the [type documentation](Self#errors).
    #[doc(alias = "getAndSet")]
    pub async fn swap(&self, number: i64) -> Result<i64> {
        read_integer(self.replace(.., Some(number)).await?)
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
        let name = self.handle.key()?;
        read_integer(self.handle.engine.execute(Add { name, number }).await?)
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
        self.fetch_add(number).await
    }

    /// Stores the maximum of the current value and `number`, and returns the previous value.
    ///
    /// # Errors
    ///
    /// See the [type documentation](Self#errors).
    pub async fn fetch_max(&self, number: i64) -> Result<i64> {
        read_integer(self.replace(..number, Some(number)).await?)
    }

    /// Stores the minimum of the current value and `number`, and returns the previous value.
    ///
    /// # Errors
    ///
    /// See the [type documentation](Self#errors).
    pub async fn fetch_min(&self, number: i64) -> Result<i64> {
        let greater = (Bound::Excluded(number), Bound::Unbounded);
        read_integer(self.replace(greater, Some(number)).await?)
    }

    /// Sets the value to `new` if it equals `current`.
    ///
    /// The inner result contains the previous value: `Ok` if it was replaced and `Err` otherwise.
    ///
    /// # Errors
    ///
    /// See the [type documentation](Self#errors).
    #[doc(alias("compareAndSet", "compare_and_swap"))]
    pub async fn compare_exchange(&self, current: i64, new: i64) -> Result<Result<i64, i64>> {
        let before = read_integer(self.replace(current..=current, Some(new)).await?)?;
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
    pub async fn store_if(&self, range: impl RangeBounds<i64>, new: i64) -> Result<bool> {
        let (min, max) = (range.start_bound().cloned(), range.end_bound().cloned());
        let before = read_integer(self.replace((min, max), Some(new)).await?)?;
        Ok((min, max).contains(&before))
    }

    /// Deletes the counter and returns its previous value. A deleted counter reads as 0.
    ///
    /// # Errors
    ///
    /// See the [type documentation](Self#errors).
    #[doc(alias = "getAndDelete")]
    pub async fn take(&self) -> Result<i64> {
        read_integer(self.replace(.., None).await?)
    }

    /// Deletes the counter if it exists and its value is in `range`.
    ///
    /// Returns `true` if it was deleted.
    ///
    /// # Errors
    ///
    /// See the [type documentation](Self#errors).
    #[doc(alias = "compareAndDelete")]
    pub async fn delete_if(&self, range: impl RangeBounds<i64>) -> Result<bool> {
        let (min, max) = (range.start_bound().cloned(), range.end_bound().cloned());
        let before = self.replace((min, max), None).await?;
        Ok(before.is_some() && (min, max).contains(&read_integer(before)?))
    }

    /// Puts another number, or none, in the place of one that lies within `range`.
    async fn replace(
        &self,
        range: impl RangeBounds<i64>,
        number: Option<i64>,
    ) -> Result<Option<String>> {
        let min = match range.start_bound() {
            Bound::Included(&min) => Some(min),
            Bound::Excluded(below) => below.checked_add(1),
            Bound::Unbounded => Some(i64::MIN),
        };
        let max = match range.end_bound() {
            Bound::Included(&max) => Some(max),
            Bound::Excluded(above) => above.checked_sub(1),
            Bound::Unbounded => Some(i64::MAX),
        };
        // No number lies beyond the last one.
        let (min, max) = min.zip(max).unwrap_or((1, 0));
        let op = Replace {
            name: self.handle.key()?,
            number: number.map(|number| number.to_string()),
            min: min.to_string(),
            max: max.to_string(),
            float: false,
        };
        self.handle.engine.execute(op).await
    }
}

impl fmt::Debug for Counter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.handle.describe("Counter", f)
    }
}
