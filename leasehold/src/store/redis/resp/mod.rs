//! The Redis protocol: encodes commands, and decodes replies.

mod commands;
mod decoder;
mod value;

pub(crate) use commands::{Commands, Words, cmd, parse_digits, split};
pub(crate) use decoder::Decoder;
#[cfg(test)]
pub(crate) use decoder::parse;
pub(crate) use value::{ServerError, Value};
