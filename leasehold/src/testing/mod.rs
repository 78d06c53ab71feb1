//! Test utilities for running raw operations and inspecting stores and clients. Requires the
//! `test-util` feature.

mod call;
mod client;
mod counts;
mod dispatch;
mod fair;
mod memory;
mod permits;
mod plain;
pub mod quorum;
mod rw;
mod settings;
mod rw_writer;

pub use call::{Call, Count, PermitCall, Reply, RwCall};
pub use client::{Stats, deadline, flavour, make_fair, make_side, stats};
pub use dispatch::{call, scripts};
pub use memory::{
    age, contents, delete, free, hold_back_subscriptions, keys, meanwhile, members, persist, plant,
    records, write,
};
pub use settings::{call_sized, call_with_token_ttl, raise_token};
pub use rw_writer::{WriterCall, call_writer};
