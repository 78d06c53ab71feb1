//! Uses a mutex from ordinary threads, without an async runtime.
//!
//! ```sh
//! cargo run -p leasehold --example blocking
//! ```
//!
//! Set `LEASEHOLD_URL=redis://127.0.0.1/` to use a server instead of the in-memory store.
#![allow(clippy::print_stdout, reason = "an example")]

use std::thread;

use leasehold::blocking::{Client, Mutex};

fn main() -> leasehold::Result<()> {
    let client = match std::env::var("LEASEHOLD_URL") {
        Ok(url) => Client::connect(&url)?,
        Err(_) => Client::memory(),
    };
    let mutex = &client.mutex("lock:reports");

    let results = thread::scope(|scope| {
        let threads = [1, 2, 3].map(|id| scope.spawn(move || write_report(mutex, id)));
        threads.map(|thread| thread.join().expect("a report thread panicked"))
    });

    client.close();
    results.into_iter().collect()
}

fn write_report(mutex: &Mutex, id: u32) -> leasehold::Result<()> {
    // The client's background thread renews the lock while this thread works.
    let guard = mutex.lock()?;
    println!("started report {id}");
    for page in 1..=2 {
        // A thread cannot be canceled, so it checks the lock between steps.
        if !guard.is_held() {
            break;
        }
        println!("  page {page}");
    }
    println!("finished report {id}");
    // Returns `Error::Lost` if the lock was lost in the meantime.
    guard.release()
}
