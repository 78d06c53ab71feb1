//! Work that runs at most once per period, across all replicas.

use std::fmt;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use futures_util::FutureExt;
use futures_util::future::BoxFuture;

use super::active_run::ActiveRun;
use super::guard::MutexGuard;
use super::lease::Lease;
use super::options::{LockOptions, WAIT_ENDED};
use super::outcome::{Scoped, WorkOutcome};
use super::repeated_work::{WorkOutput, WorkResult, catch, outcome_of};
use super::setters::setters;
use crate::engine::job::{self, JobLoop, Reported, Skipped};
use crate::engine::{Engine, Kind, Stop, WorkLoop, admin};
use crate::error::{Error, Loss, Result};
use crate::model::job_plan::{Plan, Rules};
use crate::model::job_status::JobStatus;
#[cfg(doc)]
use crate::model::job_status::RunOutcome;
use crate::model::millis;
use crate::model::period::{Period, system_time};
use crate::model::schedule::{Periods, Progress, Schedule};
use crate::op::job::Read;
use crate::op::job_record::{Inspect, Keys, Reset};

/// Work that runs once per period, however many processes try to run it.
///
/// Create a handle with [`Client::job`](crate::Client::job), or with `Client::calendar_job` for a
/// cron expression or a time zone. The store's clock decides when a period starts, so the clocks of
/// the callers do not matter. A run holds the renewed [`Mutex`](crate::Mutex) of the same name, so
/// the next run does not overlap it, even if it takes longer than a period.
///
/// A caller *claims* the period before its work starts. If the work fails or the process crashes,
/// the period is run again only with [`attempts`](Self::attempts). Missed periods are not made up.
/// See [`manual::jobs`](crate::manual::jobs).
///
/// # Changing the schedule
///
/// After you change the period, zone or offset, the last claim can overlap a period of the new
/// schedule. The first matching rule decides whether that period runs:
///
/// 1. If the claim ends exactly when the period does, the period counts as claimed.
/// 2. If the claim ends after the period, the period has no run.
/// 3. If the claim's recorded run started within the period, the period has had its run.
/// 4. If that run started before the period, and the claim covers at most half of the period, the
///    period is due from its start.
/// 5. If the claim has no recorded run, and the new schedule is a fixed period without an offset, the
///    period has no run.
/// 6. If the claim covers at most half of the period, the period is due when the claim ends.
/// 7. Otherwise, only the `try_` methods and the CLI run the period, once the claim has ended. A
///    waiting caller skips it, because the next period follows soon.
///
/// If the claim keeps a caller from running, the caller logs a warning with the time until the job
/// is due. It does not warn under rule 3, and under rule 1 only if the claim's recorded run started
/// before the period.
///
/// # Failures of a claim or an outcome
///
/// The manual covers [the other failures](crate::manual::jobs#failures-and-missed-periods).
///
/// | Event | Result |
/// |---|---|
/// | The process crashes before its claim | Another caller can claim the period once the mutex is free |
/// | The call is canceled during its claim | The client logs a warning, and records the run as interrupted, so that the next caller runs it. `run_until` finishes the claim and the run instead, unless the store is down |
/// | The reply to a claim is lost | The client retries, and the work runs once. If the retries fail, it records the run as interrupted, like any other outcome |
/// | The work ends while the store is unavailable | The client retries the outcome until one TTL after the release, and logs a warning if that fails. An exit ends the retries within 2 s, or at once if the server is down. The run then counts as abandoned, so `attempts` can repeat work that succeeded |
/// | `close_and_release` precedes the outcome | The run loses its mutex, and `attempts` can repeat it |
/// | The host of a local store reboots | The claim and the recorded runs are kept like a counter. A power failure can lose them |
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
    periods: Periods,
    offset: Duration,
    attempts: u32,
    retry_delay: Option<Duration>,
    stands_by: bool,
    start_within: Duration,
    reported: Arc<Reported>,
}

