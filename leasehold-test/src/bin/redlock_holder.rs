//! Repeatedly acquires a RedLock and reports when it held the lock.
//!
//! `redlock_holder NAME TTL_MS SEED URL…`
//!
//! Prints `+ BEGIN DEADLINE` when it acquires the lock, and `- END TOKEN` when it stops relying on
//! it. Times are in nanoseconds since boot.
#![allow(clippy::expect_used, clippy::print_stdout, reason = "test helper")]

use std::time::Duration;

use leasehold::{Client, RedLock, testing};
use leasehold_test::Random;
use leasehold_test::history::event::{nanos, now};

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let args: Vec<_> = std::env::args().skip(1).collect();
    let [name, ttl, seed, urls @ ..] = args.as_slice() else {
        unreachable!("usage: redlock_holder NAME TTL_MS SEED URL…");
    };
    let ttl = Duration::from_millis(ttl.parse().expect("invalid TTL"));
    let mut random = Random::fixed(seed.parse().expect("invalid seed"));
    let mut clients = vec![];
    for url in urls {
        let client = Client::builder().lazy().connect(url).await;
        clients.push(client.expect("invalid URL"));
    }
    let lock = RedLock::new(&clients, name).ttl(ttl).longest_lease(ttl);
    let lock = lock.fenced();
    loop {
        let Ok(guard) = lock.lock().await else {
            continue;
        };
        let lease = guard.lease();
        println!("+ {} {}", now(), nanos(testing::deadline(&lease)));
        // Most holds are short. A few last long enough to be renewed.
        let longest = match random.between(0, 20) {
            0 => ttl * 2,
            _ => Duration::from_millis(5),
        };
        let work = tokio::time::sleep(random.up_to(longest));
        let _ = lease.while_held(work).await;
        let end = nanos(testing::deadline(&lease));
        let token = guard.token().expect("missing fencing token");
        println!("- {} {token}", now().min(end));
        let _ = guard.release().await;
    }
}
