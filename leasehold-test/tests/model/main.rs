//! Model tests: stores against their specification, task interleavings and the RedLock protocol.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "test helpers fail by panicking"
)]

mod interleavings;
mod quorum_model;
mod stores;
