//! Claims the periods of a job.
//!
//! 1. Read the store's clock and the last claim. Stop if the current period is not due.
//! 2. Acquire the job's mutex.
//! 3. Read again: another caller may have claimed the period, or a new one may have started.
//! 4. Record the claim and the start of the run. The store rejects both if the mutex was lost.
//!
//! Step 1 keeps a caller with nothing to run from making the mutex busy for one that has. A caller
//! that is told to stop tries to finish step 4, because the claim would otherwise have no run.
//! A caller that is not polled for one TTL during steps 3 or 4 gives up the mutex, and starts over.

mod claim;
mod job_loop;
pub(super) mod recorder;
mod report;

use std::future::pending;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;

use self::claim::{PendingClaim, interrupt_on_release};
pub(crate) use self::job_loop::JobLoop;
use self::recorder::Recorder;
pub(crate) use self::report::Reported;
use self::report::Reporter;
use super::acquire::call::acquire;
use super::acquire::related_names::alias_in_use;
use super::context::repeats::warn_once;
use super::hold::Hold;
use super::hold::claims::may_be_about_record;
use super::hold::client_record::host_name;
use super::release::owned_hold::OwnedHold;
use super::send::budget::Budget;
use super::spec::request::{AcquireRequest, DEFAULT_OUTAGE, WaitLimit};
use super::state::Engine;
use crate::error::{Error, Refusal, Result};
use crate::model::Timestamp;
use crate::model::job_plan::{Plan, Planner, Rules};
use crate::model::job_status::{JobRun, RunRecord};
use crate::model::lease::LossReason;
use crate::model::period::Period;
use crate::op::job;
use crate::op::job_record::{Inspect, Keys};

/// The longest sleep between two readings of the store's clock, which may drift or step.
const MAX_SLEEP: Duration = Duration::from_secs(60);
/// The delay after a call has used up its own retries.
const RETRY_DELAY: Duration = Duration::from_millis(250);
/// The delay after a claim has failed with an error that is not retryable.
const NON_RETRYABLE_DELAY: Duration = Duration::from_secs(1);
/// The wait for the mutex of a caller without a deadline. It logs an outage after this time.
const UNBOUNDED: WaitLimit = WaitLimit::Unbounded {
    outage: DEFAULT_OUTAGE,
};

/// A caller whose wait is over still retries its requests, so that a reconnect skips no run.
fn limit_of(wait: Duration) -> WaitLimit {
    if wait.is_zero() {
        WaitLimit::NO_WAIT
    } else {
        WaitLimit::Timeout(wait)
    }
}

/// Decides whether a call whose wait is over asks for the mutex again, and after which delay. It
/// receives the rest of the failover grace that has prevented the grant, or `None` if it was busy.
type BusyRetry<'a> = &'a mut (dyn FnMut(Option<Duration>) -> Option<Duration> + Send + Sync);

/// The validated settings of a job.
pub(crate) struct Job<'a> {
    pub(crate) engine: &'a Arc<Engine>,
    pub(crate) mutex: AcquireRequest,
    pub(crate) rules: Rules,
    pub(crate) reported: &'a Reported,
    /// The loop that this call belongs to. It is `None` for a single call such as `try_run`, which
    /// restores only the claim of its own run, and does not outlast errors.
    pub(crate) job_loop: Option<&'a JobLoop>,
}

/// A run that holds the mutex, and has claimed its period.
pub(crate) struct Started {
    pub(crate) run: JobRun,
    pub(crate) hold: OwnedHold,
    pub(crate) recorder: Arc<Recorder>,
}

/// Why a caller runs nothing now.
#[derive(Clone, Copy)]
pub(crate) struct Skipped {
    /// [`Plan::Run`] or [`Plan::Repeat`] if the mutex was busy.
    pub(crate) plan: Plan,
    /// The plan for the current period alone, whatever the caller does about an earlier run.
    first_run: Plan,
    period: Period,
    pub(crate) next: Period,
    pub(crate) starts_in: Duration,
}

/// A run that holds the mutex, and is about to claim its period.
struct Due {
    run: JobRun,
    hold: OwnedHold,
    read_at: Timestamp,
    is_first: bool,
    has_record: bool,
}

