//! What the rest of the engine builds on: lock kinds, requests, retries, and the state that a
//! client's calls share with its background tasks.

pub(super) mod connection_gauge;
pub(crate) mod dispatch;
pub(super) mod kind;
pub(super) mod repeats;
pub(super) mod replaced;
pub(super) mod request;
pub(super) mod retry;
pub(super) mod shared;
pub(super) mod spec;
pub(super) mod warnings;
