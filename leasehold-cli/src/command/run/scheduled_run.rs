//! `leasehold run` with `--cron` or `--once-per`.

use std::ffi::OsString;
use std::time::{Duration, SystemTime};

use leasehold::{
    ActiveRun, Client, Error, Job, JobOutcome, OptionalExtension, RunOutcome, cli_support,
};
use tokio::time::{Instant, sleep};

use super::predecessor::Predecessor;
use crate::command::job::{claiming_run, run_text};
use crate::config::{JobSpec, Periods, Run, WaitLimit};
use crate::exit::Exit;
use crate::locking::acquisition::Attempt;
use crate::locking::locks::{AnyGuard, with_tokens};
use crate::output::{format_duration, format_time, notice};
use crate::warnings::warn;

/// How far daylight saving time moves the clocks.
const CLOCK_CHANGE: Duration = Duration::from_secs(3600);
/// How long a replica that has the lock may take to claim the period.
const CLAIM_TIMEOUT: Duration = Duration::from_secs(1);
/// Extends that time if this host's link is slow, because the other's probably is too.
const MIN_CLAIM_READS: u32 = 4;
const CLAIM_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Tries the job's settings on the in-memory store of `client`.
pub(super) async fn validate(client: &Client, task: &Run, spec: &JobSpec) -> Result<(), Error> {
    let periods = match &spec.periods {
        // The expression is valid. It would make this call wait and warn by the host's clock.
        Periods::Cron(_) => &Periods::Fixed(Duration::from_secs(1)),
        other => other,
    };
    let started = job(client, task, spec, periods).try_start().await;
    started.optional().map(drop)
}

fn job(client: &Client, task: &Run, spec: &JobSpec, periods: &Periods) -> Job {
    let name = &task.locks.names[0];
    let job = match periods {
        Periods::Fixed(length) => client.job(name, *length),
        Periods::Calendar(calendar) | Periods::Cron(calendar) => {
            client.calendar_job(name, calendar.clone())
        }
    };
    let job = job.offset(spec.offset).attempts(spec.attempts);
    let mut job = job.ttl(task.lease.length());
    if let Some(delay) = spec.retry_delay {
        job = job.retry_delay(delay);
    }
    if spec.interrupted_code.is_some() {
        job = job.stand_by();
    }
    with_tokens!(job, task.locks)
}

/// Claims the job's current period.
pub(super) async fn claim(
    client: &Client,
    task: &Run,
    spec: &JobSpec,
    mut predecessor: Predecessor<'_>,
) -> Result<Attempt, Error> {
    if spec.is_approximate {
        warn(
            "this schedule counts a month as 30.44 days, and does not follow the calendar; give \
             --once-per and --offset a whole number of months, or use --cron",
        );
    }
    let wait = match task.wait_limit {
        WaitLimit::Timeout(wait) => wait,
        WaitLimit::NoWait | WaitLimit::Unbounded => Duration::ZERO,
    };
    let job = job(client, task, spec, &spec.periods);
    let name = job.name();
    let retry = |grace: Option<Duration>| grace.or_else(|| predecessor.retry_delay());
    let started = cli_support::try_start_job(&job, wait, retry).await?;
    Ok(match started {
        Ok((run, guard)) => {
            let (period, now) = (run.period(), run.started());
            warn_near_start(
                spec,
                between(period.start(), now).min(between(now, period.end())),
            );
            Ok(AnyGuard::Job(guard, Some(run)))
        }
        Err(JobOutcome::AlreadyClaimed {
            next, starts_in, ..
        }) => {
            warn_near_start(spec, starts_in);
            Err(format!(
                "job {name:?} is already claimed; the next period starts in {}{}",
                format_duration(starts_in),
                describe_failure(&job, spec, next.start())
                    .await
                    .unwrap_or_default()
            ))
        }
        Err(outcome) => {
            if let JobOutcome::Busy { next, .. } = outcome {
                warn_unless_claimed(&job, next.start()).await;
            }
            Err(format!(
                "job {name:?} did not start, because its lock was not available in this period"
            ))
        }
    })
}

/// Returns the end of a message that names the period's failed run, and says how to repeat it.
async fn describe_failure(job: &Job, spec: &JobSpec, end: SystemTime) -> Option<String> {
    if notice::is_quiet() {
        return None;
    }
    let status = job.status().await.ok()?;
    // The run of another schedule cannot be repeated.
    let run = claiming_run(&status).filter(|run| run.period.end() == end)?;
    if run.outcome.as_ref()?.is_success() {
        return None;
    }
    let changes = [
        (run.attempt >= spec.attempts)
            .then(|| format!(" with --attempts {}", run.attempt.saturating_add(1))),
        spec.retry_delay
            .map(|_| " without --retry-delay".to_owned()),
    ];
    let changes = Vec::from_iter(changes.into_iter().flatten()).join(" and");
    let run = run_text(run);
    (!changes.is_empty())
        .then(|| format!("; last run: {run}; to repeat it now, run its command{changes}"))
}

/// Warns unless the holder of the job's busy lock claims the period that ends at `end`. That is
/// usually another replica, which is only two requests ahead.
async fn warn_unless_claimed(job: &Job, end: SystemTime) {
    let deadline = Instant::now() + CLAIM_TIMEOUT;
    for reads in 1.. {
        match job.claimed_until().await {
            Ok(claim) if claim == Some(end) => return,
            Ok(_) if reads < MIN_CLAIM_READS || Instant::now() < deadline => {}
            _ => break,
        }
        sleep(CLAIM_POLL_INTERVAL).await;
    }
    warn(&format!(
        "job {:?} may have no run in this period, because its lock was not available or this call \
         was for another period",
        job.name()
    ));
}

fn between(earlier: SystemTime, later: SystemTime) -> Duration {
    later.duration_since(earlier).unwrap_or_default()
}

/// Warns if a clock change could move a run that is `distance` from the start of a period across
/// it, and so into the period of the previous run.
fn warn_near_start(spec: &JobSpec, distance: Duration) {
    let is_short = matches!(spec.periods, Periods::Fixed(length) if length <= CLOCK_CHANGE);
    if spec.ignores_clock_changes && !is_short && distance <= CLOCK_CHANGE {
        warn(
            "this run is within an hour of the start of a period in UTC, so a change to daylight \
             saving time can skip a run; use --cron with the scheduler's expression, or set --tz \
             UTC if the scheduler uses UTC",
        );
    }
}

/// Returns the variables that tell CMD its period.
pub(super) fn environment(run: &ActiveRun) -> [(&'static str, Option<OsString>); 2] {
    let (period, text) = (run.period(), |time| Some(format_time(time).into()));
    [
        ("LEASEHOLD_PERIOD_START", text(period.start())),
        ("LEASEHOLD_PERIOD_END", text(period.end())),
    ]
}

/// Returns the outcome of a command that ended by itself, or did not start.
pub(super) fn outcome_of(exit: Exit) -> RunOutcome {
    let message = match exit {
        Exit::Command(0) => return RunOutcome::Succeeded,
        Exit::Command(_) => String::new(),
        Exit::Signal(number) => format!("killed by signal {number}"),
        Exit::NotFound | Exit::CannotStart => "cannot start the command".to_owned(),
        _ => "the supervisor of the command was killed or did not start".to_owned(),
    };
    let exit_code = Some(exit.code().into());
    RunOutcome::Failed { exit_code, message }
}
