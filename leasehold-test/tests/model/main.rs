//! Model tests: stores against their specification, the RedLock protocol, and the properties of
//! parsers.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "test helpers fail by panicking"
)]

mod connection_strings;
mod parsers;
mod quorum_model;
mod rw_writers;
mod stores;
mod urls;
mod values;
