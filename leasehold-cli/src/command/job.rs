//! `leasehold job`.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use leasehold::{Client, Error, Job, JobRun, JobStatus, RunOutcome};
use serde_json::json;

use crate::cli::{self, JobAction};
use crate::error::CommandError;
use crate::exit::Exit;
use crate::output::{
    escaped, format_duration, format_time, json_text, millis, print_line, print_stderr,
};

/// Returns a handle for reading or resetting a job, for which its period does not matter.
pub(super) fn handle(client: &Client, name: &str) -> Job {
    client.job(name, Duration::from_secs(1))
}

pub(super) async fn job(client: &Client, args: &cli::Job) -> Result<Exit, CommandError> {
    let (job, name) = (handle(client, &args.name), escaped(&args.name));
    if args.action == JobAction::Reset {
        let result = if job.reset().await? {
            "reset"
        } else {
            "had no claim"
        };
        print_line(&format!("{name}: {result}"))?;
        return Ok(Exit::Success);
    }
    let status = job.status().await?;
    print_line(&if args.json {
        json(&args.name, &status)
    } else {
        format!("{name}: {}", text(&status))
    })?;
    let is_known = status.claimed_until.is_some() || status.last_run.is_some();
    if !is_known && !args.json {
        print_stderr(
            "no run is recorded under this name; `leasehold ls --jobs` lists the known jobs",
        );
    }
    let Some(max_age) = args.max_age else {
        return Ok(if is_known { Exit::Success } else { Exit::Free });
    };
    let ended = status.last_success.as_ref().and_then(JobRun::ended);
    if ended.is_some_and(|ended| status.now.duration_since(ended).unwrap_or_default() <= max_age) {
        return Ok(Exit::Success);
    }
    let (name, max_age) = (&args.name, humantime::format_duration(max_age));
    print_stderr(&format!("job {name:?} has not succeeded within {max_age}"));
    Ok(Exit::Free)
}

fn json(name: &str, status: &JobStatus) -> String {
    let mut object = json!(status);
    object["name"] = json!(name);
    json_text(&object)
}

/// Returns what `ls --jobs` shows of a job. A damaged or forbidden record does not hide the others.
pub(super) async fn row(job: &Job, as_json: bool) -> Result<String, Error> {
    let name = job.name();
    let summary = match job.status().await {
        Err(error) if error.is_retryable() => return Err(error),
        Err(error) if as_json => {
            return Ok(json_text(
                &json!({"name": name, "error": error.to_string()}),
            ));
        }
        Err(error) => format!("cannot read its runs: {}", escaped(&error.to_string())),
        Ok(status) if as_json => return Ok(json(name, &status)),
        Ok(status) => claiming_run(&status).map_or_else(|| claim_text(&status), run_text),
    };
    Ok(format!("{}: {summary}", escaped(name)))
}

/// Returns the run that made the claim, if it was recorded.
pub(super) fn claiming_run(status: &JobStatus) -> Option<&JobRun> {
    status
        .last_run
        .as_ref()
        .filter(|run| status.claimed_until == Some(run.period.end()))
}

/// What `status` shows of a job.
pub(super) struct Claim {
    pub(super) until: SystemTime,
    pub(super) last_run: Option<JobRun>,
    pub(super) text: String,
}

/// Reads the claim of `name`, and its runs if the user may. A lock's status is complete without
/// either, so this does not fail.
pub(super) async fn claim(client: &Client, name: &str) -> Option<Claim> {
    let job = handle(client, name);
    let until = job.claimed_until().await.ok()??;
    Some(match job.status().await {
        Ok(status) => Claim {
            until: status.claimed_until?,
            text: text(&status),
            last_run: status.last_run,
        },
        Err(error) => Claim {
            until,
            last_run: None,
            text: format!(
                "claimed until {}; cannot read its runs: {}",
                format_time(until),
                escaped(&error.to_string())
            ),
        },
    })
}

/// A failed run can leave its period due too, but only its hosts know their number of attempts.
fn leaves_period_due(run: &JobRun) -> bool {
    run.is_unstarted() || run.outcome == Some(RunOutcome::Interrupted)
}

fn claim_text(status: &JobStatus) -> String {
    let mut text = match status.claimed_until {
        None => "no claim".to_owned(),
        Some(end) => match end.duration_since(status.now) {
            Ok(_) if claiming_run(status).is_some_and(leaves_period_due) => {
                format!("due until {}", format_time(end))
            }
            Ok(left) => format!(
                "claimed until {} (in {})",
                format_time(end),
                format_duration(left)
            ),
            Err(_) => format!("the last claim ended at {}", format_time(end)),
        },
    };
    if status.claimed_until.is_some() && claiming_run(status).is_none() {
        text += "; its run is not recorded";
    }
    text
}

/// Formats the claim, and then one line per run.
fn text(status: &JobStatus) -> String {
    let mut text = claim_text(status);
    for (label, run) in [
        ("last run", &status.last_run),
        ("previous run", &status.previous_run),
        ("last success", &status.last_success),
    ] {
        if let Some(run) = run {
            text += &format!("\n  {label}: {}", run_text(run));
        }
    }
    text
}

pub(super) fn run_text(run: &JobRun) -> String {
    let mut text = outcome_name(run).to_owned();
    if let Some(RunOutcome::Failed { exit_code, message }) = &run.outcome {
        text.extend(exit_code.map(|code| format!(" with exit code {code}")));
        if !message.is_empty() {
            text += &format!(" ({})", escaped(message));
        }
    }
    let (host, started) = (escaped(&run.host), format_time(run.started()));
    text += &format!(" on {host}, started {started}");
    text.extend(
        run.ended()
            .map(|end| format!(", ended {}", format_time(end))),
    );
    let (attempt, period) = (run.attempt, format_time(run.period.start()));
    format!("{text}, attempt {attempt} for the period from {period}")
}

fn outcome_name(run: &JobRun) -> &'static str {
    run.outcome.as_ref().map_or("running", RunOutcome::as_str)
}

pub(super) fn unix_millis(time: SystemTime) -> u64 {
    millis(time.duration_since(UNIX_EPOCH).unwrap_or_default())
}
