//! Releases that keep the lock's key for the rest of a minimum hold time.
//!
//! The key gets [another ID](HoldId::released), so that no later request of the hold can change it.
//! The notification makes the waiters retry, from which they learn the shorter TTL.

use super::mutex::UNLOCKED;
use super::reply::Released;
use super::{Args, KeyList, Keyspace, Operation, Script, scripts};
use crate::error::Result;
use crate::model::{HoldId, Name, Now, Ttl};

/// A hold, and how much longer its lock must stay busy.
#[derive(Clone, Debug)]
pub(crate) struct Remainder {
    pub(crate) name: Name,
    pub(crate) hold: HoldId,
    pub(crate) ttl: Ttl,
}

impl Remainder {
    fn args(&self, out: &mut Args<'_>, channel: String) {
        out.text(self.hold.as_str())
            .text(self.hold.released().as_str())
            .number(self.ttl.as_millis());
        out.text(channel).publish();
    }

    /// Returns the key's new TTL in ms, which is never longer than its current one.
    fn new_ttl(&self, state: &Keyspace, now: Now) -> u64 {
        let current = u64::try_from(state.pttl(self.name.as_str(), now.mono_ms));
        current.unwrap_or(u64::MAX).min(self.ttl.as_millis())
    }
}

/// Releases a mutex in the hash format.
#[derive(Clone, Debug)]
pub(crate) struct MutexRelease(pub(crate) Remainder);

impl Operation for MutexRelease {
    const SCRIPT: Script = scripts::MUTEX_MIN_HOLD;
    type Reply = Released;

    fn keys(&self) -> KeyList<'_> {
        KeyList::from_slice(&[self.0.name.as_str()])
    }

    fn args(&self, out: &mut Args<'_>) {
        self.0.args(out, self.0.name.mutex_channel());
    }

    fn reports_loss(&self, released: &Released) -> bool {
        *released == Released::Gone
    }

    fn apply(&self, state: &mut Keyspace, now: Now) -> Result<Released> {
        let Remainder { name, hold, .. } = &self.0;
        let key = name.as_str();
        if state.count(key, hold.as_str())? == 0 {
            return Ok(Released::Gone);
        }
        state.set_field(key, hold.released().as_str(), 1)?;
        state.remove_field(key, hold.as_str());
        state.set_ttl(key, self.0.new_ttl(state, now), now.mono_ms);
        let subscribers = state.publish(name.mutex_channel(), UNLOCKED);
        Ok(Released::notified(subscribers))
    }
}

/// Releases a mutex in the plain format.
#[derive(Clone, Debug)]
pub(crate) struct PlainRelease(pub(crate) Remainder);

impl Operation for PlainRelease {
    const SCRIPT: Script = scripts::PLAIN_MIN_HOLD;
    type Reply = Released;

    fn keys(&self) -> KeyList<'_> {
        KeyList::from_slice(&[self.0.name.as_str()])
    }

    fn args(&self, out: &mut Args<'_>) {
        self.0.args(out, self.0.name.plain_channel());
    }

    fn reports_loss(&self, released: &Released) -> bool {
        *released == Released::Gone
    }

    fn apply(&self, state: &mut Keyspace, now: Now) -> Result<Released> {
        let Remainder { name, hold, .. } = &self.0;
        let key = name.as_str();
        if state.text(key)? != Some(hold.as_str()) {
            return Ok(Released::Gone);
        }
        let ttl = self.0.new_ttl(state, now);
        state.set_string(key, hold.released().as_str());
        state.set_ttl(key, ttl, now.mono_ms);
        let subscribers = state.publish(name.plain_channel(), UNLOCKED);
        Ok(Released::notified(subscribers))
    }
}