/// The result of [`Job::try_run`].
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
#[must_use = "the work may have been skipped, or may have returned an error"]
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
        /// The time until `next` can be claimed, by the store's clock.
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
    /// The current period has been under way for longer than [`Job::start_within`] allows.
    #[non_exhaustive]
    TooLate {
        /// The period after the current one.
        next: Period,
        /// The time until `next` starts, by the store's clock.
        starts_in: Duration,
    },
}

impl<T> JobOutcome<T> {
    fn of_skipped(skipped: Skipped) -> Self {
        let (next, starts_in) = (skipped.next, skipped.starts_in);
        match skipped.plan {
            Plan::Run | Plan::Repeat(_) => Self::Busy { next, starts_in },
            Plan::TooLate => Self::TooLate { next, starts_in },
            Plan::StandBy | Plan::RetryIn(_) | Plan::Done | Plan::Overlapped => {
                Self::AlreadyClaimed { next, starts_in }
            }
        }
    }

    pub(crate) fn of_work(outcome: WorkOutcome<T>) -> Result<Self> {
        match outcome {
            WorkOutcome::CompletedButLost(output, loss) => Ok(Self::RanButLost(output, loss)),
            other => other.into_result().map(Self::Ran),
        }
    }
}

impl Job {
    pub(crate) fn new(engine: Arc<Engine>, name: &str, periods: Periods) -> Self {
        let options = LockOptions::new(engine, name);
        Self {
            options,
            periods,
            offset: Duration::ZERO,
            attempts: 1,
            retry_delay: None,
            stands_by: false,
            start_within: Duration::MAX,
            reported: Arc::default(),
        }
    }

    /// Runs `work` in every period that this caller claims, until `shutdown` completes.
    ///
    /// A caller that is waiting returns at once. One that is running keeps renewing the mutex until
    /// `work` has returned. Long work can see the shutdown in its lease, and
    /// [report that it was interrupted](Lease::report_interrupted). The loop logs and outlasts an
    /// error or a panic of `work`, a lost mutex and an outage. A claim that was sent before the
    /// shutdown is followed by its run, unless the store is down.
    ///
    /// For a loop that only the client's `close` ends, pass `std::future::pending::<()>()`.
    ///
    /// `work` cannot change what it has captured. Keep mutable state behind a mutex.
    ///
    /// `work` must be `Clone` so that the future can be `Send`. Borrow a value that is not
    /// `Clone`, or put it into an `Arc`. The future borrows the job, so to spawn it, call this
    /// method in an `async move` block.
    ///
    /// If the store is down, this method and [`Client::close`](crate::Client::close) together
    /// delay a shutdown by one call timeout. Only a success with `attempts` left first waits for up
    /// to three quarters of the remaining lease, because another replica would repeat the run.
    ///
    /// # Errors
    ///
    /// Returns the errors of [`run_next`](Self::run_next), except for [`Error::Lost`].
    ///
    /// # Cancel safety
    ///
    /// Same as [`try_run`](Self::try_run).
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn write_report(_: leasehold::Period) -> std::io::Result<()> { Ok(()) }
    /// # async fn example(client: leasehold::Client) -> leasehold::Result<()> {
    /// let job = client.job("lock:report", std::time::Duration::from_secs(3600));
    /// let report = async |period, _lease| write_report(period).await;
    /// job.attempts(3).run_until(tokio::signal::ctrl_c(), report).await?;
    /// # Ok(())
    /// # }
    /// ```
    #[doc(alias = "with_graceful_shutdown")]
    pub async fn run_until<R: WorkResult>(
        &self,
        shutdown: impl Future,
        work: impl AsyncFn(Period, Lease) -> R + Clone,
    ) -> Result<()> {
        let job_loop = self.start_loop(Stop::default(), true);
        let (stop, mut shutdown) = (&job_loop.work_loop.stop, pin!(shutdown.fuse()));
        loop {
            let start = pin!(self.start_before_stop(&job_loop));
            let Some(started) = stop.follow(shutdown.as_mut(), start).await? else {
                return Ok(());
            };
            let mut run = Box::pin(run_in_loop(&job_loop, started, work.clone()));
            stop.follow(shutdown.as_mut(), run.as_mut()).await;
        }
    }

