//! How long the lock of a killed holder stays busy, and what crash recovery costs.

use std::path::Path;
use std::time::Duration;

use leasehold::Client;
use serde_json::json;
use tokio::time::sleep;

use super::data_loss;
use super::driver::Driver;
use super::library::{LEASEHOLD, LIBRARIES, Library};
use super::ours::now;
use crate::contender::{Contender, run_tasks};
use crate::figures::{Timing, column, ratios, spread_cell};
use crate::report::{Report, Target};
use crate::run::{BoxError, Run};

/// Every driver uses this by default.
const TTL: Duration = Duration::from_secs(30);
/// Each round takes a TTL.
const MAX_ROUNDS: u32 = 5;
const TMPFS: &str = "/dev/shm";
const TASKS: usize = 64;

/// Also measures a loss of data. `folder` contains the non-Rust drivers.
pub(crate) async fn measure(run: &Run, report: &mut Report, folder: &Path) -> Result<(), BoxError> {
    let dir = tempfile::tempdir_in(TMPFS)?;
    throughput(run, report, dir.path()).await?;
    report.keep_off_page();

    let mut variants = vec![(&LIBRARIES[LEASEHOLD], Some(dir.path()))];
    let libraries = LIBRARIES.iter().filter(|library| library.is_built());
    variants.extend(libraries.map(|library| (library, None)));
    let mut rounds = vec![];
    for _ in 0..run.rounds.min(MAX_ROUNDS) {
        rounds.push(take_over(run, folder, &variants).await?);
    }
    let caption =
        "The time from `SIGKILL` until a waiting process holds the lock, with a 30 s TTL.";
    report.table(
        "A killed holder",
        caption,
        "Library",
        &["Seconds (min–max)"],
    );
    for (index, (library, dir)) in variants.iter().enumerate() {
        let setting = dir.map_or("", |_| " with a recovery directory");
        let seconds = column(&rounds, |round| round[index]);
        report.row(&(library.title() + setting), &[spread_cell(&seconds)]);
    }
    let seconds = column(&rounds, |round| round[0]);
    report.target(
        "Seconds until a recovered lock is held",
        Target::AtMost(1.0),
        &seconds,
    );
    data_loss::measure(report, folder).await
}

/// Returns the seconds for each variant. They run at the same time, because they mostly wait.
async fn take_over(
    run: &Run,
    folder: &Path,
    variants: &[(&Library, Option<&Path>)],
) -> Result<Vec<f64>, BoxError> {
    let (url, mut pairs) = (run.server.url(), vec![]);
    for (library, dir) in variants {
        let start = async || {
            let mut driver = Driver::start(library, folder, url).await?;
            if let Some(dir) = dir {
                driver
                    .ask(json!({ "do": "connect", "url": url, "recovery_dir": dir }))
                    .await?;
            }
            Ok::<_, BoxError>(driver)
        };
        pairs.push((start().await?, start().await?));
    }
    let mut waiters = vec![];
    for (mut holder, mut waiter) in pairs {
        let lock = json!({ "do": "lock", "name": run.unique_name() });
        holder.ask(lock.clone()).await?;
        waiter.send(lock)?;
        sleep(Duration::from_secs(1)).await;
        waiters.push((now(), waiter));
        drop(holder);
    }
    let mut seconds = vec![];
    for (killed_at, mut waiter) in waiters {
        let held_at = waiter.answer(TTL).await?.ended;
        let waited = held_at.checked_sub(killed_at).ok_or("two holds overlap")?;
        seconds.push(waited as f64 / 1e9);
    }
    Ok(seconds)
}

async fn throughput(run: &Run, report: &mut Report, dir: &Path) -> Result<(), BoxError> {
    let mut variants = vec![];
    for builder in [Client::builder(), Client::builder().recovery_dir(dir)] {
        let client = builder.connect(run.server.url()).await?;
        variants.push([(); TASKS].map(|()| Contender::mutex(&client, &run.unique_name())));
    }
    let sample = async |tasks: &mut [Contender; TASKS]| run_tasks(tasks, run.duration).await;
    let timings = run.interleave(&mut variants, sample).await?;
    let caption = "64 tasks share one client. Each has its own lock.";
    report.table(
        "The cost of a recovery directory",
        caption,
        "Recovery directory",
        &Timing::COLUMNS,
    );
    report.row("None", &Timing::cells(&timings[0]));
    report.row("On tmpfs", &Timing::cells(&timings[1]));
    let rates = column(&timings, |rounds| {
        column(rounds, |round| round.ops_per_second)
    });
    let kept = ratios(&rates[1], &rates[0]);
    report.target(
        "ops/s with a recovery directory / without",
        Target::AtLeast(0.7),
        &kept,
    );
    Ok(())
}
