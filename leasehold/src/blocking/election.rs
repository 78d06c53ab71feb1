//! Leader election for the blocking API.

use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use super::driver::Driver;
use super::{Interrupt, LeaderGuard, LeaderObserver};
use crate::engine::Stop;
use crate::error::{Error, Result};
use crate::lock::repeated_work::{WorkResult, outcome_of, outcome_of_panic};
use crate::lock::{LockOptions, Status, setters};
use crate::model::leader::Leader;

/// A blocking election in which at most one candidate at a time is the leader.
///
/// See the async [`Election`](crate::Election) for guarantees and limitations.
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
/// let election = client.election("lock:scheduler");
/// let guard = election.campaign("node-1")?;
/// assert_eq!(election.leader()?.unwrap().value, "node-1");
/// guard.resign()?;
/// # Ok(())
/// # }
/// ```
#[doc(alias = "LeaderElection", alias = "LeaderLatch")]
#[derive(Clone)]
pub struct Election {
    inner: crate::Election,
    driver: Arc<Driver>,
}

impl Election {
    pub(super) fn new(inner: crate::Election, driver: &Arc<Driver>) -> Self {
        let driver = Arc::clone(driver);
        Self { inner, driver }
    }

    /// Runs `work` in every term that this candidate wins, until `shutdown` is set.
    ///
    /// `work` must return once `shutdown` is set or [`is_leader`](LeaderGuard::is_leader) is
    /// `false`. See the async [`run_until`](crate::Election::run_until).
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async method.
    #[track_caller]
    pub fn run_until<R: WorkResult>(
        &self,
        value: &str,
        shutdown: &Interrupt,
        mut work: impl FnMut(&LeaderGuard) -> R,
    ) -> Result<()> {
        let work_loop = self.inner.start_loop(shutdown.flag.clone());
        loop {
            let campaign = self.inner.campaign_before_stop(value, &work_loop);
            let Some(guard) = self.driver.call(campaign)? else {
                return Ok(());
            };
            let guard = LeaderGuard::new(guard, &self.driver);
            let caught = catch_unwind(AssertUnwindSafe(|| {
                outcome_of(&guard.lease().scope(|| work(&guard)))
            }));
            work_loop.on_outcome(&caught.unwrap_or_else(outcome_of_panic));
            guard.step_down();
        }
    }

    /// Runs `work` on the calling thread whenever this candidate is the leader.
    ///
    /// Unlike the async [`run`](crate::Election::run), this cannot cancel `work`. It must check
    /// [`is_leader`](LeaderGuard::is_leader) between steps, and return once that is `false`. This
    /// method then discards the output, campaigns again, and calls `work` anew. If `work` returns
    /// with the lease still valid, this resigns and returns the output.
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async method.
    #[doc(alias = "while_leader", alias = "takeLeadership")]
    #[track_caller]
    pub fn run<T>(&self, value: &str, work: impl FnMut(&LeaderGuard) -> T) -> Result<T> {
        self.run_interruptibly(value, &Interrupt::new(), work)
    }

    /// Blocks until this candidate is the leader, and publishes `value`.
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async [`campaign`](crate::Election::campaign).
    #[track_caller]
    pub fn campaign(&self, value: &str) -> Result<LeaderGuard> {
        let guard = self.driver.call(self.inner.campaign(value))?;
        Ok(LeaderGuard::new(guard, &self.driver))
    }

    /// Attempts to become the leader without waiting, or fails with [`Error::Busy`] if the lock is held.
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async [`try_campaign`](crate::Election::try_campaign).
    #[track_caller]
    pub fn try_campaign(&self, value: &str) -> Result<LeaderGuard> {
        let guard = self.driver.call(self.inner.try_campaign(value))?;
        Ok(LeaderGuard::new(guard, &self.driver))
    }

    /// Waits up to `wait` to become the leader, or fails with [`Error::Busy`] if the lock is still held.
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async
    /// [`try_campaign_for`](crate::Election::try_campaign_for).
    #[track_caller]
    pub fn try_campaign_for(&self, value: &str, wait: Duration) -> Result<LeaderGuard> {
        let guard = self.driver.call(self.inner.try_campaign_for(value, wait))?;
        Ok(LeaderGuard::new(guard, &self.driver))
    }

