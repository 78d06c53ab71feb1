//! Script replies, and the results that several operations share.

use std::time::Duration;

use crate::error::{Error, Result};
use crate::model::Token;

/// The reply for a hold that does not exist, or does not have the expected count.
pub(super) const GONE: i64 = -3;
const HANDED_OFF: i64 = -4;

/// The reply of a release whose publish the ACL denied.
const UNPUBLISHED: i64 = 1;
/// The reply of a release, to which the number of notified subscribers is added.
const PUBLISHED: i64 = 2;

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
    /// A fair lock has queued the caller directly behind its client's waiter with this serial.
    Behind(u64),
    /// The semaphore does not exist, and the request has no size to create it with.
    Missing,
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
    /// The hold has ended. Contains the number of clients that were notified, or `None` if the ACL
    /// denied the publish.
    Freed { subscribers: Option<u32> },
    /// The same script has granted the lock to another hold of this client, and published nothing.
    HandedOff,
    /// The hold count is still greater than zero.
    StillHeld,
    /// There was no such hold.
    Gone,
}

impl Released {
    pub(super) fn notified(subscribers: u32) -> Self {
        Self::Freed {
            subscribers: Some(subscribers),
        }
    }

    pub(crate) fn subscribers(self) -> u32 {
        match self {
            Self::Freed { subscribers } => subscribers.unwrap_or(0),
            Self::HandedOff | Self::StillHeld | Self::Gone => 0,
        }
    }

    /// Returns the reply with which a script reports this result.
    pub(crate) fn to_raw(self) -> Raw {
        Raw::Int(match self {
            Self::Freed { subscribers } => {
                subscribers.map_or(UNPUBLISHED, |count| PUBLISHED + i64::from(count))
            }
            Self::HandedOff => HANDED_OFF,
            Self::StillHeld => 0,
            Self::Gone => GONE,
        })
    }

    /// Parses the reply of a script that releases a hold in full. `script` names it in an error.
    pub(super) fn parse(raw: &Raw, script: &str) -> Result<Self> {
        match raw.int()? {
            UNPUBLISHED => Ok(Self::Freed { subscribers: None }),
            reply @ PUBLISHED.. => Ok(Self::notified(
                u32::try_from(reply - PUBLISHED).unwrap_or(u32::MAX),
            )),
            HANDED_OFF => Ok(Self::HandedOff),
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
