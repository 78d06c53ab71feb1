//! Parses values from the text that their `Display` implementations write.

use std::fmt::Display;
use std::str::FromStr;

use super::lease::LeaseState;
use super::{LockKind, Severity, Token, Topic, Wire};
use crate::error::{Error, Result};

impl FromStr for Token {
    type Err = Error;

    /// Parses a decimal number. Returns [`Error::Config`] for any other string.
    fn from_str(text: &str) -> Result<Self> {
        text.parse().map(Self::new).map_err(|_| {
            Error::config(format!(
                "{text:?} is not a fencing token: expected an integer between 0 and 2^64 - 1"
            ))
        })
    }
}

impl FromStr for Topic {
    type Err = Error;

    /// Parses a name that [`as_str`](Self::as_str) returns, or returns [`Error::Config`].
    fn from_str(text: &str) -> Result<Self> {
        find_by_name(text, "topic", Self::ALL)
    }
}

/// Implements `FromStr` for enums, given a description and the variants of each.
macro_rules! from_name {
    ($($type:ident, $what:literal: $($variant:ident)|+;)+) => {$(
        impl FromStr for $type {
            type Err = Error;

            /// Parses a name that [`as_str`](Self::as_str) returns, or returns [`Error::Config`].
            fn from_str(text: &str) -> Result<Self> {
                // The pattern fails to compile if a variant is not listed.
                let value @ ($(Self::$variant)|+) =
                    find_by_name(text, $what, &[$(Self::$variant),+])?;
                Ok(value)
            }
        }
    )+};
}

from_name! {
    LeaseState, "lease state": Held | Uncertain | Lost | Released;
    LockKind, "lock kind": Mutex | Fair | ReadWrite | Plain | Permits | Number;
    Severity, "severity": Note | Warning | Error;
    Wire, "key format": Redisson | Plain;
}

fn find_by_name<T: Copy + Display>(text: &str, what: &str, all: &[T]) -> Result<T> {
    let names: Vec<_> = all.iter().map(T::to_string).collect();
    let index = names.iter().position(|name| name == text);
    index.map(|index| all[index]).ok_or_else(|| {
        let names = names.join(", ");
        Error::config(format!("{text:?} is not a {what}: expected one of {names}"))
    })
}
