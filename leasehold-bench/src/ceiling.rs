//! Estimates the server's throughput limit by running Leasehold's scripts in `redis-benchmark`.

use std::process::{Command, Output};

use crate::contender::Raw;
use crate::run::{Failure, Run};

const HOLD: &str = "00000000-0000-4000-8000-000000000000:0";
const CALLS: &str = "20000";

/// Returns the ops/s over one connection with a pipeline depth of `tasks`.
///
/// `redis-benchmark` cannot alternate between two scripts, so each is measured separately on a lock
/// that stays held. This approximates the cost of a real acquire and release.
pub(crate) async fn throughput(run: &Run, raw: &Raw, tasks: usize) -> Result<f64, Failure> {
    let raw = raw.of("leasehold-bench:ceiling");
    let acquire = rate(run, &raw.acquire(HOLD), tasks).await?;
    let release = rate(run, &raw.release(HOLD, "1"), tasks).await?;
    Ok(1.0 / (1.0 / acquire + 1.0 / release))
}

/// Returns the requests per second for one command.
async fn rate(run: &Run, call: &[&str], tasks: usize) -> Result<f64, Failure> {
    let mut program = Command::new("redis-benchmark");
    program.args(["-u", run.server.url(), "-c", "1", "-n", CALLS, "--csv"]);
    program.args(["-P", &tasks.to_string()]).args(call);
    let ran = tokio::task::spawn_blocking(move || program.output()).await?;
    let Output { stdout, status, .. } =
        ran.map_err(|error| format!("cannot start redis-benchmark: {error}"))?;
    // The CSV columns are "test","rps",…
    let text = String::from_utf8_lossy(&stdout);
    let line = text.lines().last().filter(|_| status.success());
    let rate = line.and_then(|line| line.split('"').nth(3)?.parse().ok());
    rate.ok_or_else(|| format!("unexpected redis-benchmark output {text:?}").into())
}
