//! The leader record: a hash beside a mutex that stores the holder's term and value.
//!
//! The record names its hold, and counts only while that hold has the mutex. It therefore need not
//! be deleted when the mutex is released, force-unlocked or expires.

use std::sync::Arc;
use std::time::Duration;

use super::check::{Expected, integer, parse_token};
use super::mutex::is_mutex;
use super::reply::remaining;
use super::{Args, KeyList, Keyspace, Native, Operation, Raw, Reply, Script, scripts};
use crate::error::Result;
use crate::model::leader::{Leader, MAX_VALUE_LEN};
use crate::model::{HoldId, Name, Now, Token};

/// How long a record outlives its last write, in ms.
pub(crate) const RECORD_TTL_MS: u64 = 60_000;

/// The keys of an election.
#[derive(Clone, Debug)]
pub(crate) struct Keys {
    lock: Name,
    record: Arc<str>,
}

impl Keys {
    pub(crate) fn new(lock: &Name) -> Self {
        Self {
            lock: lock.clone(),
            record: lock.leader_key().into(),
        }
    }

    fn all(&self) -> KeyList<'_> {
        KeyList::from_slice(&[self.lock.as_str(), &self.record])
    }
}

/// Writes the record if `hold` has the lock, and notifies the observers if that changes it.
#[derive(Clone, Debug)]
pub(crate) struct Write {
    pub(crate) keys: Keys,
    pub(crate) hold: HoldId,
    pub(crate) term: Token,
    /// Rises with each new value of a hold, so that a delayed request cannot restore an old one.
    pub(crate) version: u64,
    pub(crate) value: Arc<str>,
}

impl Operation for Write {
    const SCRIPT: Script = scripts::ELECTION_WRITE;
    /// Whether the hold has the lock.
    type Reply = bool;

    fn keys(&self) -> KeyList<'_> {
        self.keys.all()
    }

    fn args(&self, out: &mut Args<'_>) {
        out.text(self.hold.as_str()).number(self.term.get());
        out.number(self.version).text(&self.value);
        out.number(RECORD_TTL_MS);
        out.text(self.keys.lock.leader_channel()).publish();
    }

    fn needs_replication(&self, is_held: &bool) -> bool {
        *is_held
    }

    fn reports_loss(&self, is_held: &bool) -> bool {
        !is_held
    }

    fn apply(&self, state: &mut Keyspace, now: Now) -> Result<bool> {
        let (Keys { lock, record }, hold) = (&self.keys, self.hold.as_str());
        if state.count(lock.as_str(), hold)? == 0 {
            return Ok(false);
        }
        let fields = state.record(record)?;
        let stored = |field: &str| fields.get(field).map(String::as_str);
        let is_own = stored("hold") == Some(hold);
        let version = stored("version").and_then(integer);
        if is_own && version.is_some_and(|version| i128::from(version) > self.version.into()) {
            return Ok(true);
        }
        let term = self.term.to_string();
        let is_unchanged =
            is_own && stored("term") == Some(&term) && stored("value") == Some(&self.value);
        state.set_field(record, "hold", hold)?;
        state.set_field(record, "term", term)?;
        state.set_field(record, "version", self.version)?;
        state.set_field(record, "value", &self.value)?;
        state.set_ttl(record, RECORD_TTL_MS, now.mono_ms);
        if !is_unchanged {
            state.publish(lock.leader_channel(), Native::PAYLOAD);
        }
        Ok(true)
    }
}

/// Reads the record, if it belongs to the holder of the lock.
#[derive(Clone, Debug)]
pub(crate) struct Read(pub(crate) Keys);

/// The current leader.
#[derive(Clone, Debug)]
pub(crate) struct Current {
    pub(crate) leader: Leader,
    /// The remaining TTL of the lock, if it has one.
    pub(crate) remaining: Option<Duration>,
}

impl Current {
    /// Returns `None` if `term` is not a token. The leader's next write repairs such a record.
    fn new(pttl: i64, hold: &str, term: &str, value: String) -> Option<Self> {
        let term = parse_token(term)?;
        let hold = HoldId::found(hold);
        Some(Self {
            leader: Leader { value, term, hold },
            remaining: remaining(pttl),
        })
    }
}

impl Reply for Option<Current> {
    fn parse(raw: Raw) -> Result<Self> {
        if raw == Raw::List(vec![]) {
            return Ok(None);
        }
        let [pttl, hold, term, value] = raw.array()?;
        let (hold, term) = (hold.text()?, term.text()?);
        Ok(Current::new(pttl.int()?, &hold, &term, value.text()?))
    }
}

impl Operation for Read {
    const SCRIPT: Script = scripts::ELECTION_READ;
    type Reply = Option<Current>;

    fn keys(&self) -> KeyList<'_> {
        self.0.all()
    }

    fn args(&self, _out: &mut Args<'_>) {}

    fn apply(&self, state: &mut Keyspace, now: Now) -> Result<Option<Current>> {
        let lock = self.0.lock.as_str();
        let holders = state.hash(lock)?;
        let Some(hold) = holders.keys().next() else {
            return Ok(None);
        };
        if !is_mutex(holders) {
            return Err(Expected::Mutex.at(lock));
        }
        let fields = state.hash(&self.0.record)?;
        let stored = |field: &str| fields.get(field).map_or("", String::as_str);
        if stored("hold") != hold {
            return Ok(None);
        }
        let value = stored("value").as_bytes();
        let value = String::from_utf8_lossy(&value[..value.len().min(MAX_VALUE_LEN)]);
        let pttl = state.pttl(lock, now.mono_ms);
        Ok(Current::new(pttl, hold, stored("term"), value.into_owned()))
    }
}