    /// Runs `work` if the current period is unclaimed and no run is in progress. Does not wait for the mutex.
    ///
    /// Use this with your own scheduler or cron. `work` receives its [`Period`] and the mutex's
    /// [`Lease`]. If the mutex is lost, `work` is canceled by dropping its future. If `work` returns an
    /// `Err`, the run counts as [failed](RunOutcome::Failed), and the caller gets that result too.
    ///
    /// # Scheduling the call
    ///
    /// The caller's clock may be ahead of the store's. If the current period is claimed, and the next one
    /// starts within 5 s and a quarter of its length, the call therefore waits for that one. If the clocks can
    /// differ by more, call later in the period, or several times. Extra calls cost one request each.
    ///
    /// If your scheduler uses local time, give the job a calendar in the same zone. Otherwise a
    /// clock change can put two calls into one UTC day, and the job skips the second.
    ///
    /// # Errors
    ///
    /// Returns the errors of [`Mutex::try_lock`](crate::Mutex::try_lock) apart from `Busy`, and [`Error::Lost`]
    /// if the mutex is lost before `work` completes. If an outage begins during the claim and outlasts the
    /// retries of the outcome, the period may stay claimed although `work` did not start.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future cancels `work` and releases the mutex. A claim is not undone.
    pub async fn try_run<T: WorkOutput>(
        &self,
        work: impl AsyncFnOnce(Period, Lease) -> T,
    ) -> Result<JobOutcome<T>> {
        match self.start_now(Duration::ZERO).await? {
            Ok((run, guard)) => {
                let work = |lease| call(&run, lease, work);
                guard
                    .lease()
                    .run(work, guard.release(), |scoped| {
                        JobOutcome::of_work(scoped.outcome)
                    })
                    .await
            }
            Err(skipped) => Ok(skipped),
        }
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

        /// Sets when unused fencing token counters expire. See
        /// [`Mutex::token_ttl`](crate::Mutex::token_ttl).
        pub fn token_ttl(..);

        /// Keeps the fencing token counter forever. See [`Mutex::keep_keys`](crate::Mutex::keep_keys).
        pub fn keep_keys(..);
    }

    /// Starts every period later by `offset`, which must be shorter than a period.
    ///
    /// A daily job with an offset of two hours runs at 02:00. In a calendar, that is local time. A
    /// cron expression cannot have an offset.
    #[must_use]
    pub fn offset(mut self, offset: Duration) -> Self {
        self.offset = offset;
        self
    }

    /// Allows up to `attempts` runs per period, until one succeeds. Defaults to 1.
    ///
    /// Any replica repeats a run that [failed](RunOutcome::Failed), [lost](RunOutcome::Lost) its
    /// mutex or was [abandoned](RunOutcome::Abandoned), within the same period. Such a run may have
    /// had its effect, so the work must be idempotent.
    ///
    /// A retry starts after the [`retry_delay`](Self::retry_delay), and once the mutex is free. A
    /// claim without a recorded run is never retried.
    #[doc(alias = "retries", alias = "backoffLimit")]
    #[must_use]
    pub fn attempts(mut self, attempts: u32) -> Self {
        self.attempts = attempts;
        self
    }

    /// Sets the least time between a failed attempt and the next one, by the store's clock.
    ///
    /// It counts from the end of the attempt or, after a crash, from its start. If the period ends
    /// first, there is no retry. Until then the `try_` methods treat the period as
    /// [claimed](JobOutcome::AlreadyClaimed), unless their wait covers the delay.
    ///
    /// By default, the `try_` methods have no delay. The others delay the first retry by 1 s, and
    /// each further one twice as long, up to a minute or a tenth of the period.
    #[doc(alias = "backoff")]
    #[must_use]
    pub fn retry_delay(mut self, delay: Duration) -> Self {
        self.retry_delay = Some(delay);
        self
    }

