//! Clients and real servers on virtual time: a random search for faults, and scripted scenarios.
//!
//! The crate's README explains how to run and replay them.
#![allow(
    clippy::unwrap_used,
    clippy::panic,
    reason = "a test fails by panicking"
)]

mod scenarios;
mod search;
mod world;
