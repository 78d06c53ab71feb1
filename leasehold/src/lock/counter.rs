//! A whole number that many change.

use std::fmt;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;

use super::handle::Handle;
use crate::engine::Core;
use crate::error::{Error, Result};
use crate::op::count::Read;
use crate::op::counter::{Add, Replace, read_whole};

/// A whole number that programs on many machines change, one change at a time.
///
/// It counts from -2^63 to 2^63 - 1. Where there is none, it is 0. The names are those of
/// [`AtomicI64`](std::sync::atomic::AtomicI64).
///
/// # When not to use it
///
/// For what must be counted exactly although answers get lost: a change is sent once, and after
/// [`Error::Timeout`] nobody knows whether it counted. For numbers that rise with each holder of a
/// lock there are [fencing tokens](crate::manual::fencing).
///
/// # Errors
///
/// Every call may fail with [`Error::Config`] for a name that cannot work, [`Error::Protocol`] if
/// the key holds no whole number or the sum would be none, [`Error::Refused`] and
/// [`Error::Closed`]. After [`Error::Timeout`], and [`Error::Unavailable`] whose
/// [outcome is unknown](Error::outcome_is_unknown), a change may have been made, or may be yet.
///
/// # Cancel safety
///
/// Dropping the future of a change leaves it open whether it was made.
///
/// # Examples
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> leasehold::Result<()> {
/// let client = leasehold::Client::memory();
/// let visits = client.counter("visits");
/// assert_eq!(visits.fetch_add(2).await?, 0);
/// assert_eq!(visits.compare_exchange(2, 7).await?, Ok(2));
/// assert_eq!(visits.compare_exchange(2, 9).await?, Err(7));
/// assert!(visits.store_if(..10, 10).await?); // 7 is below 10
/// assert_eq!(visits.take().await?, 10);
/// assert_eq!(visits.load().await?, 0);
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Counter {
    handle: Handle,
}

impl Counter {
    pub(crate) fn new(core: Arc<Core>, name: &str) -> Self {
        let handle = Handle::new(core, name);
        Self { handle }
    }

    /// The name that was given to [`Client::counter`](crate::Client::counter).
    #[must_use]
    pub fn name(&self) -> &str {
        &self.handle.name
    }

    /// The number at this moment.
    ///
    /// # Errors
    ///
    /// As the [type](Self) says.
    pub async fn load(&self) -> Result<i64> {
        let name = self.handle.key()?;
        read_whole(self.handle.core.ask(&Read { name, float: false }).await?)
    }

    /// Sets the number.
    ///
    /// # Errors
    ///
    /// As the [type](Self) says.
    pub async fn store(&self, number: i64) -> Result<()> {
        self.swap(number).await.map(drop)
    }

    /// Sets the number; the one before.
    ///
    /// # Errors
    ///
    /// As the [type](Self) says.
    pub async fn swap(&self, number: i64) -> Result<i64> {
        read_whole(self.replace(.., Some(number)).await?)
    }

    /// Adds; the number before.
    ///
    /// # Errors
    ///
    /// As the [type](Self) says. A sum that is too large is one, and changes nothing.
    pub async fn fetch_add(&self, number: i64) -> Result<i64> {
        let name = self.handle.key()?;
        read_whole(self.handle.core.ask(&Add { name, number }).await?)
    }

    /// Subtracts; the number before.
    ///
    /// # Errors
    ///
    /// As [`fetch_add`](Self::fetch_add).
    pub async fn fetch_sub(&self, number: i64) -> Result<i64> {
        let number = number.checked_neg();
        let number = number.ok_or_else(|| Error::config("-2^63 cannot be subtracted"))?;
        self.fetch_add(number).await
    }

    /// Sets the number if it is less; the one before.
    ///
    /// # Errors
    ///
    /// As the [type](Self) says.
    pub async fn fetch_max(&self, number: i64) -> Result<i64> {
        read_whole(self.replace(..number, Some(number)).await?)
    }

    /// Sets the number if it is greater; the one before.
    ///
    /// # Errors
    ///
    /// As the [type](Self) says.
    pub async fn fetch_min(&self, number: i64) -> Result<i64> {
        let greater = (Bound::Excluded(number), Bound::Unbounded);
        read_whole(self.replace(greater, Some(number)).await?)
    }

    /// Sets the number to `new` if it is `current`. The number before: as `Ok` if it was set, as
    /// `Err` if it was another.
    ///
    /// # Errors
    ///
    /// As the [type](Self) says.
    pub async fn compare_exchange(&self, current: i64, new: i64) -> Result<Result<i64, i64>> {
        let before = read_whole(self.replace(current..=current, Some(new)).await?)?;
        Ok(if (current..=current).contains(&before) {
            Ok(before)
        } else {
            Err(before)
        })
    }

    /// Sets the number to `new` if it lies within `range`. Whether it did.
    ///
    /// # Errors
    ///
    /// As the [type](Self) says.
    pub async fn store_if(&self, range: impl RangeBounds<i64>, new: i64) -> Result<bool> {
        let (least, greatest) = (range.start_bound().cloned(), range.end_bound().cloned());
        let before = read_whole(self.replace((least, greatest), Some(new)).await?)?;
        Ok((least, greatest).contains(&before))
    }

    /// Deletes the number; it is 0 from then on. The one before.
    ///
    /// # Errors
    ///
    /// As the [type](Self) says.
    pub async fn take(&self) -> Result<i64> {
        read_whole(self.replace(.., None).await?)
    }

    /// Deletes the number if there is one and it lies within `range`. Whether it did.
    ///
    /// # Errors
    ///
    /// As the [type](Self) says.
    pub async fn delete_if(&self, range: impl RangeBounds<i64>) -> Result<bool> {
        let (least, greatest) = (range.start_bound().cloned(), range.end_bound().cloned());
        let before = self.replace((least, greatest), None).await?;
        Ok(before.is_some() && (least, greatest).contains(&read_whole(before)?))
    }

    /// Puts another number, or none, in the place of one that lies within `range`.
    async fn replace(
        &self,
        range: impl RangeBounds<i64>,
        number: Option<i64>,
    ) -> Result<Option<String>> {
        let least = match range.start_bound() {
            Bound::Included(&least) => Some(least),
            Bound::Excluded(below) => below.checked_add(1),
            Bound::Unbounded => Some(i64::MIN),
        };
        let greatest = match range.end_bound() {
            Bound::Included(&greatest) => Some(greatest),
            Bound::Excluded(above) => above.checked_sub(1),
            Bound::Unbounded => Some(i64::MAX),
        };
        // No number lies beyond the last one.
        let (least, greatest) = least.zip(greatest).unwrap_or((1, 0));
        let op = Replace {
            name: self.handle.key()?,
            number: number.map(|number| number.to_string()),
            least: least.to_string(),
            greatest: greatest.to_string(),
            float: false,
        };
        self.handle.core.ask(&op).await
    }
}

impl fmt::Debug for Counter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.handle.describe("Counter", f)
    }
}
