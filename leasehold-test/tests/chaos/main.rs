//! Random workloads under repeated faults, checked for safety violations.
//!
//! Part of `./check full`, which provides libfaketime and a Valkey server that runs under it.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "test helpers fail by panicking"
)]

mod clock_jumps;
mod clocks;
mod failover;
mod faults;
mod grace;
mod jobs;
mod recovery;
mod redlock;
mod valkey;
