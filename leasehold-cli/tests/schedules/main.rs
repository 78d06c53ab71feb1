//! Jobs that other schedulers start for two years, on this version and on 0.1.1.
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
mod upgrade;
mod zone_data;
