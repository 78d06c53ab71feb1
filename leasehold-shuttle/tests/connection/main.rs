//! The queue and the driver of a Redis connection, under a deterministic scheduler. A missed wakeup
//! deadlocks the scenario, which fails the test.
//!
//! Both are private to the store and need no socket, so this suite includes their sources.
#![allow(clippy::unwrap_used, reason = "test helpers fail by panicking")]

#[allow(dead_code, reason = "the store uses the rest")]
#[path = "../../../leasehold/src/store/redis/io/driver.rs"]
mod driver;
#[allow(dead_code, reason = "the store uses the rest")]
#[path = "../../../leasehold/src/store/redis/io/lanes.rs"]
mod lanes;
#[allow(dead_code, reason = "the store uses the rest")]
#[path = "../../../leasehold/src/store/redis/io/queue.rs"]
mod queue;
#[allow(warnings, reason = "the engine uses the rest")]
#[path = "../../src/sync.rs"]
mod sync;

mod echo;
mod requests;
mod takeover;

use leasehold_test::{Random, iterations};

/// Runs `scenario` under many random schedules.
fn explore(what: &str, scenario: impl AsyncFn() + Send + Sync + 'static) {
    let seed = Random::seeded(what).number();
    sync::interleave(seed, iterations(100, 1_000), move || {
        shuttle::future::block_on(scenario());
    });
}
