//! Uses fencing tokens to reject a write from a worker whose lock has expired.
//!
//! ```sh
//! cargo run -p leasehold --example fenced_write
//! ```
//!
//! Set `LEASEHOLD_URL=redis://127.0.0.1/` to use a server instead of the in-memory store.
#![allow(clippy::print_stdout, reason = "an example")]

use std::time::Duration;

use leasehold::{Client, Token};

/// Simulates a database row that stores the highest token it has seen.
#[derive(Default)]
struct Order {
    state: &'static str,
    fence: u64,
}

impl Order {
    /// In a real database, the check and the write must be one statement:
    /// `UPDATE orders SET state = $1, fence = $2 WHERE id = 42 AND fence <= $2`.
    fn write(&mut self, state: &'static str, token: Token) {
        let fence = token.get();
        if fence >= self.fence {
            *self = Self { state, fence };
            println!("accepted {state:?} with token {fence}");
        } else {
            println!("rejected {state:?} with stale token {fence}");
        }
    }
}

#[tokio::main]
async fn main() -> leasehold::Result<()> {
    let client = match std::env::var("LEASEHOLD_URL") {
        Ok(url) => Client::connect(&url).await?,
        Err(_) => Client::memory(),
    };
    let mutex = client.mutex("lock:orders:42").fenced();
    let mut order = Order::default();

    // The first worker stalls after acquiring the lock. A fixed lease simulates that, because it
    // is not renewed.
    let stalled = mutex
        .clone()
        .fixed_lease(Duration::from_secs(1))
        .lock()
        .await?;

    // The second worker acquires the lock when that lease expires, and gets a higher token.
    let current = mutex.lock().await?;
    order.write("paid", current.token().expect("the mutex is fenced"));
    current.release().await?;

    // The first worker resumes and writes without checking its lock.
    order.write("canceled", stalled.token().expect("the mutex is fenced"));
    drop(stalled);

    println!("final state: {}", order.state);
    client.close().await;
    Ok(())
}
