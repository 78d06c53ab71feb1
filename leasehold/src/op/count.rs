//! Counts: whole numbers under a key, as semaphores and latches have them.
//!
//! Nothing in a count tells whose part of it is whose. So each request that changes one leaves what
//! came of it under a key of its own, for a minute: who asks again finds that and changes nothing.

use std::time::Duration;

use super::check::{self, Expected};
use super::counter::stored_number;
use super::join::joined;
use super::keyspace::Value;
use super::{Args, Keyspace, Operation, Raw, Script};
use crate::error::{Error, Result};
use crate::model::{HoldId, Name, Now, Ttl};

pub(crate) const READ: Script = Script {
    name: "count_read",
    text: joined!(
        check::DAMAGED,
        check::INTEGER,
        check::FLOAT,
        include_str!("lua/count_read.lua")
    ),
};
pub(crate) const PUT: Script = Script {
    name: "count_put",
    text: joined!(
        check::DAMAGED,
        check::BLAME,
        check::INTEGER,
        include_str!("lua/count_put.lua")
    ),
};

/// For how long a request is remembered.
pub(crate) const REMEMBERED: Duration = Duration::from_secs(60);
/// How soon a waiter looks again, whatever is announced: no lease tells when there is more.
pub(super) const LOOK: Duration = Duration::from_secs(5);

/// What came of one request.
#[derive(Clone, Debug)]
pub(crate) struct IdempotencyKey(String);

impl IdempotencyKey {
    pub(crate) fn new(name: &Name, request: &HoldId) -> Self {
        Self(name.once_key(request))
    }

    pub(super) fn key(&self) -> &str {
        &self.0
    }

    /// Returns the stored result if the request has already run. `parse` validates it.
    pub(super) fn before<T>(
        &self,
        state: &Keyspace,
        parse: fn(&str) -> Option<T>,
    ) -> Result<Option<T>> {
        state.parsed(&self.0, parse, Expected::RequestResult)
    }

    pub(super) fn keep(&self, state: &mut Keyspace, reply: &str, now: Now) {
        state.put_text(&self.0, reply);
        state.extend_ttl(&self.0, millis(), now.mono_ms);
    }
}

/// For how long a request is remembered, as scripts are told.
pub(super) fn millis() -> u64 {
    u64::try_from(REMEMBERED.as_millis()).unwrap_or(u64::MAX)
}

/// Parses an integer in a reply. The operation has already validated it.
pub(super) fn whole(text: &str) -> Result<i64> {
    check::integer(text).ok_or_else(|| Error::protocol("a script returned an invalid integer"))
}

/// Parses the stored result of a request that replies with the previous count, if there was one.
pub(super) fn previous_count(text: &str) -> Option<Option<i64>> {
    match text {
        "" => Some(None),
        _ => check::integer(text).map(Some),
    }
}

/// Reads the text of a number, if there is one.
pub(super) fn text(raw: Raw) -> Result<Option<String>> {
    match raw {
        Raw::Nil => Ok(None),
        other => other.text().map(Some),
    }
}

/// Reads a count, if there was one.
pub(super) fn count(raw: Raw) -> Result<Option<i64>> {
    let text = text(raw)?.filter(|text| !text.is_empty());
    text.as_deref().map(whole).transpose()
}

/// The count at `key`, if there is one.
pub(super) fn at(state: &Keyspace, key: &str) -> Result<Option<i64>> {
    state.parsed(key, check::integer, Expected::Integer)
}

/// Reads a number.
#[derive(Clone, Debug)]
pub(crate) struct Read {
    pub(crate) name: Name,
    /// Whether the number may have a fraction.
    pub(crate) float: bool,
}

impl Operation for Read {
    const SCRIPT: Script = READ;
    /// As it is written, if there is one.
    type Reply = Option<String>;

    fn keys(&self) -> Vec<&str> {
        vec![self.name.as_str()]
    }

    fn args(&self, out: &mut Args<'_>) {
        out.number((!self.float).into());
    }

    fn parse(raw: Raw) -> Result<Option<String>> {
        text(raw)
    }

    fn apply(&self, state: &mut Keyspace, _now: Now) -> Result<Option<String>> {
        stored_number(state, self.name.as_str(), self.float)
    }
}

/// Makes a count where there is none, or changes or deletes the one that is there.
#[derive(Clone, Debug)]
pub(crate) struct Put {
    pub(crate) name: Name,
    pub(crate) once: IdempotencyKey,
    pub(crate) wanted: Wanted,
    pub(crate) channel: String,
    /// What is announced of a change, if anything is.
    pub(crate) payload: Option<String>,
}

/// What is to become of a count.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Wanted {
    /// There was none.
    New(i64, Option<Ttl>),
    /// There was one.
    Changed(i64),
    Deleted,
}

impl Operation for Put {
    const SCRIPT: Script = PUT;
    /// The count before, if there was one.
    type Reply = Option<i64>;

    fn keys(&self) -> Vec<&str> {
        vec![self.name.as_str(), self.once.key()]
    }

    fn args(&self, out: &mut Args<'_>) {
        let (new, count, ttl) = match self.wanted {
            Wanted::New(count, ttl) => (1, count.to_string(), ttl.map_or(0, Ttl::as_millis)),
            Wanted::Changed(count) => (0, count.to_string(), 0),
            Wanted::Deleted => (0, String::new(), 0),
        };
        out.number(new).text(count).number(ttl).number(millis());
        let payload = self.payload.as_deref().unwrap_or_default();
        out.text(&self.channel).text(payload);
        out.publish_on(&self.channel);
    }

    fn parse(raw: Raw) -> Result<Option<i64>> {
        count(raw)
    }

    fn needs_replication(&self, _reply: &Self::Reply) -> bool {
        // Draining a semaphore acquires its permits.
        matches!(self.wanted, Wanted::Changed(_))
    }

    fn apply(&self, state: &mut Keyspace, now: Now) -> Result<Option<i64>> {
        if let Some(before) = self.once.before(state, previous_count)? {
            return Ok(before);
        }
        let key = self.name.as_str();
        let have = at(state, key)?;
        let said = have.map_or_else(String::new, |have| have.to_string());
        self.once.keep(state, &said, now);
        match (self.wanted, have) {
            (Wanted::New(count, ttl), None) => {
                state.put_text(key, &count.to_string());
                if let Some(ttl) = ttl {
                    state.extend_ttl(key, ttl.as_millis(), now.mono_ms);
                }
            }
            (Wanted::Changed(count), Some(_)) => {
                state.change(key, Value::Text(count.to_string()));
            }
            (Wanted::Deleted, Some(_)) => drop(state.remove(key)),
            _ => return Ok(have),
        }
        if let Some(payload) = &self.payload {
            state.publish(self.channel.clone(), payload.clone());
        }
        Ok(have)
    }
}
