//! The library's `sync` module, with simulated timers.
//!
//! The simulated runtimes have no timers of their own, so any other sleep panics.

#[allow(warnings, reason = "checked as part of leasehold")]
#[path = "../../leasehold/src/sync.rs"]
mod real;

pub(crate) use real::*;

pub(crate) mod time {
    /// Only the clock of a `Memory` uses this, and no simulation has one.
    pub(crate) use tokio::time::Instant;

    pub(crate) use crate::sim::time::sleep;
}
