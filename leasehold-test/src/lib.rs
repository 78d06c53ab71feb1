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
mod cancel;
mod chaos;
mod client;
mod process;
pub mod proxy;
pub mod random;
pub mod scripts;
mod servers;
mod tasks;
pub mod time;
pub mod tolerant;

pub use app::{App, Blocked};
pub use cancel::Canceler;
pub use chaos::history::{self, History};
pub use chaos::long_holds::{self, LongHolds};
pub use chaos::nemesis::{self, Nemesis};
pub use chaos::run::{self, Run};
pub use chaos::worker::{self, Worker};
pub use chaos::workload::{self, Workload};
pub use client::{
    assert_lost_at_renewal, assert_outlasts_ttl, flush_retries, long_timeouts, waiters_parked,
};
pub use process::clock::with_skewed_clock;
pub use process::holder::{self, HolderProcess};
pub use process::isolation::{
    isolated, isolated_async, isolated_with_mounts, isolated_with_network,
};
pub use process::peer::{self, Driver, Library, Object, Peer};
pub use process::tmpfs::Tmpfs;
pub use proxy::Proxy;
pub use random::{Random, iterations};
pub use servers::backend::{self, Backend, Kind, Variant};
pub use servers::cluster::{self, Cluster};
pub use servers::daemon::Daemon;
pub use servers::deployment::{self, Deployment};
pub use servers::group::{self, Group};
pub use servers::partition::Partition;
pub use servers::port::Port;
pub use servers::server::{self, Server};
pub use servers::server_args::{DURABLE, NO_SYNC_DELAY};
pub use servers::test_ca::{self, TestCa};
pub use servers::topology;
pub use tasks::{TaskSet, spawn};
pub use time::{
    self as timing, HANG, LONG, PAST_TTL, TTL, WAIT, assert_timed_out, eventually, limit, soak,
    step, within, within_blocking,
};
