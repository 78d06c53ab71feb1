//! Parsing of the numbers that counters, semaphores and latches store.

use super::Keyspace;
use super::check::{self, Expected};
use crate::error::{Error, Result};

/// The longest valid float, in bytes.
const MAX_FLOAT_LEN: usize = 1024;

/// Parses an integer in a reply. The operation has already validated it.
pub(super) fn parse_integer(text: &str) -> Result<i64> {
    check::integer(text).ok_or_else(|| Error::protocol("a script returned an invalid integer"))
}

/// Parses a finite decimal number, as `float.lua` accepts it.
pub(super) fn parse_float(text: &str) -> Result<f64> {
    let is_allowed = |c: char| c.is_ascii_digit() || ".eE+-".contains(c);
    let starts_with_digit = text
        .trim_start_matches('-')
        .starts_with(|c: char| c.is_ascii_digit());
    let number = text
        .parse::<f64>()
        .ok()
        .filter(|_| text.len() <= MAX_FLOAT_LEN);
    let number = number
        .filter(|number| number.is_finite() && starts_with_digit && text.chars().all(is_allowed));
    number.ok_or_else(|| Error::protocol("a script returned an invalid number"))
}

/// Returns the integer at `key`, if there is one.
pub(super) fn stored_integer(state: &Keyspace, key: &str) -> Result<Option<i64>> {
    state.parsed(key, check::integer, Expected::Integer)
}

/// Returns the validated number at `key`, as it is written there.
pub(super) fn stored_number(state: &Keyspace, key: &str, is_float: bool) -> Result<Option<String>> {
    if is_float {
        let parse = |text: &str| parse_float(text).is_ok().then(|| text.to_owned());
        return state.parsed(key, parse, Expected::Float);
    }
    Ok(stored_integer(state, key)?.map(|number| number.to_string()))
}

/// Converts milliseconds to the type of a sorted-set score.
pub(super) fn to_score(ms: u64) -> i64 {
    i64::try_from(ms).unwrap_or(i64::MAX)
}
