//! Targeted fault injection: lost requests and replies, crashes, failovers and planted faults.
//!
//! Part of `./check full`.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "test helpers fail by panicking"
)]

mod cluster;
mod counts;
mod crash;
mod distance;
mod failover;
mod growth;
mod migration;
mod planted;
mod points;
mod proxy;
mod rediscovery;
mod refused_batches;
mod replicas;
mod replication;
mod resharding;
mod sentinel;
mod several;
mod support;
mod unpolled;
