//! Model tests: stores against their specification, programs under odd names, and the properties of
//! parsers.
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
mod shrink;
mod stores;
mod urls;
