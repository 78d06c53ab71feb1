//! Work that runs at most once per period, across all replicas.

use std::convert::Infallible;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use super::guard::MutexGuard;
use super::lease::Lease;
use super::options::LockOptions;
use super::outcome::WorkOutcome;
use super::setters::setters;
use crate::engine::job::{self, Claim};
use crate::engine::{Engine, Kind};
use crate::error::{Error, Result};
use crate::model::Loss;
use crate::model::schedule::{Period, Schedule};

/// Work that runs at most once per period, however many processes try to run it.
///
/// Create a handle with [`Client::job`](crate::Client::job). Periods are aligned to the Unix epoch
/// and measured by the store's clock, so the clocks of the callers do not matter. A run holds the
/// renewed [`Mutex`](crate::Mutex) of the same name, so the next run does not overlap it, even if
/// it takes longer than a period.
///
/// A caller *claims* the period before its work starts. If the work fails or the process crashes,
/// the period is not run again, and missed periods are not made up. See
/// [`manual::jobs`](crate::manual::jobs).
///
/// # Examples
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> leasehold::Result<()> {
/// use std::time::Duration;
///
/// use leasehold::{Client, JobOutcome};
///
/// let client = Client::memory();
/// let job = client.job("lock:report", Duration::from_secs(3600));
/// let outcome = job.try_run(async |_period, _lease| 6 * 7).await?;
/// assert_eq!(outcome, JobOutcome::Ran(42));
/// # Ok(())
/// # }
/// ```
#[doc(alias = "ShedLock", alias = "SchedulerLock", alias = "cron")]
#[derive(Clone)]
pub struct Job {
    options: LockOptions,
    period: Duration,
}

/// The result of [`Job::try_run`].
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum JobOutcome<T> {
    /// The work ran, and returned this value.
    Ran(T),
    /// The work returned this value, but the mutex was lost before its release. The run may have
    /// overlapped the next one.
    RanButLost(T, Loss),
    /// The current period was already claimed. Its run may be in progress, finished or failed.
    #[non_exhaustive]
    AlreadyClaimed {
        /// The next period that can be claimed.
        next: Period,
        /// The time until `next` starts, by the store's clock.
        starts_in: Duration,
    },
    /// The current period was not claimed yet, but the job's mutex was held: by a run of an earlier
    /// period, or by a caller that was about to claim this one.
    #[non_exhaustive]
    Busy {
        /// The period after the current one.
        next: Period,
        /// The time until `next` starts, by the store's clock.
        starts_in: Duration,
    },
}

impl<T> JobOutcome<T> {
    pub(crate) fn of_work(outcome: WorkOutcome<T>) -> Result<Self> {
        match outcome {
            WorkOutcome::CompletedButLost(output, loss) => Ok(Self::RanButLost(output, loss)),
            other => other.into_result().map(Self::Ran),
        }
    }
}

impl Job {
    pub(crate) fn new(engine: Arc<Engine>, name: &str, period: Duration) -> Self {
        let options = LockOptions::new(engine, name);
        Self { options, period }
    }

    /// Returns the name of the job and its mutex, without the client's prefix.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.options.name
    }

    setters! {
        /// Sets the TTL of the job's mutex. After a crash, the next run waits up to this long.
        ///
        /// See [`Mutex::ttl`](crate::Mutex::ttl).
        pub fn ttl(..);

        /// Stops renewing the mutex once a run has taken `longest`, so that a hung run cannot block
        /// the job forever.
        ///
        /// See [`Mutex::max_hold`](crate::Mutex::max_hold).
        #[doc(alias = "lockAtMostFor")]
        pub fn max_hold(..);

        /// Requests a fencing token for each run, which [`Lease::token`] returns.
        ///
        /// See [`Mutex::fenced`](crate::Mutex::fenced).
        pub fn fenced(..);
    }

    pub(crate) fn configure(mut self, set: impl Fn(&mut LockOptions)) -> Self {
        set(&mut self.options);
        self
    }

    /// Runs `work` if the current period is unclaimed and no run is in progress. Does not wait.
    ///
    /// Use this with your own scheduler or cron. `work` receives its [`Period`] and the mutex's
    /// [`Lease`]. If the mutex is lost, `work` is canceled by dropping its future.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Mutex::try_lock`](crate::Mutex::try_lock), and [`Error::Lost`]
    /// if the mutex is lost before `work` completes. After an error, the period may be claimed
    /// although `work` did not start.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future cancels `work` and releases the mutex. A claim is not undone.
    pub async fn try_run<T>(
        &self,
        work: impl AsyncFnOnce(Period, Lease) -> T,
    ) -> Result<JobOutcome<T>> {
        match self.claim_now().await? {
            Ok((period, guard)) => {
                JobOutcome::of_work(guard.run(async |lease| work(period, lease).await).await)
            }
            Err(skipped) => Ok(skipped),
        }
    }

    /// Claims the current period like [`try_run`](Self::try_run), but leaves the run to the caller.
    ///
    /// Returns the period and the guard of the job's mutex, or else [`JobOutcome::AlreadyClaimed`]
    /// or [`JobOutcome::Busy`]. Use this for work that dropping a future cannot stop, such as a
    /// child process. Keep the guard until the work has ended, and watch its [`Lease`].
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`try_run`](Self::try_run).
    ///
    /// # Cancel safety
    ///
    /// Dropping the future releases the mutex. A claim is not undone.
    pub async fn try_claim(&self) -> Result<Result<(Period, MutexGuard), JobOutcome<Infallible>>> {
        self.claim_now().await
    }

    /// Waits until this caller claims a period, and then runs `work` once.
    ///
    /// That is the current period if it is unclaimed, once any run in progress has ended. If other
    /// callers keep claiming the periods first, this keeps waiting. While the store is unavailable,
    /// it logs warnings and retries without a time limit.
    ///
    /// # Errors
    ///
    /// - [`Error::Lost`] if the mutex is lost before its release. `work` is canceled unless it has
    ///   finished; [`try_run`](Self::try_run) tells the two apart.
    /// - [`Error::Closed`] if the client is closed.
    /// - [`Error::Config`] if the name, the period or a setting is invalid.
    /// - Any other error that is not [retryable](Error::is_retryable).
    ///
    /// # Cancel safety
    ///
    /// Same as [`try_run`](Self::try_run).
    pub async fn run_next<T>(&self, work: impl AsyncFnOnce(Period, Lease) -> T) -> Result<T> {
        let (period, guard) = self.claim_next().await?;
        guard.scope(async |lease| work(period, lease).await).await
    }

    /// Runs `work` in every period that this caller claims, until the client is closed.
    ///
    /// This calls [`run_next`](Self::run_next) in a loop, and continues after a lost mutex.
    ///
    /// # Errors
    ///
    /// Returns the errors of [`run_next`](Self::run_next), except for [`Error::Lost`].
    ///
    /// # Cancel safety
    ///
    /// Same as [`try_run`](Self::try_run).
    pub async fn run_forever(
        &self,
        mut work: impl AsyncFnMut(Period, Lease),
    ) -> Result<Infallible> {
        loop {
            match self.run_next(&mut work).await {
                Ok(()) | Err(Error::Lost(_)) => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Claims the current period, or returns the reason why it must be skipped.
    pub(crate) async fn claim_now<T>(&self) -> Result<Result<(Period, MutexGuard), JobOutcome<T>>> {
        let job = self.validate()?;
        Ok(match job.try_claim().await? {
            Claim::Granted(period, hold) => Ok((period, MutexGuard::new(hold))),
            Claim::NotDue(progress) => {
                let (next, starts_in) = job.schedule.next(progress);
                Err(JobOutcome::AlreadyClaimed { next, starts_in })
            }
            Claim::Busy(progress) => {
                let (next, starts_in) = job.schedule.next(progress);
                Err(JobOutcome::Busy { next, starts_in })
            }
        })
    }

    pub(crate) async fn claim_next(&self) -> Result<(Period, MutexGuard)> {
        let (period, hold) = self.validate()?.claim_next().await?;
        Ok((period, MutexGuard::new(hold)))
    }

    fn validate(&self) -> Result<job::Job<'_>> {
        Ok(job::Job {
            engine: &self.options.engine,
            mutex: self.options.request(Kind::Mutex)?,
            schedule: Schedule::new(self.period)?,
        })
    }
}

impl fmt::Debug for Job {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.options.fmt_handle("Job", f)
    }
}