    /// Makes [`try_start_for`](Self::try_start_for) wait for a run in progress even if no attempts
    /// remain, to resume that run if it is [interrupted](RunOutcome::Interrupted).
    ///
    /// The methods without a time limit always do that.
    #[must_use]
    pub fn stand_by(mut self) -> Self {
        self.stands_by = true;
        self
    }

    /// Skips a period, with a warning, if it has been under way for longer than `delay`.
    ///
    /// This keeps a nightly job from running in the afternoon after a long outage. It does not limit retries.
    ///
    /// By default, a period can run until it ends. The exception is a new job with a cron expression: if
    /// [`run_until`](Self::run_until) starts over an hour after the firing, it waits for the next one, unless you
    /// [`reset`](Self::reset) the job.
    #[doc(alias = "startingDeadlineSeconds", alias = "misfire")]
    #[must_use]
    pub fn start_within(mut self, delay: Duration) -> Self {
        self.start_within = delay;
        self
    }

    pub(crate) fn configure(mut self, set: impl Fn(&mut LockOptions)) -> Self {
        set(&mut self.options);
        self
    }

    /// Claims the current period like [`try_run`](Self::try_run), but leaves the run to the caller.
    ///
    /// Returns the run and the guard of the job's mutex. Use this to report an outcome, or for work that
    /// dropping a future cannot stop, such as a child process. Keep the guard until the work has ended, and
    /// watch its [`Lease`].
    ///
    /// # Errors
    ///
    /// Returns [`Error::Busy`] whenever [`try_run`](Self::try_run) would skip its work: if the period is
    /// claimed, the mutex is held, or it is too late. The other errors are those of `try_run`.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future releases the mutex. A claim is not undone.
    ///
    /// # Examples
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> leasehold::Result<()> {
    /// use leasehold::{OptionalExtension, RunOutcome};
    ///
    /// # let client = leasehold::Client::memory();
    /// let job = client.job("lock:report", std::time::Duration::from_secs(3600));
    /// if let Some((run, guard)) = job.try_start().await.optional()? {
    ///     // Write the report for `run.period()`.
    ///     run.finish(RunOutcome::Succeeded).await?;
    ///     guard.release().await?;
    /// }
    /// assert!(job.status().await?.last_success.is_some());
    /// # Ok(())
    /// # }
    /// ```
    pub async fn try_start(&self) -> Result<(ActiveRun, MutexGuard)> {
        let started = self.start_now(Duration::ZERO).await?;
        started.map_err(|_: JobOutcome<()>| Error::Busy)
    }

    /// Like [`try_start`](Self::try_start), but waits up to `wait` for an unavailable store, for a
    /// busy mutex, and for a run in progress that it would have to repeat.
    ///
    /// It claims only the period in which it first reaches the store, so the wait for the mutex
    /// also ends with that period. However short `wait` is, each request is retried for the call
    /// timeout, so that a reconnect skips no run.
    ///
    /// Every `try_` method first waits for an [imminent period](Self::try_run).
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`try_start`](Self::try_start). The error is also [`Error::Busy`] if
    /// the period has ended during the wait, even during an outage, because no caller can run it then.
    ///
    /// # Cancel safety
    ///
    /// Same as [`try_start`](Self::try_start).
    pub async fn try_start_for(&self, wait: Duration) -> Result<(ActiveRun, MutexGuard)> {
        self.start_now(wait)
            .await?
            .map_err(|_: JobOutcome<()>| Error::Busy)
    }

