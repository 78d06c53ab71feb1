//! Acquires a lock on a majority of independent servers, so that a minority may fail.
//!
//! ```sh
//! cargo run -p leasehold --example redlock
//! ```
//!
//! To use servers instead of three in-memory stores, list their URLs, separated by spaces:
//! `LEASEHOLD_URL="redis://127.0.0.1:7001 redis://127.0.0.1:7002 redis://127.0.0.1:7003"`.
#![allow(clippy::print_stdout, reason = "an example")]

use std::time::Duration;

use leasehold::{Client, RedLock};

const TTL: Duration = Duration::from_secs(10);

#[tokio::main]
async fn main() -> leasehold::Result<()> {
    let mut clients = Vec::new();
    match std::env::var("LEASEHOLD_URL") {
        Ok(urls) => {
            for url in urls.split_whitespace() {
                // `lazy` lets the program start while a server is down.
                clients.push(Client::builder().lazy().connect(url).await?);
            }
        }
        Err(_) => clients.resize_with(3, Client::memory),
    }

    // A server that restarts without `appendfsync always` may have lost locks, so it does not
    // count until it has been up for `longest_lease`. No client may use a longer TTL.
    let lock = RedLock::new(&clients, "lock:billing")
        .ttl(TTL)
        .longest_lease(TTL);

    let guard = lock.lock().await?;
    println!("acquired on a majority of {} servers", clients.len());
    guard.release().await?;
    println!("released");

    for client in clients {
        client.close().await;
    }
    Ok(())
}
