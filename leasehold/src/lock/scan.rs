//! An incremental listing of held locks.

use std::fmt;
use std::sync::Arc;

use super::status::Status;
use crate::engine::Engine;
use crate::engine::admin::Scanner;
#[cfg(doc)]
use crate::error::Error;
use crate::error::Result;

/// A listing of held locks that is read one page at a time. It is created by
/// [`Client::scan`](crate::Client::scan).
///
/// A scan is not a snapshot. It returns every lock that is held from its start to its end, and may
/// or may not return the others. The order is unspecified, and a name may appear more than once. In
/// a Redis Cluster, a lock whose slot migrates during the scan may be missed.
///
/// A scan sends requests only within [`next_page`](Self::next_page), so the caller can limit the
/// load on the store by pausing between pages. Like a lock handle, it keeps the client open.
#[must_use = "a scan does nothing until `next_page` is called"]
pub struct Scan(Scanner);

impl Scan {
    pub(crate) fn new(engine: &Arc<Engine>, pattern: &str) -> Self {
        Self(Scanner::new(engine, pattern))
    }

    /// Returns the next page of locks with their client details, or `None` if the scan is complete.
    ///
    /// A page covers about a thousand keys, and is empty if none of them is a matching lock. The
    /// [call timeout](crate::ClientBuilder::call_timeout) applies to the requests of each page, so
    /// the whole scan can take any amount of time.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Unavailable`], [`Error::Timeout`] or [`Error::Refused`] if a request fails.
    /// The next call resumes the scan. If the client has reconnected to a Redis master, as after a
    /// failover, the scan of that master starts again. After about eight restarts per master,
    /// the scan [cannot resume](Self::can_resume), so start a new scan.
    ///
    /// # Cancel safety
    ///
    /// This method is cancel safe: if the future is dropped, the next call repeats its work.
    pub async fn next_page(&mut self) -> Result<Option<Vec<Status>>> {
        let page = self.0.next_page().await?;
        let status = |(name, lock)| Status::new(name, lock, self.0.engine(), self.0.records());
        Ok(page.map(|locks| locks.into_iter().map(status).collect()))
    }

    /// Returns an estimate of the number of keys visited so far, for a progress display.
    ///
    /// Redis does not report how many keys a `SCAN` has visited, so a page counts as a thousand
    /// keys, and the last page of each master as the keys that it returned.
    #[must_use]
    pub fn keys_scanned(&self) -> u64 {
        self.0.keys_scanned()
    }

    /// Returns `false` if reconnects have restarted the scan so often that it cannot complete.
    #[must_use]
    pub fn can_resume(&self) -> bool {
        self.0.can_resume()
    }
}

impl fmt::Debug for Scan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Scan")
            .field("keys_scanned", &self.keys_scanned())
            .finish_non_exhaustive()
    }
}
