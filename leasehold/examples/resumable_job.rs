//! Exports 40 pages once a day. After a shutdown, another replica continues from the checkpoint.
//!
//! ```sh
//! cargo run -p leasehold --example resumable_job --features serde
//! ```
//!
//! Set `LEASEHOLD_URL=redis://127.0.0.1/` and start a second process to see it resume the run.
#![allow(clippy::print_stdout, reason = "an example")]

use std::time::{Duration, SystemTime};

use leasehold::{Client, Lease, Period, ValueMutex};
use tokio::signal;

const PAGES: u32 = 40;

/// The start of a period, and the next page to export in it.
type Checkpoint = (SystemTime, u32);

#[tokio::main]
async fn main() -> leasehold::Result<()> {
    let client = match std::env::var("LEASEHOLD_URL") {
        Ok(url) => Client::connect(&url).await?,
        Err(_) => Client::memory(),
    };
    let job = client.job("lock:export", Duration::from_secs(24 * 3600));
    // A shutdown uses no attempt, but a crash does.
    let job = job.attempts(3);
    let checkpoint = client.value_mutex(job.name()).json();

    let work = async |period, lease| export(&checkpoint, period, &lease).await;
    job.run_until(shutdown_signal(), work).await?;

    client.close().await;
    Ok(())
}

async fn export(
    checkpoint: &ValueMutex<Checkpoint>,
    period: Period,
    lease: &Lease,
) -> leasehold::Result<()> {
    let first = match checkpoint.get().await? {
        // Yesterday's checkpoint must not make today's run skip its pages.
        Some((start, page)) if start == period.start() => page,
        _ => 0,
    };
    // The run already holds this lock, so it writes with its hold ID instead of calling `lock`.
    let hold = lease.hold_id().expect("a job has one hold");
    for page in first..PAGES {
        if lease.is_shutdown_requested() {
            lease.report_interrupted();
            return Ok(());
        }
        println!("started page {page}");
        tokio::time::sleep(Duration::from_millis(100)).await;
        match checkpoint.store_as(hold, (period.start(), page + 1)).await {
            // A short outage need not end the run. A restart would only repeat this page.
            Err(error) if error.is_retryable() => println!("no checkpoint: {error}"),
            result => result?,
        }
    }
    println!("finished the export");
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
