//! Forks two children in turn, each of which tries a fenced lock and exits without releasing it.
//!
//! Usage: `forked_holders URL before|after`. The second argument says whether the client is created
//! before or after the fork. Each child prints its hold ID and token, or `busy`. It then writes
//! a value, and prints what the store has.
#![allow(clippy::expect_used, clippy::print_stdout, reason = "test helper")]

use fork::Fork;
use leasehold::{Client, OptionalExtension};
use tokio::runtime::{Builder, Runtime};

fn main() {
    let url = std::env::args().nth(1).expect("no URL");
    let is_before = std::env::args().nth(2).expect("no mode") == "before";
    let inherited = is_before.then(|| connect(&url));
    for values in [&["a", "b"][..], &["c"]] {
        match fork::fork().expect("cannot fork") {
            Fork::Parent(child) => drop(fork::waitpid(child)),
            Fork::Child => {
                let (runtime, client) = inherited.unwrap_or_else(|| connect(&url));
                let mutex = client.mutex("lock:x").fenced();
                let guard = runtime
                    .block_on(mutex.try_lock())
                    .optional()
                    .expect("cannot lock");
                match &guard {
                    Some(guard) => println!("{} {:?}", guard.hold_id(), guard.token()),
                    None => println!("busy"),
                }
                let stored = runtime
                    .block_on(store(&client, values))
                    .expect("cannot store");
                println!("{}", String::from_utf8_lossy(&stored));
                std::process::exit(0);
            }
        }
    }
}

async fn store(client: &Client, values: &[&str]) -> leasehold::Result<Vec<u8>> {
    let mutex = client.value_mutex("lock:value");
    let mut guard = mutex.lock().await?;
    for value in values {
        guard.store(value.as_bytes().to_vec()).await?;
    }
    guard.release().await?;
    Ok(mutex.get().await?.unwrap_or_default())
}

/// Starts no thread, so that a child is a complete copy of the process, as a restored snapshot is.
fn connect(url: &str) -> (Runtime, Client) {
    let runtime = Builder::new_current_thread().enable_all().build();
    let runtime = runtime.expect("cannot start a runtime");
    let client = runtime.block_on(Client::builder().renewal_thread(false).connect(url));
    (runtime, client.expect("cannot connect"))
}
