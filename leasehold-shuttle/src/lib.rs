//! The sources of leasehold on locks, tasks and timers of which a scheduler decides who runs when.
//!
//! Only the module [`sync`] is another one. On the memory store, the whole engine runs under
//! [`interleave`], which tries one order of steps after the other. The other stores only compile.
// The tests and examples in the sources are for threads of the system.
#![cfg(not(any(test, doctest)))]
#![allow(
    dead_code,
    unexpected_cfgs,
    unfulfilled_lint_expectations,
    unused_imports,
    clippy::all,
    reason = "the sources are checked as leasehold"
)]

#[path = "../../leasehold/src/client.rs"]
mod client;
#[path = "../../leasehold/src/engine/mod.rs"]
mod engine;
#[path = "../../leasehold/src/error.rs"]
mod error;
#[path = "../../leasehold/src/lock/mod.rs"]
mod lock;
#[path = "../../leasehold/src/model/mod.rs"]
mod model;
#[path = "../../leasehold/src/op/mod.rs"]
mod op;
#[path = "../../leasehold/src/planted.rs"]
pub mod planted;
#[path = "../../leasehold/src/platform/mod.rs"]
mod platform;
#[path = "../../leasehold/src/store/mod.rs"]
mod store;
mod sync;
#[path = "../../leasehold/src/testing/mod.rs"]
pub mod testing;

pub use shuttle;

pub use client::Client;
pub use error::{Error, Result};
pub use lock::{Lease, Mutex, MutexGuard};
pub use model::lease::LeaseState;
pub use store::memory::Memory;
pub use sync::interleave;
pub use sync::time::pass;

/// Who listens to the announcements of a mutex, as a waiter does.
pub struct Listener(engine::hub::Listening);

impl Listener {
    pub fn start(client: &Client, name: &str) -> Result<Self> {
        let shared = &client.core().shared;
        let name = client.core().name(name)?;
        let channel = name.mutex_channel();
        Ok(Self(engine::hub::Listening::start(shared, &name, channel)))
    }

    /// Returns when no announcement is missed from now on.
    pub async fn live(&mut self) {
        self.0.live().await;
        self.0.mark();
    }

    /// Returns when something was announced since.
    pub async fn woken(&mut self) {
        self.0.woken().await;
    }
}