    /// Waits until this caller claims a period, and then runs `work` once.
    ///
    /// That is the current period if it is unclaimed, once any run in progress has ended. If other
    /// callers keep claiming the periods first, this keeps waiting. While the store is unavailable,
    /// it logs warnings and retries without a time limit. If `work` returns an `Err`, the run counts as
    /// [failed](RunOutcome::Failed), and the caller gets that result too.
    ///
    /// # Errors
    ///
    /// - [`Error::Lost`] if the mutex is lost before its release. `work` is canceled unless it has
    ///   finished; [`try_run`](Self::try_run) tells the two apart.
    /// - [`Error::Closed`] if the client is closed.
    /// - [`Error::Config`] if the name, the period or a setting is invalid.
    /// - Any other error that is not [retryable](Error::is_retryable). Once the wait has worked, it
    ///   [outlasts a rejection](crate::manual::jobs#when-a-loop-ends) of its password or permissions,
    ///   or an unknown error reply, for 30 s. It outlasts a rejection of credentials that can change
    ///   without a limit.
    ///
    /// Any error but the first two is also logged as `loop_failed`.
    ///
    /// # Cancel safety
    ///
    /// Same as [`try_run`](Self::try_run).
    pub async fn run_next<T: WorkOutput>(
        &self,
        work: impl AsyncFnOnce(Period, Lease) -> T,
    ) -> Result<T> {
        let (run, guard) = self
            .start_next(&self.start_loop(Stop::default(), false))
            .await?;
        let work = |lease| call(&run, lease, work);
        // `Guard::scope` would nest `work` too deeply for the recursion limit of the user's crate.
        let lease = guard.lease();
        lease.run(work, guard.release(), Scoped::into_result).await
    }

    /// Queries the store for the job's claim, its last two runs and its last success.
    ///
    /// The handle's schedule and settings do not matter.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Config`] if the name is invalid, [`Error::Refused`] if the user may not
    /// read the run record, or another [`Error`] if the request fails.
    pub async fn status(&self) -> Result<JobStatus> {
        let inspect = |name| Inspect(Keys::new(&name));
        let (progress, record) = self.options.execute(inspect).await?;
        Ok(JobStatus {
            now: system_time(progress.now),
            claimed_until: claim_of(progress),
            last_run: record.last,
            previous_run: record.previous,
            last_success: record.success,
        })
    }

    /// Queries the store for the end of the last claimed period. Unlike [`status`](Self::status),
    /// this needs no access to the run record.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Config`] if the name is invalid, or another [`Error`] if the request fails.
    pub async fn claimed_until(&self) -> Result<Option<SystemTime>> {
        let progress = self.options.execute(|name| Read::new(&name)).await?;
        Ok(claim_of(progress))
    }

    /// Deletes the job's claim and its recorded runs, so that the current period is due again.
    /// Returns `false` if there were none.
    ///
    /// A run in progress keeps its mutex, and its outcome is not recorded. A caller that is waiting
    /// notices the reset within a minute. [`start_within`](Self::start_within) still applies, and a
    /// value under the job's name is kept.
    ///
    /// If Redis restarts, is flushed or fails over before a loop has noticed the reset, or during a run, the
    /// client [restores the claim](crate::manual::jobs#a-restart-of-redis). Repeat the reset then.
    ///
    /// Use this when you retire a job, or if a wrong clock or period has put the claim far into the
    /// future.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`status`](Self::status). The request is not retried if its
    /// [outcome is unknown](Error::outcome_is_unknown).
    pub async fn reset(&self) -> Result<bool> {
        self.options.execute(|name| Reset(Keys::new(&name))).await
    }

    /// Takes the job's lock from a run in progress, and returns `true` if there was one. The period
    /// stays claimed until you [`reset`](Self::reset) it, but its remaining
    /// [`attempts`](Self::attempts) still run.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Mutex::force_unlock`](crate::Mutex::force_unlock).
    ///
    /// # Cancel safety
    ///
    /// Same as [`Mutex::force_unlock`](crate::Mutex::force_unlock).
    pub async fn force_unlock(&self) -> Result<bool> {
        admin::force_unlock(&self.options.engine, Kind::Mutex, &self.options.key()?).await
    }

    /// Claims the current period, or returns the reason why it must be skipped.
    pub(crate) fn start_now<T>(
        &self,
        wait: Duration,
    ) -> impl Future<Output = Result<Result<(ActiveRun, MutexGuard), JobOutcome<T>>>> {
        self.start_with_retry(wait, |_| None)
    }