impl Skipped {
    fn new(planner: &Planner<'_>) -> Self {
        let plan = planner.plan();
        let (next, starts_in) = planner.next();
        Self {
            plan,
            first_run: planner.plan_first_run(),
            period: planner.period,
            next,
            starts_in,
        }
    }

    /// Returns `true` if only the mutex's holder keeps the caller from its `wanted` period.
    fn is_busy(&self, wanted: Option<Period>) -> bool {
        matches!(self.plan, Plan::Run | Plan::Repeat(_) | Plan::StandBy)
            && wanted.is_none_or(|wanted| wanted == self.period)
    }
}

impl<'a> Job<'a> {
    /// Claims the current period. Waits up to `wait` for the store and the mutex.
    pub(crate) fn try_start<'b>(
        &'b self,
        wait: Duration,
        retry: BusyRetry<'b>,
    ) -> BoxFuture<'b, Result<Result<Started, Skipped>>> {
        Box::pin(async move {
            self.engine.shared.telemetry.job_scheduled(&self.mutex.name);
            let clock = self.engine.shared.clock;
            let mut deadline = clock.now().after(wait);
            let mut wanted = None;
            // A call that cannot wait serves whichever period is current when it has the mutex.
            let mut may_wait = !wait.is_zero() || self.rules.schedule.is_started_by_cron();
            loop {
                let limit = || limit_of(deadline.since(clock.now()));
                let due = async {
                    let planner = self.choose_period(&mut wanted, limit()).await?;
                    wanted = wanted.filter(|_| may_wait);
                    self.acquire_if_due(&planner, limit(), wanted).await
                };
                let first_limit = limit();
                let result = match due.await {
                    Ok(Ok(due)) => match self.start(due, first_limit).await.transpose() {
                        Some(started) => started.map(Ok),
                        None => continue,
                    },
                    Ok(Err(Skipped {
                        plan: Plan::RetryIn(delay),
                        starts_in,
                        ..
                    })) if delay < starts_in.min(deadline.since(clock.now())) => {
                        self.sleep(delay.min(MAX_SLEEP)).await?;
                        continue;
                    }
                    Ok(Err(skipped)) => {
                        if skipped.is_busy(wanted)
                            && let Some(delay) = retry(None)
                        {
                            may_wait = true;
                            wanted = Some(skipped.period);
                            self.sleep(delay).await?;
                            continue;
                        }
                        self.report().skip(skipped.first_run, skipped.starts_in);
                        return Ok(Err(skipped));
                    }
                    Err(error) => Err(error),
                };
                if let Err(error) = &result
                    && let Some(grace) = error.grace_remaining()
                    && let Some(delay) = retry(Some(grace))
                {
                    self.sleep_unless(delay, error.grace_ends_early()).await?;
                    deadline = clock.now().after(wait);
                    continue;
                }
                match result {
                    Err(error) if clock.is_before(deadline) => self.back_off(error).await?,
                    result => return result,
                }
            }
        })
    }

    /// Reads the store, sets the `wanted` period if this is the call's first reading, and waits for
    /// that period to start.
    async fn choose_period(
        &self,
        wanted: &mut Option<Period>,
        limit: WaitLimit,
    ) -> Result<Planner<'_>> {
        loop {
            let planner = self.read(limit).await?;
            let imminent = planner.imminent_period();
            if wanted.is_none() {
                self.report().early_call(&planner);
            }
            let wanted = *wanted.get_or_insert(imminent.unwrap_or(planner.period));
            let lead = Duration::from_millis(wanted.start.saturating_sub(planner.progress.now));
            // A longer lead means that the store's clock has stepped back.
            if lead.is_zero() || lead > MAX_SLEEP {
                return Ok(planner);
            }
            self.sleep(lead).await?;
        }
    }

    /// Waits until this caller has claimed a period, or returns `None` once its loop must stop.
    pub(crate) async fn start_next(mut self, job_loop: &'a JobLoop) -> Result<Option<Started>> {
        let (shared, work_loop) = (&self.engine.shared, &job_loop.work_loop);
        let stop = &work_loop.stop;
        self.mutex = work_loop.watch(self.mutex);
        self.job_loop = Some(job_loop);
        shared.telemetry.job_scheduled(&self.mutex.name);
        loop {
            let due = tokio::select! {
                biased;
                () = stop.requested() => return Ok(None),
                due = self.wait_until_due(job_loop) => due?,
            };
            due.hold.hold().set_stop(stop);
            match stop.limit(shared, self.start(due, UNBOUNDED)).await {
                Ok(Some(started)) => {
                    work_loop.on_reply();
                    return Ok(Some(started));
                }
                Ok(None) => {}
                Err(error) if stop.is_requested() && error.is_retryable() => return Ok(None),
                Err(error) => self.back_off(error).await?,
            }
        }
    }

    async fn wait_until_due(&self, job_loop: &JobLoop) -> Result<Due> {
        let mut reported = None;
        loop {
            let mut reconnects = self.engine.subscriptions.reconnects();
            let due = async {
                let planner = self.read(UNBOUNDED).await?;
                // During a pause, the run may have yet to restore its mutex.
                let grace = self.engine.shared.store.grace();
                if grace.is_none_or(|it| it.remaining_for(&self.mutex.name).is_none()) {
                    self.report().abandoned_run(planner.record.last.as_ref());
                }
                self.acquire_if_due(&planner, UNBOUNDED, None).await
            };
            match due.await {
                Ok(Ok(due)) => return Ok(due),
                Ok(Err(skipped)) => {
                    job_loop.work_loop.on_reply();
                    let state = Some((skipped.first_run, skipped.next));
                    if std::mem::replace(&mut reported, state) != state {
                        self.report().skip(skipped.first_run, skipped.starts_in);
                    }
                    let delay = match skipped.plan {
                        Plan::RetryIn(delay) => delay,
                        _ => skipped.starts_in,
                    };
                    tokio::select! {
                        biased;
                        slept = self.sleep(delay.min(MAX_SLEEP)) => slept?,
                        Ok(()) = reconnects.changed() => {}
                    }
                }
                Err(error) => self.back_off(error).await?,
            }
        }
    }

    /// With `wanted`, only that period is due. A later one belongs to the scheduler's next call.
    async fn acquire_if_due(
        &self,
        planner: &Planner<'_>,
        limit: WaitLimit,
        wanted: Option<Period>,
    ) -> Result<Result<Due, Skipped>> {
        let clock = self.engine.shared.clock;
        let asked_at = clock.now();
        let limit = match limit {
            WaitLimit::Timeout(wait) => {
                let end = wanted.unwrap_or(planner.period).end;
                let left = Duration::from_millis(end.saturating_sub(planner.progress.now));
                limit_of(wait.min(left))
            }
            other => other,
        };
        let locked = match planner.plan() {
            _ if self.has_passed(wanted, planner) => None,
            Plan::StandBy if !limit.may_wait() => None,
            Plan::Run | Plan::Repeat(_) | Plan::StandBy => self.acquire_and_read(limit).await?,
            Plan::RetryIn(_) | Plan::Done | Plan::Overlapped | Plan::TooLate => None,
        };
        let waiting_since = planner.progress.now;
        let Some((hold, planner)) = locked else {
            let mut skipped = Skipped::new(planner);
            skipped.starts_in = skipped
                .starts_in
                .saturating_sub(clock.now().since(asked_at));
            return Ok(Err(skipped));
        };
        self.report().abandoned_runs(&planner.record, waiting_since);
        let is_wanted = !self.has_passed(wanted, &planner);
        let Some(run) = planner.due_run(host_name()).filter(|_| is_wanted) else {
            // Nothing ran under the lock, and an unconfirmed release continues in the background.
            let _ = hold.release().await;
            return Ok(Err(Skipped::new(&planner)));
        };
        let is_first = planner.plan() == Plan::Run;
        if is_first {
            self.report().first_run(&planner);
        }
        let read_at = clock.now();
        Ok(Ok(Due {
            run,
            hold,
            read_at,
            is_first,
            has_record: planner.has_record,
        }))
    }

    /// Acquires the mutex, and reads the store under it. Returns `None` if the mutex stays busy.
    async fn acquire_and_read(&self, limit: WaitLimit) -> Result<Option<(OwnedHold, Planner<'_>)>> {
        let clock = self.engine.shared.clock;
        let budget = Budget::new(limit, clock.now());
        loop {
            let remaining = budget.remaining_limit(clock.now());
            let Some(grant) = acquire(self.engine, &self.mutex, remaining).await? else {
                return Ok(None);
            };
            if let Some((hold, planner)) = self.keep_during(grant.hold, self.read(limit)).await {
                return Ok(Some((hold, planner?)));
            }
        }
    }

    /// Returns `None` if the caller has stalled during `step`, so that `hold` was released.
    async fn keep_during<T>(
        &self,
        hold: OwnedHold,
        step: impl Future<Output = T>,
    ) -> Option<(OwnedHold, T)> {
        let ttl = self.mutex.term.ttl().as_duration();
        self.engine.stalls.keep_during(hold, ttl, step).await
    }

    /// Returns `true` if the `wanted` period is over, and warns unless it is known to be claimed.
    fn has_passed(&self, wanted: Option<Period>, planner: &Planner<'_>) -> bool {
        let passed = wanted.filter(|wanted| *wanted != planner.period);
        if passed.is_some_and(|passed| passed.end != planner.progress.claimed_until) {
            self.report().passed_period();
        }
        passed.is_some()
    }

    async fn read(&self, limit: WaitLimit) -> Result<Planner<'_>> {
        let (shared, name) = (&self.engine.shared, &self.mutex.name);
        let Some(job_loop) = self.job_loop else {
            return self.inspect(limit).await;
        };
        let read = Box::pin(async {
            loop {
                let before = job_loop.before_reading(self.engine, name).await?;
                let mut planner = self.inspect(limit).await?;
                if job_loop
                    .on_reading(self.engine, name, &planner, before)
                    .await?
                {
                    planner.awaits_firing = job_loop.awaits_firing(&planner, shared.clock.now());
                    return Ok(planner);
                }
            }
        });
        shared.shutdown.watch().while_open(pin!(read)).await
    }

    async fn inspect(&self, limit: WaitLimit) -> Result<Planner<'_>> {
        let engine = self.engine;
        let name = &self.mutex.name;
        let is_waiting = limit == UNBOUNDED;
        let plan = |progress, record| Planner::new(&self.rules, progress, record, is_waiting);
        let (progress, record) = match engine.execute(Inspect(Keys::new(name))).await {
            Err(error) if may_be_about_record(&error) => {
                let progress = engine.execute(job::Read::new(name)).await?;
                let mut planner = plan(progress, RunRecord::default());
                planner.has_record = false;
                // A claim warns too, which is enough for a caller that reads once a minute.
                if !is_waiting && planner.plan() != Plan::Run {
                    self.report().missing_record(&error);
                }
                return Ok(planner);
            }
            reply => reply?,
        };
        if is_waiting {
            self.report().health(&record, progress.now);
        }
        let is_claimed = progress.claimed_until > progress.now;
        if is_claimed && record.claiming_run(progress.claimed_until).is_none() {
            Box::pin(self.check_claim_of_alias()).await?;
        }
        let planner = plan(progress, record);
        self.report().zone_data(&planner);
        Ok(planner)
    }

    /// Fails if the job that shares this one's claim has made it.
    async fn check_claim_of_alias(&self) -> Result<()> {
        let name = &self.mutex.name;
        let Some(alias) = name.alias() else {
            return Ok(());
        };
        match self.engine.execute(Inspect(Keys::new(&alias))).await {
            Ok((progress, record)) if record.claiming_run(progress.claimed_until).is_some() => {
                Err(alias_in_use(name, &alias, "job claim"))
            }
            // The ACL may deny that name, or it may be another kind of key.
            _ => Ok(()),
        }
    }

    /// Claims the period, and starts to record the run. Returns `None` if the caller has stalled.
    async fn start(&self, mut due: Due, limit: WaitLimit) -> Result<Option<Started>> {
        let run = due.run;
        let hold = Arc::clone(due.hold.hold());
        let known = match self.job_loop {
            Some(job_loop) => Arc::clone(job_loop.claim(self.engine, hold.name())),
            None => self.engine.claims.add(hold.name()),
        };
        let recorder = |is_stored| {
            Recorder::new(
                (&hold, &known),
                run.clone(),
                due.read_at,
                self.rules.attempts,
                is_stored,
                self.job_loop.is_some(),
            )
        };
        interrupt_on_release(&mut due.hold, recorder(due.has_record));
        let pending = PendingClaim::new(self.report());
        let claim = self.claim(&hold, &run, due.is_first, limit);
        let Some((mut owned, is_recorded)) = self.keep_during(due.hold, claim).await else {
            return Ok(None);
        };
        pending.finish();
        // After an outage, the store may have executed the claim.
        if is_recorded.as_ref().is_err_and(|it| !it.is_retryable()) {
            owned.before_release = None;
            known.set(None);
        }
        let recorder = Arc::new(recorder(is_recorded?));
        owned.before_release = Some(Arc::<Recorder>::clone(&recorder));
        hold.check_not_lost()?;
        Ok(Some(Started {
            run,
            hold: owned,
            recorder,
        }))
    }

    /// Records the claim, and returns whether the store has accepted the record of the run too.
    ///
    /// A request without a reply may have used up the period, so a caller that can wait retries it
    /// for as long as it holds the mutex.
    async fn claim(
        &self,
        hold: &Hold,
        run: &JobRun,
        is_first: bool,
        limit: WaitLimit,
    ) -> Result<bool> {
        let plain = job::Claim::new(hold.name(), hold.id(), run.period.end);
        let mut record_error = None;
        loop {
            hold.check_not_lost()?;
            let is_recorded = record_error.is_none();
            let claim = plain.clone().with_run(is_recorded.then_some(run));
            match self.engine.execute(claim).await {
                Ok(true) => {
                    if let Some(error) = &record_error {
                        self.report().missing_record(error);
                    }
                    return Ok(is_recorded);
                }
                Ok(false) => hold.mark_lost(LossReason::NotInStore),
                // Only the record counts the attempts, so a retry cannot do without it.
                Err(error) if is_recorded && is_first && may_be_about_record(&error) => {
                    record_error = Some(error);
                }
                // A replica with the permission can claim the period while this one backs off.
                Err(error @ Error::Refused(Refusal::Permission(_))) => return Err(error),
                Err(error) if limit.may_wait() => self.back_off(error).await?,
                Err(error) => return Err(error),
            }
        }
    }

    fn report(&self) -> Reporter<'_> {
        Reporter {
            engine: self.engine,
            key: &self.mutex.name,
            rules: &self.rules,
            reported: self.reported,
        }
    }

    /// Logs `error` and sleeps, or returns it if a later attempt cannot succeed.
    async fn back_off(&self, error: Error) -> Result<()> {
        let may_recover = match self.job_loop {
            _ if matches!(error, Error::Lost(_)) => true,
            Some(job_loop) => job_loop.work_loop.outlasts(&error),
            None => self.engine.shared.store.may_recover_from(&error),
        };
        if !may_recover {
            return Err(error);
        }
        let lock = self.mutex.name.as_str();
        warn_once!(
            self.engine.shared,
            claim_failed,
            "cannot claim the job's period; retrying",
            lock,
            error
        );
        let delay = if error.is_retryable() {
            RETRY_DELAY
        } else {
            NON_RETRYABLE_DELAY
        };
        self.sleep(delay).await
    }

    /// Sleeps for `delay`, or fails when the client is closed.
    async fn sleep(&self, delay: Duration) -> Result<()> {
        self.sleep_unless(delay, pending()).await
    }

    /// Like [`sleep`](Self::sleep), but also returns once `wake` completes.
    async fn sleep_unless(&self, delay: Duration, wake: impl Future<Output = ()>) -> Result<()> {
        let shutdown = &self.engine.shared.shutdown;
        let clock = self.engine.shared.clock;
        let sleep = pin!(async {
            clock.timeout_at(clock.now().after(delay), wake).await;
            Ok(())
        });
        shutdown.watch().while_open(sleep).await
    }
}
