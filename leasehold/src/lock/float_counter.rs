//! A number with a fraction that many change.

use std::fmt;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;

use super::handle::Handle;
use crate::engine::Core;
use crate::error::{Error, Result};
use crate::op::count::Read;
use crate::op::counter::{AddFloat, Replace, read_float, write_float};

/// A number with a fraction that programs on many machines change, one change at a time.
///
/// It is an `f64`, written in plain decimals, 99 of them at most: what is nearer to 0 is 0. Where
/// there is none, it is 0, too. Otherwise as [`Counter`](crate::Counter).
///
/// # When not to use it
///
/// For money, and whatever must add up: sums are rounded. Count cents with a
/// [`Counter`](crate::Counter). And for what must be counted exactly although answers get lost.
///
/// # Errors
///
/// As [`Counter`](crate::Counter); [`Error::Config`] also for infinities and what is no number.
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
/// let load = client.float_counter("load");
/// load.fetch_add(0.5).await?;
/// assert_eq!(load.fetch_max(2.5).await?, 0.5);
/// assert_eq!(load.load().await?, 2.5);
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct FloatCounter {
    handle: Handle,
}

impl FloatCounter {
    pub(crate) fn new(core: Arc<Core>, name: &str) -> Self {
        let handle = Handle::new(core, name);
        Self { handle }
    }

    /// The name that was given to [`Client::float_counter`](crate::Client::float_counter).
    #[must_use]
    pub fn name(&self) -> &str {
        &self.handle.name
    }

    /// The number at this moment.
    ///
    /// # Errors
    ///
    /// As the [type](Self) says.
    pub async fn load(&self) -> Result<f64> {
        let name = self.handle.key()?;
        read_float(self.handle.core.ask(&Read { name, float: true }).await?)
    }

    /// Sets the number.
    ///
    /// # Errors
    ///
    /// As the [type](Self) says.
    pub async fn store(&self, number: f64) -> Result<()> {
        self.swap(number).await.map(drop)
    }

    /// Sets the number; the one before.
    ///
    /// # Errors
    ///
    /// As the [type](Self) says.
    pub async fn swap(&self, number: f64) -> Result<f64> {
        read_float(self.replace(.., Some(number)).await?)
    }

    /// Adds; the number before.
    ///
    /// # Errors
    ///
    /// As the [type](Self) says. A sum that is too large is one, and changes nothing.
    pub async fn fetch_add(&self, number: f64) -> Result<f64> {
        let name = self.handle.key()?;
        let number = finite(number)?;
        read_float(self.handle.core.ask(&AddFloat { name, number }).await?)
    }

    /// Subtracts; the number before.
    ///
    /// # Errors
    ///
    /// As [`fetch_add`](Self::fetch_add).
    pub async fn fetch_sub(&self, number: f64) -> Result<f64> {
        self.fetch_add(-number).await
    }

    /// Sets the number if it is less; the one before.
    ///
    /// # Errors
    ///
    /// As the [type](Self) says.
    pub async fn fetch_max(&self, number: f64) -> Result<f64> {
        read_float(self.replace(..number, Some(number)).await?)
    }

    /// Sets the number if it is greater; the one before.
    ///
    /// # Errors
    ///
    /// As the [type](Self) says.
    pub async fn fetch_min(&self, number: f64) -> Result<f64> {
        let greater = (Bound::Excluded(number), Bound::Unbounded);
        read_float(self.replace(greater, Some(number)).await?)
    }

    /// Sets the number to `new` if it is `current`. The number before: as `Ok` if it was set, as
    /// `Err` if it was another.
    ///
    /// # Errors
    ///
    /// As the [type](Self) says.
    pub async fn compare_exchange(&self, current: f64, new: f64) -> Result<Result<f64, f64>> {
        let before = read_float(self.replace(current..=current, Some(new)).await?)?;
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
    pub async fn store_if(&self, range: impl RangeBounds<f64>, new: f64) -> Result<bool> {
        let (least, greatest) = (range.start_bound().cloned(), range.end_bound().cloned());
        let before = read_float(self.replace((least, greatest), Some(new)).await?)?;
        Ok((least, greatest).contains(&before))
    }

    /// Deletes the number; it is 0 from then on. The one before.
    ///
    /// # Errors
    ///
    /// As the [type](Self) says.
    pub async fn take(&self) -> Result<f64> {
        read_float(self.replace(.., None).await?)
    }

    /// Deletes the number if there is one and it lies within `range`. Whether it did.
    ///
    /// # Errors
    ///
    /// As the [type](Self) says.
    pub async fn delete_if(&self, range: impl RangeBounds<f64>) -> Result<bool> {
        let (least, greatest) = (range.start_bound().cloned(), range.end_bound().cloned());
        let before = self.replace((least, greatest), None).await?;
        Ok(before.is_some() && (least, greatest).contains(&read_float(before)?))
    }

    /// Puts another number, or none, in the place of one that lies within `range`.
    async fn replace(
        &self,
        range: impl RangeBounds<f64>,
        number: Option<f64>,
    ) -> Result<Option<String>> {
        let least = match range.start_bound() {
            Bound::Included(&least) => least,
            Bound::Excluded(below) => below.next_up(),
            Bound::Unbounded => f64::MIN,
        };
        let greatest = match range.end_bound() {
            Bound::Included(&greatest) => greatest,
            Bound::Excluded(above) => above.next_down(),
            Bound::Unbounded => f64::MAX,
        };
        // What lies beyond all numbers is no number's range.
        let (least, greatest) = match least > f64::MAX || greatest < f64::MIN {
            true => (f64::MAX, f64::MIN),
            false => (least, greatest),
        };
        // With an exponent, as nobody else reads it: the neighbour of 0 has 324 decimals.
        let bound =
            |number: f64| finite(number.clamp(f64::MIN, f64::MAX)).map(|n| format!("{n:e}"));
        let op = Replace {
            name: self.handle.key()?,
            number: number.map(finite).transpose()?.map(write_float),
            least: bound(least)?,
            greatest: bound(greatest)?,
            float: true,
        };
        self.handle.core.ask(&op).await
    }
}

impl fmt::Debug for FloatCounter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.handle.describe("FloatCounter", f)
    }
}

fn finite(number: f64) -> Result<f64> {
    let finite = Some(number).filter(|number| number.is_finite());
    finite.ok_or_else(|| Error::config("only finite numbers are counted"))
}
