//! The methods that close a client.

use super::{Client, CloseReport};
use crate::engine::{self, LiveHolds};
#[cfg(doc)]
use crate::error::Error;

impl Client {
    /// Closes the client and waits for queued releases to complete.
    ///
    /// Waiting calls fail with [`Error::Closed`]. Locks that still have a guard are not released,
    /// because their critical sections may still be running; renewal stops and their leases expire.
    /// Dropping such a guard later still releases its lock.
    ///
    /// If the store does not confirm a release within the [call timeout], the lock is left to
    /// expire. The client disconnects once no release is pending and no guard has a valid lease.
    ///
    /// If a `run_until` has just waited for the store in vain, that time counts toward the timeout.
    ///
    /// Lock handles and clones of the client do not keep it connected. Updates to a `Semaphore` or
    /// `Latch` are still retried for 30 s, because no TTL would correct a missed one.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the client stays closed and the releases continue in the
    /// background.
    ///
    /// [call timeout]: crate::ClientBuilder::call_timeout
    #[doc(alias = "shutdown")]
    pub async fn close(self) -> CloseReport {
        self.close_with(LiveHolds::Keep).await
    }

    /// Closes the client and releases all of its locks, including those that still have a guard.
    ///
    /// Each of those leases is marked as lost before its lock is released. Code that does not stop
    /// when its lease is lost keeps running without the lock. In other respects this behaves like
    /// [`Client::close`].
    pub async fn close_and_release(self) -> CloseReport {
        self.close_with(LiveHolds::Release).await
    }

    async fn close_with(self, live: LiveHolds) -> CloseReport {
        let (stats, outstanding) = engine::close(&self.engine, live).await;
        CloseReport {
            released: stats.released,
            unreleased: stats.pending + stats.in_flight + stats.abandoned,
            outstanding,
        }
    }
}
