//! `leasehold run --once-per`.

use std::time::Duration;

use leasehold::{Client, Error, JobOutcome};

use super::locks::AnyGuard;
use super::session::Attempt;
use crate::config::Run;
use crate::output::format_duration;

/// Claims the job's current period, without waiting.
pub(super) async fn claim(client: &Client, task: &Run, period: Duration) -> Result<Attempt, Error> {
    let name = &task.locks.names[0];
    let job = client.job(name, period).ttl(task.lease.length());
    let job = if task.locks.fenced { job.fenced() } else { job };
    Ok(match job.try_claim().await? {
        Ok((_, guard)) => Ok(AnyGuard::Mutex(guard)),
        Err(JobOutcome::AlreadyClaimed { starts_in, .. }) => Err(format!(
            "job {name:?} has already started in this period; the next period starts in {}",
            format_duration(starts_in)
        )),
        Err(_) => Err(format!(
            "job {name:?} is still running, or its lock is held"
        )),
    })
}
