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

pub mod authority;
pub mod backend;
mod client;
mod clock;
pub mod cluster;
pub mod crowd;
pub mod fleet;
pub mod group;
pub mod history;
mod isolation;
pub mod lasting;
pub mod nemesis;
mod observer;
pub mod peer;
mod port;
mod process;
pub mod proxy;
pub mod random;
pub mod run;
pub mod server;
mod server_args;
pub mod taker;
pub mod time;
pub mod topology;
pub mod worker;

pub use authority::Authority;
pub use backend::{Backend, Kind, fair, flavoured};
pub use client::{assert_lost_at_renewal, flush_retries, long_timeouts, waiters_parked};
pub use cluster::Cluster;
pub use crowd::Crowd;
pub use fleet::Fleet;
pub use group::Group;
pub use history::History;
pub use isolation::{isolated, isolated_async};
pub use lasting::Lasting;
pub use nemesis::Nemesis;
pub use peer::{Driver, Library, Peer, Thing};
pub use port::Port;
pub use proxy::Proxy;
pub use random::Random;
pub use run::Run;
pub use server::Server;
pub use server_args::{DURABLE, NO_SYNC_DELAY};
pub use taker::Taker;
pub use time::{
    HANG, LONG, PAST_TTL, TTL, WAIT, assert_timed_out, eventually, in_time, limit, soak, step,
    within,
};
pub use worker::Worker;
