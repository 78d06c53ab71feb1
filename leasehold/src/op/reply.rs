//! Script replies, and the results that several operations share.

use std::fmt::Debug;
use std::time::Duration;

use super::check::parse_token;
use crate::error::{Error, Result, excerpt};
use crate::model::Token;

/// The reply for a hold that does not exist, or does not have the expected count.
pub(super) const GONE: i64 = -3;
const HANDED_OFF: i64 = -4;

/// The reply of a release whose publish the ACL denied.
const UNPUBLISHED: i64 = 1;
/// The reply of a release, to which the number of notified subscribers is added.
const PUBLISHED: i64 = 2;

/// A script's reply, independent of the protocol version.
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

    pub(super) fn parse<T: Reply>(self) -> Result<T> {
        T::parse(self)
    }

    /// Returns the items of a list that must have `N`. The error omits them: one may be a secret.
    pub(super) fn array<const N: usize>(self) -> Result<[Self; N]> {
        let wrong_length = |_| Error::protocol("a script returned an array of the wrong length");
        self.list()?.try_into().map_err(wrong_length)
    }

    pub(crate) fn list(self) -> Result<Vec<Self>> {
        match self {
            Self::List(items) => Ok(items),
            other => Err(unexpected(&other)),
        }
    }
}

/// The result of an operation, or a part of one.
pub(crate) trait Reply: Sized + Send + Sync + 'static {
    /// Parses the form in which scripts normally return this type.
    fn parse(raw: Raw) -> Result<Self>;

    /// Returns `true` if the caller now holds a lock, in which case the write must be replicated.
    fn is_held(&self) -> bool {
        false
    }
}

impl Reply for () {
    fn parse(raw: Raw) -> Result<Self> {
        raw.int().map(drop)
    }
}

impl Reply for bool {
    fn parse(raw: Raw) -> Result<Self> {
        Ok(u64::parse(raw)? > 0)
    }
}

impl Reply for u64 {
    fn parse(raw: Raw) -> Result<Self> {
        raw.int()?.try_into().map_err(|_| unexpected(&raw))
    }
}

impl Reply for String {
    fn parse(raw: Raw) -> Result<Self> {
        raw.text()
    }
}

impl Reply for Vec<u8> {
    fn parse(raw: Raw) -> Result<Self> {
        match raw {
            Raw::Bytes(bytes) => Ok(bytes),
            other => Err(unexpected(&other)),
        }
    }
}

impl<T: Reply> Reply for Option<T> {
    fn parse(raw: Raw) -> Result<Self> {
        (raw != Raw::Nil).then(|| raw.parse()).transpose()
    }
}

impl<T: Reply> Reply for Vec<T> {
    fn parse(raw: Raw) -> Result<Self> {
        raw.list()?.into_iter().map(T::parse).collect()
    }
}

impl Reply for Token {
    fn parse(raw: Raw) -> Result<Self> {
        parse_token(&raw.text()?).ok_or_else(|| unexpected(&raw))
    }
}

pub(super) fn unexpected(raw: &(impl Debug + ?Sized)) -> Error {
    Error::protocol(format!("a script returned {}", excerpt(raw)))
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

impl Reply for Acquired {
    fn parse(raw: Raw) -> Result<Self> {
        match raw {
            Raw::Int(GONE) => Ok(Self::Gone),
            Raw::Int(ttl) => Ok(Self::Busy(remaining(ttl))),
            token => token.parse().map(Self::Held),
        }
    }

    fn is_held(&self) -> bool {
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
}

impl Reply for Released {
    fn parse(raw: Raw) -> Result<Self> {
        match raw.int()? {
            0 => Ok(Self::StillHeld),
            UNPUBLISHED => Ok(Self::Freed { subscribers: None }),
            reply @ PUBLISHED.. => Ok(Self::notified(
                u32::try_from(reply - PUBLISHED).unwrap_or(u32::MAX),
            )),
            HANDED_OFF => Ok(Self::HandedOff),
            GONE => Ok(Self::Gone),
            _ => Err(unexpected(&raw)),
        }
    }
}

/// Converts a reply of `PTTL`. Returns `None` for a missing key or one without a TTL.
pub(super) fn remaining(pttl: i64) -> Option<Duration> {
    u64::try_from(pttl).ok().map(Duration::from_millis)
}
