//! Makes a backup at 02:00 London time on one replica, until Ctrl-C or SIGTERM.
//!
//! ```sh
//! cargo run -p leasehold --example nightly_job --features calendar
//! ```
//!
//! To see a run every second, add `-- '* * * * * *'`. Set `LEASEHOLD_URL=redis://127.0.0.1/` to
//! share the job between several processes.
#![allow(clippy::print_stdout, reason = "an example")]

use std::time::Duration;

use leasehold::{Calendar, Client};
use tokio::signal;

#[tokio::main]
async fn main() -> leasehold::Result<()> {
    let client = match std::env::var("LEASEHOLD_URL") {
        Ok(url) => Client::connect(&url).await?,
        Err(_) => Client::memory(),
    };
    let cron = std::env::args().nth(1);
    let calendar = Calendar::cron(cron.as_deref().unwrap_or("0 2 * * *"), "Europe/London")?;
    let job = client
        .calendar_job("lock:backup", calendar)
        // Without this, the first deployment would start a backup at once.
        .start_within(Duration::from_secs(3600))
        // Without this, a backup that hangs would block every later one.
        .max_hold(Duration::from_secs(4 * 3600))
        // Any replica repeats a run that fails or crashes, so the work must be idempotent.
        .attempts(3);

    let work = async |_period, _lease| back_up().await;
    job.run_until(shutdown_signal(), work).await?;

    if client.check_health().await.is_ok()
        && let Ok(status) = job.status().await
        && let Some(outcome) = status.last_run.and_then(|run| run.outcome)
    {
        println!("last run: {}", outcome.as_str());
    }
    client.close().await;
    Ok(())
}

async fn back_up() -> std::io::Result<()> {
    println!("started backup");
    tokio::time::sleep(Duration::from_millis(200)).await;
    println!("finished backup");
    Ok(())
}

/// Completes on Ctrl-C, or when a deployment stops the process.
async fn shutdown_signal() {
    #[cfg(unix)]
    let stop = signal::unix::signal(signal::unix::SignalKind::terminate());
    #[cfg(windows)]
    let stop = signal::windows::ctrl_shutdown();
    let mut stop = stop.expect("cannot install a signal handler");
    tokio::select! {
        _ = stop.recv() => {}
        _ = signal::ctrl_c() => {}
    }
}
