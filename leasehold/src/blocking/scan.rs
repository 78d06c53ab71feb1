//! An incremental listing of held locks, for the blocking API.

use std::fmt;
use std::sync::Arc;

use super::driver::Driver;
use crate::error::Result;
use crate::lock::Status;

/// A listing of held locks that is read one page at a time. It is created by
/// [`Client::scan`](super::Client::scan).
///
/// See the async [`Scan`](crate::Scan).
///
/// # Panics
///
/// Methods that access the store panic if called from an async context.
#[must_use = "a scan does nothing until `next_page` is called"]
pub struct Scan {
    inner: crate::Scan,
    driver: Arc<Driver>,
}

impl Scan {
    pub(super) fn new(inner: crate::Scan, driver: &Arc<Driver>) -> Self {
        let driver = Arc::clone(driver);
        Self { inner, driver }
    }

    /// Returns the next page of locks with their client details, or `None` if the scan is complete.
    ///
    /// See the async [`next_page`](crate::Scan::next_page).
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async method.
    #[track_caller]
    pub fn next_page(&mut self) -> Result<Option<Vec<Status>>> {
        self.driver.call(self.inner.next_page())
    }

    /// Returns an estimate of the number of keys visited so far, for a progress display.
    ///
    /// See the async [`keys_scanned`](crate::Scan::keys_scanned).
    #[must_use]
    pub fn keys_scanned(&self) -> u64 {
        self.inner.keys_scanned()
    }

    /// Returns `false` if reconnects have restarted the scan so often that it cannot complete.
    #[must_use]
    pub fn can_resume(&self) -> bool {
        self.inner.can_resume()
    }
}

impl fmt::Debug for Scan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.fmt(f)
    }
}
