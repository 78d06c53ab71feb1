//! A mutex with a value that only its holder can write.

mod hold;
mod read;
mod single_flight;
mod write;

pub(crate) use hold::ValueHold;
pub(crate) use read::get;
pub(crate) use single_flight::{Flight, get_or_acquire};
pub(crate) use write::store_as;
