//! The conformance suite: behavior that every store must provide.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "test helpers fail by panicking"
)]

#[macro_use]
mod suite;
mod admin;
mod counter;
mod election;
mod fair;
mod invalidation;
mod latch;
mod multi;
mod mutex;
mod names;
mod permits;
mod run_once;
mod rw;
mod scoped;
mod semaphore;
mod tokens;
mod value;
