//! Crash recovery: lists this client's holds, and releases those of processes that have died.

mod listing;
mod passes;
mod release;

pub(super) use listing::{on_reentry, raise_ttl};
pub(crate) use passes::Recovery;
pub(super) use release::release_unlisted;
