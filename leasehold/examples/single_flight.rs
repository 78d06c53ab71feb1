//! Ten requests need the same report. One renders it, and the others wait for the result.
//!
//! ```sh
//! cargo run -p leasehold --example single_flight
//! ```
//!
//! Set `LEASEHOLD_URL=redis://127.0.0.1/` to use a server instead of the in-memory store.
#![allow(clippy::print_stdout, reason = "an example")]

use std::error::Error;
use std::time::Duration;

use leasehold::Client;
use tokio::task::JoinSet;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let client = match std::env::var("LEASEHOLD_URL") {
        Ok(url) => Client::connect(&url).await?,
        Err(_) => Client::memory(),
    };
    let report = client
        .value_mutex("lock:report")
        .value_ttl(Duration::from_secs(60));

    // In a real deployment, the requests reach different processes.
    let mut requests = JoinSet::new();
    for _ in 0..10 {
        let report = report.clone();
        requests.spawn(async move { report.get_or_compute(async |_lease| render().await).await });
    }
    for result in requests.join_all().await {
        // The outer error is the store's, and the inner one is that of `render`.
        println!("got {}", String::from_utf8(result??)?);
    }
    client.close().await;
    Ok(())
}

async fn render() -> std::io::Result<Vec<u8>> {
    println!("rendering");
    tokio::time::sleep(Duration::from_millis(100)).await;
    Ok(b"42 orders".to_vec())
}
