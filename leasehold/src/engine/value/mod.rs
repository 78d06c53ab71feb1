//! A mutex with a value that only its holder can write.

pub(super) mod group;
mod hold;
mod read;
pub(super) mod shared_reads;
mod single_flight;
mod waiter;
mod write;

pub(crate) use hold::ValueHold;
pub(crate) use read::get;
pub(crate) use single_flight::{Caller, Flight, Written};
pub(crate) use write::store_as;
