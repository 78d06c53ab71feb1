//! Helpers with which Leasehold's own tests run raw operations and inspect stores and clients.
//! Requires the `__test-util` feature.

mod acquire;
mod call;
mod client;
mod counts;
mod custody;
mod dispatch;
mod election;
mod inspect;
mod memory;
mod permits;
pub mod quorum;
mod roster;
mod run_once;
mod rw_writer;
mod settings;
mod value;

pub use crate::engine::introspect::Stats;
pub use call::{Call, Count, Form, PermitCall, Reply, RwCall};
pub use client::{deadline, flavour, make_fair, make_side, set_slow_poll, stats};
pub use custody::update_custody;
pub use dispatch::{call, call_in_form, merged_scripts, scripts};
pub use election::{read_leader, write_leader};
pub use memory::{
    Saved, age, contents, delete, free, hold_back_subscriptions, keys, meanwhile, members, persist,
    plant, records, restore, save, write,
};
pub use roster::{open_era_commands, roster_script};
pub use run_once::{MarkCall, RunOnceCall, call_run_once, set_outcome};
pub use rw_writer::{WriterCall, call_writer};
pub use settings::{call_sized, call_with_token_ttl, raise_token};
pub use value::{ValueCall, call_value};
