//! Checks of the repository: source conventions and compatibility with the releases.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "test helpers fail by panicking"
)]

mod compat;
mod tidy;
