//! The Redis protocol: encodes commands, and decodes replies.

mod aggregates;
mod commands;
mod decoder;
mod value;

pub(crate) use commands::{Commands, Extent, cmd, skip_args, split};
pub(crate) use decoder::Decoder;
#[cfg(test)]
pub(crate) use decoder::parse;
pub(crate) use value::{ServerError, Value};
