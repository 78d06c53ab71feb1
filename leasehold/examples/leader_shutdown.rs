//! Processes batches while it is the leader. At a shutdown, it finishes its batch and resigns.
//!
//! ```sh
//! cargo run -p leasehold --example leader_shutdown
//! ```
//!
//! Set `LEASEHOLD_URL=redis://127.0.0.1/` and start a second process to see it take over.
#![allow(clippy::print_stdout, reason = "an example")]

use std::io;
use std::time::Duration;

use leasehold::{Client, Leadership, Token};
use tokio::signal;

#[tokio::main]
async fn main() -> leasehold::Result<()> {
    let client = match std::env::var("LEASEHOLD_URL") {
        Ok(url) => Client::connect(&url).await?,
        Err(_) => Client::memory(),
    };

    // After an error, a panic or a lost lease, the process campaigns again.
    let work = async |leadership: Leadership| {
        // `run_until` lets the work finish, so the work must watch for the shutdown.
        while !leadership.lease().is_shutdown_requested() {
            process_batch(leadership.term()).await?;
        }
        io::Result::Ok(())
    };
    let name = format!("process {}", std::process::id());
    let election = client.election("lock:consumer");
    election.run_until(&name, shutdown_signal(), work).await?;

    client.close().await;
    println!("shut down");
    Ok(())
}

async fn process_batch(term: Token) -> io::Result<()> {
    println!("started a batch in term {term}");
    tokio::time::sleep(Duration::from_millis(200)).await;
    println!("finished the batch");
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
