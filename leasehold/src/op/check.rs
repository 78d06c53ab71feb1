//! Validation of stored values, and the errors for damaged keys.

use crate::error::Error;
use crate::model::{Name, SideKey, Token};

/// The largest read-write lock that an operation reads in full, as in `rw_fields.lua`.
pub(super) const MAX_FIELDS: usize = 100_000;

/// What a damaged key should have stored.
#[derive(Clone, Copy, Debug)]
pub(super) enum Expected {
    Lock,
    Mutex,
    RwLock,
    HoldCount,
    Token,
    Integer,
    Float,
    PermitCount,
    RequestResult,
}

impl Expected {
    /// Returns the error for `key`. It omits the value, which may be another program's secret.
    pub(super) fn at(self, key: &str) -> Error {
        let expected = match self {
            Self::Lock => "a known kind of lock",
            Self::Mutex => "a mutex",
            Self::RwLock => "a read-write lock",
            Self::HoldCount => "a hold count from 1 to 2147483647",
            Self::Token => "a usable counter for fencing tokens",
            Self::Integer => "a 64-bit integer",
            Self::Float => "a finite decimal number",
            Self::PermitCount => "a permit count",
            Self::RequestResult => "a deduplication record",
        };
        Error::protocol(format!(
            "the key {key:?} does not contain {expected}: repair the key or use another name{}",
            collision(key)
        ))
    }
}

/// Returns the error for a string that is neither a number nor a hold ID.
pub(super) fn unknown_string(key: &str) -> Error {
    Error::protocol(format!(
        "the key {key:?} does not contain a known kind of lock{}; if it is another library's \
         `SET NX` lock, use a mutex with `Wire::Plain`",
        collision(key)
    ))
}

/// Returns the error for a key of the wrong Redis type.
pub(crate) fn wrong_type(key: &str) -> Error {
    Error::protocol(format!(
        "the key {key:?} has the wrong type{}; if it is a `SET NX` lock, use a mutex with \
         `Wire::Plain`. For jobs, elections and other kinds, see \"Migrating from rslock or SET \
         NX\" in the manual. Otherwise it stores another kind of lock or application data, or the \
         clients of a mutex disagree about its format",
        collision(key)
    ))
}

/// Returns the end of an error message for a key that two names may be using.
fn collision(key: &str) -> String {
    SideKey::parse(key).map_or_else(String::new, |side_key| {
        format!("; that key is also {side_key}, so the two names collide if both are in use")
    })
}

pub(super) fn overflow(key: &str) -> Error {
    Error::protocol(format!(
        "the number in the key {key:?} would be too large, so it was not changed"
    ))
}

/// Returns the error for a semaphore whose set of permits is in use by its alias.
pub(super) fn used_by_alias(name: &str) -> Error {
    let alias = Name::new(name).ok().and_then(|name| name.alias());
    let alias = alias.as_ref().map_or("", Name::as_str);
    Error::protocol(format!(
        "the semaphores {name:?} and {alias:?} collide, because they have one set of acquired \
         permits; delete or rename one of them"
    ))
}

pub(super) fn too_many_fields(key: &str) -> Error {
    Error::protocol(format!(
        "the key {key:?} has more than {MAX_FIELDS} fields, too many to read in one request"
    ))
}

/// Converts a script's error `DAMAGED index expected` into an error that names one of its `keys`.
pub(crate) fn parse_error(reply: &str, keys: &[&str]) -> Option<Error> {
    let mut words = reply.strip_prefix("DAMAGED ")?.split(' ');
    let index: usize = words.next()?.parse().ok()?;
    let key = keys.get(index.checked_sub(1)?)?;
    let expected = match words.next()? {
        "type" => return Some(wrong_type(key)),
        "range" => return Some(overflow(key)),
        "size" => return Some(too_many_fields(key)),
        "alias" => return Some(used_by_alias(key)),
        "mutex" => Expected::Mutex,
        "rwlock" => Expected::RwLock,
        "count" => Expected::HoldCount,
        "token" => Expected::Token,
        "integer" => Expected::Integer,
        "float" => Expected::Float,
        "permits" => Expected::PermitCount,
        "result" => Expected::RequestResult,
        _ => return None,
    };
    Some(expected.at(key))
}

/// Parses a 64-bit integer as Redis writes it.
pub(super) fn integer(text: &str) -> Option<i64> {
    let digits = text.strip_prefix('-').unwrap_or(text);
    let canonical = text == "0" || !digits.starts_with(['0', '+']);
    text.parse().ok().filter(|_| canonical)
}

pub(super) fn parse_token(text: &str) -> Option<Token> {
    u64::try_from(integer(text)?).ok().map(Token::new)
}

/// Parses a hold count, which Redisson reads as a Java `int`.
pub(super) fn hold_count(text: &str) -> Option<u64> {
    let count = integer(text).filter(|count| (1..=i64::from(i32::MAX)).contains(count));
    count.map(i64::unsigned_abs)
}
