//! Sends a report once per period, although three replicas are all trying to.
//!
//! ```sh
//! cargo run -p leasehold --example scheduled_job
//! ```
//!
//! Set `LEASEHOLD_URL=redis://127.0.0.1/` to use a server instead of the in-memory store. Each
//! replica is a task here, but separate processes on separate hosts behave the same.
#![allow(clippy::print_stdout, reason = "an example")]

use std::time::{Duration, UNIX_EPOCH};

use leasehold::{Client, Period};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

#[tokio::main]
async fn main() -> leasehold::Result<()> {
    let client = match std::env::var("LEASEHOLD_URL") {
        Ok(url) => Client::connect(&url).await?,
        Err(_) => Client::memory(),
    };

    let (sent, mut reports) = mpsc::unbounded_channel();
    let mut replicas = JoinSet::new();
    for replica in 1..=3 {
        let job = client.job("lock:report", Duration::from_millis(200));
        let sent = sent.clone();
        replicas.spawn(async move {
            // Waits for each period by the store's clock, and retries during an outage.
            job.run_forever(async move |period, _lease| {
                let _ = sent.send(report(replica, period));
            })
            .await
        });
    }
    drop(sent);

    // A service would run until it is shut down. This example stops after five reports.
    for _ in 0..5 {
        match reports.recv().await {
            Some(report) => println!("{report}"),
            None => break,
        }
    }

    // Closing the client ends the loops with `Error::Closed`.
    client.close().await;
    for Err(error) in replicas.join_all().await {
        if !matches!(error, leasehold::Error::Closed(_)) {
            return Err(error);
        }
    }
    Ok(())
}

fn report(replica: u32, period: Period) -> String {
    let start = period.start().duration_since(UNIX_EPOCH);
    let start = start.unwrap_or_default().as_millis();
    format!("period {start}: report from replica {replica}")
}
