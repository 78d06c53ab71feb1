//! Read lock throughput across processes.

use std::process::{Command, Stdio};
use std::time::Duration;

use leasehold::Client;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::figures::{ratios, spread_cell};
use crate::report::{Report, Target};
use crate::run::{BoxError, Run};

const PROCESSES: usize = 4;
/// Tasks per process.
const TASKS: usize = 16;

/// Compares readers of one lock with the same number of independent mutexes.
pub(crate) async fn measure(run: &Run, report: &mut Report) -> Result<(), BoxError> {
    let figures = run
        .interleave(&mut [false, true], async |apart| all(run, *apart).await)
        .await?;
    let caption = format!("{PROCESSES} processes with {TASKS} spawned tasks each, on Redis.");
    report.table("Readers", &caption, "Lock", &["ops/s (min–max)"]);
    report.row(
        "One shared `RwLock`, read mode",
        &[spread_cell(&figures[0])],
    );
    report.row("One `Mutex` per task", &[spread_cell(&figures[1])]);
    report.target(
        "64 readers of one lock: ops/s / independent mutexes",
        Target::AtLeast(0.4),
        &ratios(&figures[0], &figures[1]),
    );
    Ok(())
}

/// Returns the combined ops/s of all child processes.
async fn all(run: &Run, apart: bool) -> Result<f64, BoxError> {
    let process = |number: usize| {
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["read", "--url", run.server.url(), "--seconds"]);
        command.arg(run.duration.as_secs_f64().to_string());
        if apart {
            command.args(["--apart", &number.to_string()]);
        }
        command.stdout(Stdio::piped()).spawn()
    };
    let processes = (0..PROCESSES).map(process).collect::<Result<Vec<_>, _>>()?;
    let wait = move || {
        let mut sum = 0.0;
        for process in processes {
            let output = process.wait_with_output()?;
            sum += String::from_utf8(output.stdout)?.trim().parse::<f64>()?;
        }
        Ok(sum)
    };
    tokio::task::spawn_blocking(wait).await?
}

/// Runs a child process and prints its ops/s. With `apart`, each task uses its own mutex.
#[expect(clippy::print_stdout, reason = "the parent process reads it")]
pub(crate) async fn read(
    url: &str,
    apart: Option<usize>,
    duration: Duration,
) -> Result<(), BoxError> {
    let client = Client::connect(url).await?;
    let begun = Instant::now();
    let mut tasks = JoinSet::new();
    for task in 0..TASKS {
        let lock = client.rw_lock("leasehold-bench:readers");
        let mutex =
            apart.map(|process| client.mutex(&format!("leasehold-bench:readers:{process}:{task}")));
        tasks.spawn(async move {
            let mut ops = 0_u32;
            while begun.elapsed() < duration {
                match &mutex {
                    Some(mutex) => mutex.lock().await?.release().await?,
                    None => lock.read().await?.release().await?,
                }
                ops += 1;
            }
            Ok::<_, BoxError>(ops)
        });
    }
    let mut sum = 0.0;
    while let Some(ops) = tasks.join_next().await {
        sum += f64::from(ops??);
    }
    println!("{}", sum / begun.elapsed().as_secs_f64());
    client.close().await;
    Ok(())
}
