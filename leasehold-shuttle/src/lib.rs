//! The sources of `leasehold`, compiled for a deterministic scheduler.
//!
//! Only the [`sync`] module differs. With the memory store, the whole engine runs under
//! [`interleave`], on the same request path as in production. The other stores only compile.
// The unit tests and doctests in the sources need real threads.
#![cfg(not(any(test, doctest)))]
#![allow(warnings, reason = "the sources are checked as leasehold")]

#[path = "../../leasehold/src/client/mod.rs"]
mod client;
#[path = "../../leasehold/src/engine/mod.rs"]
mod engine;
#[path = "../../leasehold/src/error/mod.rs"]
mod error;
#[path = "../../leasehold/src/lock/mod.rs"]
mod lock;
#[path = "../../leasehold/src/model/mod.rs"]
mod model;
#[path = "../../leasehold/src/op/mod.rs"]
mod op;
#[path = "../../leasehold/src/platform/mod.rs"]
mod platform;
#[path = "../../leasehold/src/store/mod.rs"]
mod store;
mod sync;
#[path = "../../leasehold/src/telemetry/mod.rs"]
mod telemetry;
#[path = "../../leasehold/src/testing/mod.rs"]
pub mod testing;
#[path = "../../leasehold/src/threads.rs"]
mod threads;

pub use shuttle;

pub use client::Client;
pub use error::{Error, OptionalExtension, Result};
pub use lock::{Lease, Member, MultiLock, Mutex, MutexGuard, RedLock};
pub use model::lease::LeaseState;
pub use store::memory::Memory;
pub use sync::interleave;
pub use sync::time::advance;

/// A subscription to the notifications of a mutex, like a waiter's.
pub struct Subscriber(engine::introspect::Subscription);

impl Subscriber {
    pub fn new(client: &Client, name: &str) -> Result<Self> {
        let engine = client.engine();
        Ok(Self(engine::introspect::subscribe(
            engine,
            &engine.name(name)?,
        )))
    }

    /// Waits until the store delivers every notification.
    pub async fn active(&mut self) {
        engine::introspect::wait(&mut self.0).await;
        self.0.mark_seen();
    }

    /// Waits for a notification.
    pub async fn notified(&mut self) {
        engine::introspect::wait(&mut self.0).await;
    }
}
