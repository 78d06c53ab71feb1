//! Script replies, and the results that several operations share.

use std::time::Duration;

use crate::error::{Error, Result};
use crate::model::Token;

/// The reply for a hold that does not exist, or does not have the expected count.
pub(super) const GONE: i64 = -3;

/// A script's reply, independent of the Redis client library.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Raw {
    Nil,
    Int(i64),
    Bytes(Vec<u8>),
    List(Vec<Self>),
}

impl Raw {
    pub(crate) fn int(&self) -> Result<i64> {
        match self {
            Self::Int(value) => Ok(*value),
            other => Err(unexpected(other)),
        }
    }

    pub(crate) fn text(&self) -> Result<String> {
        match self {
            Self::Bytes(bytes) => Ok(String::from_utf8_lossy(bytes).into_owned()),
            other => Err(unexpected(other)),
        }
    }

    pub(crate) fn list(self) -> Result<Vec<Self>> {
        match self {
            Self::List(items) => Ok(items),
            other => Err(unexpected(&other)),
        }
    }
}

pub(super) fn unexpected(raw: &Raw) -> Error {
    Error::protocol(format!("a script returned {raw:?}"))
}

/// The result of an acquire.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Acquired {
    /// The caller holds the lock. Contains the token if the lock is fenced.
    Held(Option<Token>),
    /// Another holder has the lock. Contains the remaining TTL, if there is one.
    Busy(Option<Duration>),
    /// Of several locks, the first is free but the one at this index is busy.
    OtherBusy(usize),
    /// The hold that the caller tried to re-enter is lost.
    Gone,
}

impl Acquired {
    pub(crate) fn is_held(&self) -> bool {
        matches!(self, Self::Held(_))
    }
}

/// The result of a release.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Released {
    /// The hold has ended. `published` is `false` if the ACL denied notifying the waiters.
    Freed { published: bool },
    /// The hold count is still greater than zero.
    StillHeld,
    /// There was no such hold.
    Gone,
}

impl Released {
    /// Parses the reply of a script that releases a hold in full. `script` names it in an error.
    pub(super) fn parse(raw: &Raw, script: &str) -> Result<Self> {
        match raw.int()? {
            2 => Ok(Self::Freed { published: false }),
            1 => Ok(Self::Freed { published: true }),
            GONE => Ok(Self::Gone),
            other => Err(Error::protocol(format!(
                "the {script} script returned {other}"
            ))),
        }
    }
}

/// Parses the reply to a batch: whether each entry is held.
pub(super) fn held(raw: Raw) -> Result<Vec<bool>> {
    raw.list()?
        .iter()
        .map(|item| Ok(item.int()? == 1))
        .collect()
}

/// Parses a reply that is a string or nil.
pub(super) fn optional_string(raw: &Raw) -> Result<Option<String>> {
    match raw {
        Raw::Nil => Ok(None),
        other => other.text().map(Some),
    }
}

/// Converts a reply of `PTTL`. Returns `None` for a missing key or one without a TTL.
pub(super) fn remaining(pttl: i64) -> Option<Duration> {
    u64::try_from(pttl).ok().map(Duration::from_millis)
}
