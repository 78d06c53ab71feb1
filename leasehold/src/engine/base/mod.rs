//! What the rest of the engine builds on: lock kinds, requests, retries, and the state that a
//! client's calls share with its background tasks.

pub(super) mod connection_gauge;
pub(super) mod delayed_releases;
pub(crate) mod dispatch;
pub(super) mod exit;
pub(super) mod kind;
pub(super) mod overdue;
pub(super) mod reaper;
pub(super) mod repeats;
pub(super) mod replaced;
pub(super) mod request;
pub(super) mod retry;
pub(super) mod shared;
pub(super) mod shutdown;
pub(super) mod spec;
pub(super) mod stop;
pub(super) mod turns;
pub(super) mod value_reads;
pub(super) mod value_state;
pub(super) mod value_waiters;
pub(super) mod warnings;
