//! Model checking of RedLock, crash recovery, the roster and the failover grace.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "test helpers fail by panicking"
)]

mod grace_model;
mod model;
mod quorum_model;
mod recovery_model;
mod replica_model;
mod roster_model;

use std::io::Write;

/// Prints to stderr directly, because the test harness captures `eprintln!`.
fn report(text: &str) {
    writeln!(std::io::stderr(), "{text}").expect("failed to write to stderr");
}
