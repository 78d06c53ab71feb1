//! The library's rules of the roster, under the path by which they import their timestamps.
#![allow(
    dead_code,
    unused_imports,
    reason = "the library uses more than the model"
)]

#[path = "../../../leasehold/src/model/roster/mod.rs"]
pub(crate) mod roster;
#[path = "../../../leasehold/src/model/time.rs"]
mod time;

pub(crate) use time::{Timestamp, millis};
