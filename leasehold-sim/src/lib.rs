//! The sources of `leasehold`, compiled for a deterministic simulation.
//!
//! Only `platform`, `sync` and `threads` differ: they use the clock, sockets and threads of
//! [`sim`]. The test suite connects those sockets to real servers.
// The unit tests and doctests in the sources need real threads.
#![cfg(not(any(test, doctest)))]
#![allow(unexpected_cfgs, reason = "leasehold's optional features are off")]

#[allow(warnings, reason = "checked as part of leasehold")]
#[path = "../../leasehold/src/client/mod.rs"]
mod client;
#[allow(warnings, reason = "checked as part of leasehold")]
#[path = "../../leasehold/src/engine/mod.rs"]
mod engine;
#[allow(warnings, reason = "checked as part of leasehold")]
#[path = "../../leasehold/src/error/mod.rs"]
mod error;
#[allow(warnings, reason = "checked as part of leasehold")]
#[path = "../../leasehold/src/lock/mod.rs"]
mod lock;
#[allow(warnings, reason = "checked as part of leasehold")]
#[path = "../../leasehold/src/model/mod.rs"]
mod model;
#[allow(warnings, reason = "checked as part of leasehold")]
#[path = "../../leasehold/src/op/mod.rs"]
mod op;
#[allow(warnings, reason = "checked as part of leasehold")]
#[path = "../../leasehold/src/store/mod.rs"]
mod store;
#[allow(warnings, reason = "checked as part of leasehold")]
#[path = "../../leasehold/src/telemetry/mod.rs"]
mod telemetry;
#[allow(warnings, reason = "checked as part of leasehold")]
#[path = "../../leasehold/src/testing/mod.rs"]
pub mod testing;

mod platform;
pub mod sim;
mod sync;
mod threads;

pub use client::{Client, ClientBuilder};
pub use error::{
    Answer, ConfigError, Error, Loss, LostError, OptionalExtension, Pause, QuorumError, Refusal,
    Result, TimeoutError, UnavailableKind,
};
pub use lock::{
    FairMutex, Job, JobOutcome, Leadership, Lease, Member, MultiLock, Mutex, MutexGuard, OldValue,
    ReadGuard, RedLock, RwLock, WriteGuard, guard,
};
pub use model::finding::Topic;
pub use model::hold::HoldId;
pub use model::job_status::RunOutcome;
pub use model::lease::LeaseState;
pub use model::owner::Owner;
pub use model::period::Period;
pub use model::token::Token;
pub use model::wait::{Backoff, Wait};
pub use model::wire::Wire;
pub use store::memory::Memory;
pub use store::url::StoreUrl;
