//! Limits how many exports run at once, across all processes that use the same server.
//!
//! ```sh
//! cargo run -p leasehold --example concurrency_limit
//! ```
//!
//! Set `LEASEHOLD_URL=redis://127.0.0.1/` to use a server instead of the in-memory store.
#![allow(clippy::print_stdout, reason = "an example")]

use std::time::Duration;

use leasehold::Client;
use tokio::task::JoinSet;

#[tokio::main]
async fn main() -> leasehold::Result<()> {
    let client = match std::env::var("LEASEHOLD_URL") {
        Ok(url) => Client::connect(&url).await?,
        Err(_) => Client::memory(),
    };

    // Each permit has a lease, so the permits of a crashed process become available again.
    // An acquire creates the semaphore with this size, and again if the server loses its data.
    let semaphore = client.permit_semaphore("lock:exports").size(3);

    let mut exports = JoinSet::new();
    for id in 1..=8 {
        let semaphore = semaphore.clone();
        exports.spawn(async move { semaphore.with(async |_lease| export(id).await).await });
    }
    let results = exports.join_all().await;

    client.close().await;
    results.into_iter().collect()
}

async fn export(id: u32) {
    println!("started export {id}");
    tokio::time::sleep(Duration::from_millis(100)).await;
    println!("finished export {id}");
}
