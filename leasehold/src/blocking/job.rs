//! The blocking job.

use std::convert::Infallible;
use std::fmt;
use std::sync::Arc;

use super::driver::Driver;
use super::{Interrupt, Lease, MutexGuard};
use crate::error::{Error, Result};
use crate::lock::{JobOutcome, LockOptions, setters};
use crate::model::schedule::Period;

/// Work that runs at most once per period, however many processes try to run it.
///
/// See the async [`Job`](crate::Job). The work runs on the calling thread. It cannot be canceled if
/// the job's mutex is lost, so it must check its [`Lease`].
///
/// # Examples
///
/// ```
/// # fn main() -> leasehold::Result<()> {
/// use std::time::Duration;
///
/// use leasehold::JobOutcome;
///
/// let client = leasehold::blocking::Client::memory();
/// let job = client.job("lock:report", Duration::from_secs(3600));
/// assert_eq!(job.try_run(|_period, _lease| 6 * 7)?, JobOutcome::Ran(42));
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Job {
    inner: crate::Job,
    driver: Arc<Driver>,
}

impl Job {
    pub(super) fn new(inner: crate::Job, driver: &Arc<Driver>) -> Self {
        let driver = Arc::clone(driver);
        Self { inner, driver }
    }

    /// Returns the name of the job and its mutex, without the client's prefix.
    #[must_use]
    pub fn name(&self) -> &str {
        self.inner.name()
    }

    setters! {
        /// Sets the TTL of the job's mutex.
        ///
        /// See the async [`ttl`](crate::Job::ttl).
        pub fn ttl(..);

        /// Stops renewing the mutex once a run has taken `longest`.
        ///
        /// See the async [`max_hold`](crate::Job::max_hold).
        #[doc(alias = "lockAtMostFor")]
        pub fn max_hold(..);

        /// Requests a fencing token for each run.
        ///
        /// See the async [`fenced`](crate::Job::fenced).
        pub fn fenced(..);
    }

    fn configure(self, set: impl Fn(&mut LockOptions)) -> Self {
        let inner = self.inner.configure(set);
        Self { inner, ..self }
    }

    /// Runs `work` if the current period is unclaimed and no run is in progress. Does not wait.
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async [`try_run`](crate::Job::try_run).
    ///
    /// # Panics
    ///
    /// Panics if called from an async context. If `work` panics, the mutex is released and the
    /// panic propagates.
    #[track_caller]
    pub fn try_run<T>(&self, work: impl FnOnce(Period, Lease) -> T) -> Result<JobOutcome<T>> {
        match self.driver.call(self.inner.claim_now())? {
            Ok((period, guard)) => {
                let guard = MutexGuard::new(guard, &self.driver);
                JobOutcome::of_work(guard.run(|lease| work(period, lease)))
            }
            Err(skipped) => Ok(skipped),
        }
    }

    /// Claims the current period like [`try_run`](Self::try_run), but leaves the run to the caller.
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async [`try_claim`](crate::Job::try_claim).
    ///
    /// # Panics
    ///
    /// Panics if called from an async context.
    #[track_caller]
    pub fn try_claim(&self) -> Result<Result<(Period, MutexGuard), JobOutcome<Infallible>>> {
        let claim = self.driver.call(self.inner.try_claim())?;
        Ok(claim.map(|(period, guard)| (period, MutexGuard::new(guard, &self.driver))))
    }

    /// Blocks until this caller claims a period, and then runs `work` once.
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async [`run_next`](crate::Job::run_next).
    ///
    /// # Panics
    ///
    /// Panics if called from an async context. If `work` panics, the mutex is released and the
    /// panic propagates.
    #[track_caller]
    pub fn run_next<T>(&self, work: impl FnOnce(Period, Lease) -> T) -> Result<T> {
        self.run(self.driver.call(self.inner.claim_next())?, work)
    }

    /// Like [`run_next`](Self::run_next), but stops waiting if `interrupt` is set.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Interrupted`], without running `work`, if the wait is interrupted. A claim
    /// that was in flight is not undone. Other errors are the same as for `run_next`.
    ///
    /// # Panics
    ///
    /// Panics if called from an async context. If `work` panics, the mutex is released and the
    /// panic propagates.
    #[track_caller]
    pub fn run_next_interruptibly<T>(
        &self,
        interrupt: &Interrupt,
        work: impl FnOnce(Period, Lease) -> T,
    ) -> Result<T> {
        let claim = self.driver.call(interrupt.run(self.inner.claim_next()))?;
        self.run(claim, work)
    }

    /// Runs `work` in every period that this caller claims, until the client is closed.
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async [`run_forever`](crate::Job::run_forever).
    ///
    /// # Panics
    ///
    /// Panics if called from an async context. If `work` panics, the mutex is released and the
    /// panic propagates.
    #[track_caller]
    pub fn run_forever(&self, mut work: impl FnMut(Period, Lease)) -> Result<Infallible> {
        loop {
            match self.run_next(&mut work) {
                Ok(()) | Err(Error::Lost(_)) => {}
                Err(error) => return Err(error),
            }
        }
    }

    #[track_caller]
    fn run<T>(
        &self,
        (period, guard): (Period, crate::MutexGuard),
        work: impl FnOnce(Period, Lease) -> T,
    ) -> Result<T> {
        MutexGuard::new(guard, &self.driver).run_and_release(|lease| work(period, lease))
    }
}

impl fmt::Debug for Job {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.fmt(f)
    }
}