    /// Queries the store for the current leader, or returns `None` if there is none.
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async [`leader`](crate::Election::leader).
    #[doc(alias = "getLeader")]
    #[track_caller]
    pub fn leader(&self) -> Result<Option<Leader>> {
        self.driver.call(self.inner.leader())
    }

    /// Returns an iterator over the current leader, and then each change.
    ///
    /// See the async [`observe`](crate::Election::observe).
    #[doc(alias = "watch", alias = "subscribe")]
    pub fn observe(&self) -> LeaderObserver {
        LeaderObserver::new(self.inner.observe(), &self.driver)
    }

    /// Returns the name of the election, without the client's prefix.
    #[must_use]
    pub fn name(&self) -> &str {
        self.inner.name()
    }

    setters! {
        /// Sets the TTL of the leader's lease, which the client renews automatically.
        ///
        /// See the async [`ttl`](crate::Election::ttl).
        pub fn ttl(..);

        /// Stops renewal once a term has lasted for `longest`.
        ///
        /// See the async [`max_hold`](crate::Election::max_hold).
        pub fn max_hold(..);

        /// Sets the outage timeout: how long [`campaign`](Self::campaign) retries while the store
        /// is unavailable.
        ///
        /// See the async [`outage`](crate::Election::outage).
        #[doc(alias = "outage_timeout")]
        pub fn outage(..);

        /// Sets when the unused counter of terms expires. See
        /// [`Mutex::token_ttl`](crate::Mutex::token_ttl).
        pub fn token_ttl(..);

        /// Keeps the fencing token counter forever. See [`Mutex::keep_keys`](crate::Mutex::keep_keys).
        pub fn keep_keys(..);
    }

    fn configure(self, set: impl Fn(&mut LockOptions)) -> Self {
        let inner = self.inner.configure(set);
        Self { inner, ..self }
    }

    /// Blocks until this candidate is the leader or `interrupt` is set.
    ///
    /// # Errors
    ///
    /// Returns [`Interrupted`](Error::Interrupted), without being the leader, if the wait is
    /// interrupted. Other errors are the same as for [`campaign`](Self::campaign).
    #[track_caller]
    pub fn campaign_interruptibly(
        &self,
        value: &str,
        interrupt: &Interrupt,
    ) -> Result<LeaderGuard> {
        let guard = self
            .driver
            .call(interrupt.run(self.inner.campaign(value)))?;
        Ok(LeaderGuard::new(guard, &self.driver))
    }

    /// Like [`run`](Self::run), but stops campaigning when `interrupt` is set.
    ///
    /// The interrupt does not stop `work`, which should check it too.
    ///
    /// # Errors
    ///
    /// Returns [`Interrupted`](Error::Interrupted) if a campaign is interrupted. Other
    /// errors are the same as for [`run`](Self::run).
    #[track_caller]
    pub fn run_interruptibly<T>(
        &self,
        value: &str,
        interrupt: &Interrupt,
        mut work: impl FnMut(&LeaderGuard) -> T,
    ) -> Result<T> {
        let work_loop = self.inner.start_loop(Stop::default());
        loop {
            let campaign = interrupt.run(self.inner.campaign_through_outages(value, &work_loop));
            let guard = LeaderGuard::new(self.driver.call(campaign)?, &self.driver);
            let output = guard.lease().scope(|| work(&guard));
            if guard.is_leader() && !matches!(guard.resign(), Err(Error::Lost(_))) {
                return Ok(output);
            }
        }
    }

    /// Returns the status of the election's lock, with the leader's host and process, or `None` if
    /// it is free.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Mutex::status`](crate::Mutex::status).
    #[track_caller]
    pub fn status(&self) -> Result<Option<Status>> {
        self.driver.call(self.inner.status())
    }

    /// Removes the leader, and returns `true` if there was one. The old leader keeps working until
    /// it detects the loss, so its work can overlap the next leader's.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Mutex::force_unlock`](crate::Mutex::force_unlock).
    #[track_caller]
    pub fn force_unlock(&self) -> Result<bool> {
        self.driver.call(self.inner.force_unlock())
    }
}

impl fmt::Debug for Election {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.fmt(f)
    }
}