    pub(crate) async fn start_with_retry<T>(
        &self,
        wait: Duration,
        mut retry: impl FnMut(Option<Duration>) -> Option<Duration> + Send + Sync,
    ) -> Result<Result<(ActiveRun, MutexGuard), JobOutcome<T>>> {
        let started = self.validate()?.try_start(wait, &mut retry).await?;
        let activate = |started| ActiveRun::new(&self.options.engine, started);
        Ok(started.map(activate).map_err(JobOutcome::of_skipped))
    }

    pub(crate) fn start_loop(&self, stop: Stop, repeats: bool) -> JobLoop {
        let work_loop = WorkLoop::new(&self.options.engine, self.name(), stop);
        JobLoop::new(work_loop, &self.options.engine, repeats)
    }

    /// Waits until `job_loop` has claimed a period, or returns `None` once it must stop.
    pub(crate) fn start_before_stop<'a>(
        &'a self,
        job_loop: &'a JobLoop,
    ) -> BoxFuture<'a, Result<Option<(ActiveRun, MutexGuard)>>> {
        Box::pin(async move {
            let work_loop = &job_loop.work_loop;
            let job = work_loop.report(self.validate())?;
            let started = work_loop.report(job.start_next(job_loop).await)?;
            Ok(started.map(|started| ActiveRun::new(&self.options.engine, started)))
        })
    }

    async fn start_next(&self, job_loop: &JobLoop) -> Result<(ActiveRun, MutexGuard)> {
        let started = self.start_before_stop(job_loop).await?;
        started.ok_or(WAIT_ENDED)
    }

    fn validate(&self) -> Result<job::Job<'_>> {
        self.options.warn_of_alias("job claim");
        if self.attempts == 0 {
            return Err(Error::invalid(
                &["attempts"],
                "`attempts` must be at least 1, got 0",
            ));
        }
        if millis(self.start_within) == 0 {
            return Err(Error::invalid(
                &["start_within"],
                format!(
                    "`start_within` must be at least 1ms, got {:?}",
                    self.start_within
                ),
            ));
        }
        Ok(job::Job {
            engine: &self.options.engine,
            mutex: self.options.long_lived_request()?,
            reported: &self.reported,
            job_loop: None,
            rules: Rules {
                schedule: Schedule::new(self.periods.clone(), self.offset)?,
                attempts: self.attempts,
                retry_delay: self.retry_delay.map(millis),
                stands_by: self.stands_by,
                start_within: millis(self.start_within),
            },
        })
    }
}

async fn run_in_loop<R: WorkResult>(
    job_loop: &JobLoop,
    (run, guard): (ActiveRun, MutexGuard),
    work: impl AsyncFnOnce(Period, Lease) -> R,
) {
    let lease = guard.lease();
    let scoped = {
        let call = pin!(async { outcome_of(&work(run.period(), lease.clone()).await) });
        lease.until_ended(call, catch).await
    };
    match scoped.outcome {
        WorkOutcome::Completed(outcome) | WorkOutcome::CompletedButLost(outcome, _) => {
            run.set_outcome(outcome);
        }
        WorkOutcome::Canceled(_) => return,
    }
    Stop::catch_up().await;
    if lease.is_held() {
        run.end_in(job_loop);
        // A loss has been logged and recorded.
        let _ = guard.release().await;
    }
}

fn claim_of(progress: Progress) -> Option<SystemTime> {
    (progress.claimed_until > 0).then(|| system_time(progress.claimed_until))
}

fn call<T: WorkOutput>(
    run: &ActiveRun,
    lease: Lease,
    work: impl AsyncFnOnce(Period, Lease) -> T,
) -> impl Future<Output = T> {
    Box::pin(async move {
        let output = work(run.period(), lease).await;
        run.set_output(&output);
        output
    })
}

impl fmt::Debug for Job {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.options.fmt_handle("Job", f)
    }
}
