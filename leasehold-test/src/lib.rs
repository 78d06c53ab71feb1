//! The test kit: real Redis servers, a fault-injecting proxy, a backend for each store, and lock
//! holders in separate processes.
//!
//! Setup failures panic, which fails the test.
#![allow(
    clippy::panic,
    clippy::expect_used,
    clippy::exhaustive_enums,
    clippy::exhaustive_structs,
    reason = "an unpublished test kit that fails by panicking"
)]

mod app;
pub mod backend;
mod client;
mod clock;
pub mod cluster;
mod daemon;
pub mod deployment;
pub mod group;
pub mod history;
pub mod holder;
mod isolation;
pub mod long_holds;
pub mod nemesis;
mod observer;
mod partition;
pub mod peer;
mod port;
mod process;
pub mod proxy;
pub mod random;
pub mod run;
pub mod scripts;
pub mod server;
mod server_args;
mod tasks;
pub mod test_ca;
pub mod time;
pub mod timing;
mod tmpfs;
pub mod tolerant;
pub mod topology;
pub mod worker;
pub mod workload;

pub use app::{App, Blocked};
pub use backend::{Backend, Kind, Variant};
pub use client::{
    assert_lost_at_renewal, assert_outlasts_ttl, flush_retries, long_timeouts, waiters_parked,
};
pub use clock::with_skewed_clock;
pub use cluster::Cluster;
pub use daemon::Daemon;
pub use deployment::Deployment;
pub use group::Group;
pub use history::History;
pub use holder::HolderProcess;
pub use isolation::{isolated, isolated_async, isolated_with_mounts, isolated_with_network};
pub use long_holds::LongHolds;
pub use nemesis::Nemesis;
pub use partition::Partition;
pub use peer::{Driver, Library, Object, Peer};
pub use port::Port;
pub use proxy::Proxy;
pub use random::{Random, iterations};
pub use run::Run;
pub use server::Server;
pub use server_args::{DURABLE, NO_SYNC_DELAY};
pub use tasks::{TaskSet, spawn};
pub use test_ca::TestCa;
pub use time::{
    HANG, LONG, PAST_TTL, TTL, WAIT, assert_timed_out, eventually, limit, soak, step, within,
    within_blocking,
};
pub use tmpfs::Tmpfs;
pub use worker::Worker;
pub use workload::Workload;
