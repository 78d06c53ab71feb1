//! Jobs that other schedulers start for two years.
//!
//! `./check schedules` builds the programs that this suite needs, and runs it.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    reason = "test helpers fail by panicking"
)]

#[path = "../support/mod.rs"]
mod support;

mod changes;
mod expressions;
mod hosts;
mod periods;
mod schedulers;
mod zone_data;
