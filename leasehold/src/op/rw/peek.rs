//! Reads whether a read-write lock is held, in a time that does not grow with its readers.

use std::time::Duration;

use super::{MODE, WRITING, check_mode};
use crate::error::Result;
use crate::model::{Name, Now};
use crate::op::reply::{Reply, remaining};
use crate::op::{Args, KeyList, Keyspace, Operation, Raw, Script, scripts};

#[derive(Clone, Debug)]
pub(crate) struct Peek(pub(crate) Name);

/// A lock that no new writer can acquire.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Held {
    pub(crate) has_writer: bool,
    pub(crate) remaining: Option<Duration>,
}

impl Reply for Held {
    fn parse(raw: Raw) -> Result<Self> {
        let [mode, pttl] = raw.array()?;
        Ok(Self {
            has_writer: mode.text()? == WRITING,
            remaining: remaining(pttl.int()?),
        })
    }
}

impl Operation for Peek {
    const SCRIPT: Script = scripts::RW_PEEK;
    type Reply = Option<Held>;

    fn keys(&self) -> KeyList<'_> {
        KeyList::from_slice(&[self.0.as_str()])
    }

    fn args(&self, _out: &mut Args<'_>) {}

    fn apply(&self, state: &mut Keyspace, now: Now) -> Result<Option<Held>> {
        let lock = self.0.as_str();
        let fields = state.hash(lock)?;
        check_mode(lock, fields)?;
        Ok(fields.get(MODE).map(|mode| Held {
            has_writer: mode == WRITING,
            remaining: remaining(state.pttl(lock, now.mono_ms)),
        }))
    }
}
