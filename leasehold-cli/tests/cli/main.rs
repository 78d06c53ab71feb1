//! End-to-end tests of the `leasehold` binary.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "test helpers fail by panicking"
)]

#[macro_use]
#[path = "../support/mod.rs"]
mod support;

mod compat;
mod configuration;
mod connections;
mod doctor;
mod errors;
mod forms;
mod help;
mod kinds;
mod numbers;
mod run;
mod script;
mod server;
mod several_servers;
mod terminal;
mod topologies;
mod usage;
