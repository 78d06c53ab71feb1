//! Model tests: stores against their specification, programs under odd names, the RedLock and
//! recovery protocols, and the properties of parsers.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "test helpers fail by panicking"
)]

mod connection_strings;
mod inputs;
mod parsers;
mod programs;
mod quorum_model;
mod recovery_model;
mod shrink;
mod stores;
mod urls;
