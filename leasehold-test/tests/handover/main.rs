//! `contrib/planned-failover.sh` on real servers.
//!
//! `./check handover` runs a few of these tests, and `./check handovers` all on each server version.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "test helpers fail by panicking"
)]

mod clocks;
mod conditions;
mod data;
mod faults;
mod hooks;
mod load;
mod migration;
mod pause;
mod reports;
mod rolling;
mod script;
mod secure;
mod shard;
