//! The protocol: what is asked of a store, and what it means.
//!
//! An operation is a value. It knows its script, the keys and arguments that it sends, how its
//! reply reads, and what the script does to a [`Keyspace`]. A server runs the script; the memory and
//! local stores call [`Operation::apply`]. One test drives both and compares.

pub(crate) mod any;
pub(crate) mod check;
pub(crate) mod count;
pub(crate) mod counter;
pub(crate) mod fair;
pub(crate) mod fence;
mod join;
pub(crate) mod keyspace;
pub(crate) mod latch;
pub(crate) mod multi;
pub(crate) mod mutex;
pub(crate) mod permit;
pub(crate) mod permit_count;
pub(crate) mod plain;
pub(crate) mod queue;
pub(crate) mod record;
pub(crate) mod renew;
pub(crate) mod rw;
pub(crate) mod rw_whole;
pub(crate) mod semaphore;

use crate::error::{Error, Result};
use crate::model::{Digits, Name, Now};

pub(crate) use keyspace::Keyspace;

/// One step of the protocol.
pub(crate) trait Operation: Clone + Send + Sync + 'static {
    /// What the server runs.
    const SCRIPT: Script;
    /// What the caller learns.
    type Reply: Send + 'static;
    /// Whether it may run a second time because the answer to the first is missing.
    const IDEMPOTENT: bool = true;

    /// The keys that the script touches, all in one slot.
    fn keys(&self) -> Vec<&str>;
    /// The further arguments, in order.
    fn args(&self, out: &mut Args<'_>);
    /// Reads the script's reply.
    fn parse(raw: Raw) -> Result<Self::Reply>;
    /// Whether somebody counts from now on on what this wrote: it has to outlast its server.
    fn needs_replication(&self, _reply: &Self::Reply) -> bool {
        false
    }
    /// Whether a hold is given up by what this says. Only a master may say so.
    fn reports_loss(&self, _reply: &Self::Reply) -> bool {
        false
    }
    /// What the script means.
    fn apply(&self, state: &mut Keyspace, now: Now) -> Result<Self::Reply>;
}

/// A script's name and text.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Script {
    pub(crate) name: &'static str,
    pub(crate) text: &'static str,
}

/// Every script, for loading on a new connection.
pub(crate) const SCRIPTS: &[&Script] = &[
    &any::INSPECT,
    &mutex::ACQUIRE,
    &mutex::RELEASE,
    &mutex::FORCE_UNLOCK,
    &mutex::INSPECT,
    &renew::RENEW,
    &multi::ACQUIRE,
    &plain::ACQUIRE,
    &plain::RELEASE,
    &plain::RENEW,
    &plain::FORCE_UNLOCK,
    &plain::INSPECT,
    &record::WRITE,
    &record::DELETE,
    &record::READ,
    &count::READ,
    &count::PUT,
    &semaphore::ACQUIRE,
    &semaphore::UNDO,
    &semaphore::ADD,
    &latch::COUNT_DOWN,
    &counter::ADD,
    &counter::ADD_FLOAT,
    &counter::REPLACE,
    &permit::ACQUIRE,
    &permit::RELEASE,
    &permit::RENEW,
    &permit_count::INSPECT,
    &permit_count::SET,
    &permit_count::DELETE,
    &rw::READ,
    &rw::RELEASE,
    &rw::RENEW,
    &rw_whole::FORCE_UNLOCK,
    &rw_whole::INSPECT,
    &fair::ACQUIRE,
    &fair::RELEASE,
    &fair::FORCE_UNLOCK,
    &fair::ATTEND,
];

/// Takes the arguments of a script call, one after the other.
pub(crate) struct Args<'a> {
    take: &'a mut dyn FnMut(&[u8]),
    publish: &'static str,
}

impl<'a> Args<'a> {
    /// For a store whose scripts announce by the command `publish`.
    pub(crate) fn new(publish: &'static str, take: &'a mut dyn FnMut(&[u8])) -> Self {
        Self { take, publish }
    }

    /// By which command the script announces on its channel.
    pub(crate) fn publish(&mut self) -> &mut Self {
        self.text(self.publish)
    }

    /// The same for a channel that may have another slot than the script's keys: what is announced
    /// there has to be heard everywhere.
    pub(crate) fn publish_on(&mut self, channel: &str) -> &mut Self {
        match Name::is_cross_slot(channel) {
            true => self.text("PUBLISH"),
            false => self.publish(),
        }
    }

    pub(crate) fn text(&mut self, value: impl AsRef<str>) -> &mut Self {
        self.bytes(value.as_ref().as_bytes())
    }

    pub(crate) fn bytes(&mut self, value: &[u8]) -> &mut Self {
        (self.take)(value);
        self
    }

    pub(crate) fn number(&mut self, value: u64) -> &mut Self {
        self.text(Digits::of(value))
    }
}

/// A reply as it came, in no client library's terms.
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

fn unexpected(raw: &Raw) -> Error {
    Error::protocol(format!("a script returned {raw:?}"))
}

/// The error for a key that holds something else than the lock looked for.
pub(crate) fn wrong_type(key: &str) -> Error {
    Error::protocol(format!(
        "the key {key:?} has the wrong type: it stores application data or another kind of lock; \
         use another name, or the matching lock kind and key format"
    ))
}
