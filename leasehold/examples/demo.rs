//! Two clients contend for one lock, which is re-entered, renewed, released and finally lost.
//!
//! ```sh
//! cargo run -p leasehold --example demo
//! ```
//!
//! Set `LEASEHOLD_URL=redis://127.0.0.1/` to use a server instead of the in-memory store.
#![allow(clippy::print_stdout, reason = "an example")]

use std::error::Error;
use std::time::Duration;

use leasehold::{Client, OptionalExtension, WorkOutcome};
use tokio::time::{Instant, sleep};

const NAME: &str = "lock:leasehold-demo";
const TTL: Duration = Duration::from_secs(2);
const WORK: Duration = Duration::from_secs(3);

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    // In a real deployment, each client is in its own process.
    let url = std::env::var("LEASEHOLD_URL").unwrap_or_else(|_| "memory:".into());
    let a = Client::builder().ttl(TTL).connect(&url).await?;
    let b = Client::builder().ttl(TTL).connect(&url).await?;

    let owner = a.owner();
    let mutex = a.mutex(NAME).owner(&owner);
    let guard = mutex.lock().await?;
    println!("A acquires {NAME} with a TTL of {TTL:?}");

    let contender = b.mutex(NAME);
    if contender.try_lock().await.optional()?.is_none() {
        println!("B finds it busy, and waits");
    }
    let waiter = tokio::spawn(async move { contender.lock().await });

    // Without an owner, this call would wait like B's.
    let nested = mutex.lock().await?;
    let count = mutex.hold_count(&owner).await?;
    println!("A re-enters it as the same owner: the hold count is {count}");
    nested.release().await?;

    println!("A works for {WORK:?}, which is longer than the TTL");
    guard.while_held(sleep(WORK)).await?;
    println!("A still holds the lock, because its client has renewed the lease");

    println!("A releases it");
    let released = Instant::now();
    guard.release().await?;
    let guard = waiter.await??;
    println!(
        "B is woken, and acquires it {:.1?} later",
        released.elapsed()
    );

    println!("B starts a minute of work");
    let work = guard.run(async |_lease| sleep(Duration::from_secs(60)).await);
    let operator = async {
        sleep(Duration::from_secs(1)).await;
        println!("An operator force-unlocks it");
        a.force_unlock(NAME).await
    };
    let (outcome, unlocked) = tokio::join!(work, operator);
    unlocked?;
    let WorkOutcome::Canceled(loss) = outcome else {
        return Err("B's work has outlasted its lock".into());
    };
    println!("B learns that it has lost the lock ({loss:?}), and its work is canceled");

    tokio::join!(a.close(), b.close());
    Ok(())
}
