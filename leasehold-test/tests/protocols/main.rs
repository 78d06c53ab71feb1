//! Model checking of the RedLock and recovery protocols.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "test helpers fail by panicking"
)]

mod quorum_model;
mod recovery_model;
