//! The iterator over an election's leaders, for the blocking API.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use super::Interrupt;
use super::driver::Driver;
use crate::error::Result;
use crate::model::leader::Leader;
use crate::store::Clock;

/// An iterator over the leader of an [`Election`](super::Election), and then each change.
///
/// Each item is the leader, or `None` if there is none. The iterator blocks until there is a
/// change, and ends after the first error. See the async [`LeaderObserver`](crate::LeaderObserver).
///
/// # Panics
///
/// Waiting for an item panics in an async context.
///
/// # Examples
///
/// ```
/// # fn main() -> leasehold::Result<()> {
/// let client = leasehold::blocking::Client::memory();
/// let election = client.election("lock:scheduler");
/// let guard = election.campaign("node-1")?;
/// for leader in election.observe() {
///     if let Some(leader) = leader? {
///         assert_eq!(leader.value, "node-1");
///         break;
///     }
/// }
/// guard.resign()?;
/// # Ok(())
/// # }
/// ```
#[must_use = "an observer does nothing until it is iterated"]
pub struct LeaderObserver {
    inner: crate::LeaderObserver,
    driver: Arc<Driver>,
    /// The iterator has returned an error.
    is_finished: bool,
}

impl LeaderObserver {
    pub(super) fn new(inner: crate::LeaderObserver, driver: &Arc<Driver>) -> Self {
        Self {
            inner,
            driver: Arc::clone(driver),
            is_finished: false,
        }
    }

    /// Blocks for up to `wait` for the next item, and returns `None` if there is no change.
    ///
    /// An item is an error in the same cases as for the async
    /// [`next`](crate::LeaderObserver::next). Later calls then return that error too.
    #[doc(alias = "recv_timeout")]
    #[track_caller]
    pub fn next_for(&mut self, wait: Duration) -> Option<Result<Option<Leader>>> {
        let (deadline, next) = (Clock::Boot.now().after(wait), self.inner.next());
        let next = async { Clock::Boot.timeout_at(deadline, next).await.transpose() };
        self.driver.call(next).transpose()
    }

    /// Blocks until there is a change or `interrupt` is set, and returns the leader, if any.
    ///
    /// # Errors
    ///
    /// Returns [`Interrupted`](crate::Error::Interrupted) if the wait is interrupted, after which
    /// the observer is still usable. Other errors are the same as for the async
    /// [`next`](crate::LeaderObserver::next).
    #[track_caller]
    pub fn next_interruptibly(&mut self, interrupt: &Interrupt) -> Result<Option<Leader>> {
        self.driver.call(interrupt.run(self.inner.next()))
    }
}

impl Iterator for LeaderObserver {
    type Item = Result<Option<Leader>>;

    #[track_caller]
    fn next(&mut self) -> Option<Self::Item> {
        if self.is_finished {
            return None;
        }
        let item = self.driver.call(self.inner.next());
        self.is_finished = item.is_err();
        Some(item)
    }
}

impl fmt::Debug for LeaderObserver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.fmt(f)
    }
}
