//! Counts the clients that listen for the release of a lock.

use super::{Args, KeyList, Keyspace, Operation, Script, scripts};
use crate::error::Result;
use crate::model::{Name, Now};

#[derive(Clone, Debug)]
pub(crate) struct Count {
    /// Any lock in the slot of the channels.
    pub(crate) lock: Name,
    pub(crate) channels: Vec<String>,
}

impl Operation for Count {
    const SCRIPT: Script = scripts::SUBSCRIBERS;
    /// One count per channel, or none if the server refuses to count.
    type Reply = Vec<u64>;

    fn keys(&self) -> KeyList<'_> {
        KeyList::from_slice(&[self.lock.as_str()])
    }

    fn args(&self, out: &mut Args<'_>) {
        out.publish();
        for channel in &self.channels {
            out.text(channel);
        }
    }

    fn apply(&self, state: &mut Keyspace, _now: Now) -> Result<Vec<u64>> {
        let count = |channel: &String| u64::from(state.subscribers(channel));
        Ok(self.channels.iter().map(count).collect())
    }
}
