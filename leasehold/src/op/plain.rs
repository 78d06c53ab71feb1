//! The plain lock format that many libraries use: a string that identifies the holder.

use super::check::Expected;
use super::fence::token;
use super::mutex::UNLOCKED;
use super::renew::{Renewal, extends_any};
use super::reply::{Acquired, Released, remaining, unexpected};
use super::{
    Args, HolderEntry, Inspected, KeyList, Keyspace, Merge, Native, Operation, Raw, Script, mutex,
    scripts,
};
use crate::error::Result;
use crate::model::{HoldId, LockKind, Name, Now, Wire};

/// A longer string is application data, not a lock.
const MAX_VALUE_LEN: usize = 1024;

/// Acquires the lock.
/// The format has no hold count, so `count` is always 1.
#[derive(Clone, Debug)]
pub(crate) struct Acquire(pub(crate) mutex::Acquire);

impl Operation for Acquire {
    const SCRIPT: Script = scripts::PLAIN_ACQUIRE;
    type Reply = Acquired;

    fn keys(&self) -> KeyList<'_> {
        self.0.keys()
    }

    fn args(&self, out: &mut Args<'_>) {
        out.text(self.0.hold.as_str())
            .number(self.0.ttl.as_millis());
        self.0.token_ttl_arg(out);
    }

    fn native(&self) -> Option<Native<'_>> {
        self.0.token_key.is_none().then(|| Native::SetIfAbsent {
            key: self.0.name.as_str(),
            value: self.0.hold.as_str(),
            ttl: self.0.ttl,
        })
    }

    fn merge(&self, is_hand_off: bool) -> Option<Merge> {
        if is_hand_off {
            return Some(Merge::TakeOver(Wire::Plain));
        }
        let is_fenced = self.0.token_key.is_some();
        is_fenced.then_some(Merge::AcquireFenced(Wire::Plain))
    }

    fn apply(&self, state: &mut Keyspace, now: Now) -> Result<Acquired> {
        let key = self.0.name.as_str();
        let holder = state.text(key)?;
        let is_held = holder == Some(self.0.hold.as_str());
        if holder.is_some() && !is_held {
            return Ok(Acquired::Busy(remaining(state.pttl(key, now.mono_ms))));
        }
        let token = token(state, self.0.token_key.as_ref(), is_held, now)?;
        if !is_held {
            state.set_string(key, self.0.hold.as_str());
        }
        state.extend_ttl(key, self.0.ttl.as_millis(), now.mono_ms);
        Ok(Acquired::Held(token))
    }
}

/// Releases the lock and notifies the waiters.
#[derive(Clone, Debug)]
pub(crate) struct Release {
    pub(crate) name: Name,
    pub(crate) hold: HoldId,
}

impl Operation for Release {
    const SCRIPT: Script = scripts::PLAIN_RELEASE;
    type Reply = Released;

    fn keys(&self) -> KeyList<'_> {
        KeyList::from_slice(&[self.name.as_str()])
    }

    fn args(&self, out: &mut Args<'_>) {
        out.text(self.hold.as_str());
        out.text(self.name.plain_channel()).publish();
    }

    fn native(&self) -> Option<Native<'_>> {
        Some(Native::DeleteIfEqual {
            name: &self.name,
            value: self.hold.as_str(),
        })
    }

    fn merge(&self, is_hand_off: bool) -> Option<Merge> {
        Some(if is_hand_off {
            Merge::HandOff(Wire::Plain)
        } else {
            Merge::ReleasePlain
        })
    }

    fn reports_loss(&self, released: &Released) -> bool {
        *released == Released::Gone
    }

    fn apply(&self, state: &mut Keyspace, _now: Now) -> Result<Released> {
        let key = self.name.as_str();
        let is_held = state.text(key)? == Some(self.hold.as_str());
        if !is_held {
            return Ok(Released::Gone);
        }
        state.remove(key);
        let subscribers = state.publish(self.name.plain_channel(), UNLOCKED);
        Ok(Released::notified(subscribers))
    }
}

/// Renews many holds, all in one slot. Replies whether each is held, in order.
#[derive(Clone, Debug)]
pub(crate) struct Batch(pub(crate) Vec<Renewal>);

impl Operation for Batch {
    const SCRIPT: Script = scripts::PLAIN_RENEW;
    type Reply = Vec<bool>;

    fn keys(&self) -> KeyList<'_> {
        self.0.iter().map(|renewal| renewal.name.as_str()).collect()
    }

    fn args(&self, out: &mut Args<'_>) {
        self.0.iter().for_each(|renewal| renewal.args(out));
    }

    fn needs_replication(&self, held: &Vec<bool>) -> bool {
        extends_any(&self.0, held)
    }

    fn reports_loss(&self, held: &Vec<bool>) -> bool {
        held.contains(&false)
    }

    fn apply(&self, state: &mut Keyspace, now: Now) -> Result<Vec<bool>> {
        let renewed = |renewal: &Renewal| {
            let holder = state.text(renewal.name.as_str());
            let held = holder.is_ok_and(|holder| holder == Some(renewal.hold.as_str()));
            if held {
                renewal.extend_ttl(state, now);
            }
            held
        };
        Ok(self.0.iter().map(renewed).collect())
    }
}

/// Force-unlocks the lock and notifies the waiters.
#[derive(Clone, Debug)]
pub(crate) struct ForceUnlock {
    pub(crate) name: Name,
}

impl Operation for ForceUnlock {
    const SCRIPT: Script = scripts::PLAIN_FORCE_UNLOCK;
    /// Whether the lock was held.
    type Reply = bool;
    /// A retry could remove the next holder's lock.
    const IDEMPOTENT: bool = false;

    fn keys(&self) -> KeyList<'_> {
        KeyList::from_slice(&[self.name.as_str()])
    }

    fn args(&self, out: &mut Args<'_>) {
        out.text(self.name.plain_channel()).publish();
    }

    fn apply(&self, state: &mut Keyspace, _now: Now) -> Result<bool> {
        let key = self.name.as_str();
        match state.text(key)? {
            None => return Ok(false),
            Some(value) if value.len() > MAX_VALUE_LEN => return Err(Expected::Mutex.at(key)),
            Some(_) => {}
        }
        state.remove(key);
        state.publish(self.name.plain_channel(), UNLOCKED);
        Ok(true)
    }
}

/// Inspects a plain lock.
#[derive(Clone, Debug)]
pub(crate) struct Inspect {
    pub(crate) name: Name,
}

fn inspected(pttl: i64, value: Option<&[u8]>) -> Inspected {
    let holder = value.map(printable).map(|id| HolderEntry {
        is_certain: Some(id.as_str().as_bytes()) == value,
        ..HolderEntry::exclusive(id, 1)
    });
    Inspected::new(LockKind::Plain, pttl, Vec::from_iter(holder))
}

impl Operation for Inspect {
    const SCRIPT: Script = scripts::PLAIN_INSPECT;
    type Reply = Inspected;

    fn keys(&self) -> KeyList<'_> {
        KeyList::from_slice(&[self.name.as_str()])
    }

    fn args(&self, _out: &mut Args<'_>) {}

    fn parse(raw: Raw) -> Result<Inspected> {
        match raw.list()?.as_slice() {
            [Raw::Int(pttl)] => Ok(inspected(*pttl, None)),
            [Raw::Int(pttl), Raw::Bytes(value)] => Ok(inspected(*pttl, Some(value))),
            other => Err(unexpected(other)),
        }
    }

    fn apply(&self, state: &mut Keyspace, now: Now) -> Result<Inspected> {
        let key = self.name.as_str();
        let value = state.text(key)?;
        if value.is_some_and(|value| value.len() > MAX_VALUE_LEN) {
            return Err(Expected::Mutex.at(key));
        }
        let pttl = state.pttl(key, now.mono_ms);
        Ok(inspected(pttl, value.map(str::as_bytes)))
    }
}

/// Escapes a holder's value if necessary. Other libraries may store random bytes.
fn printable(value: &[u8]) -> HoldId {
    match std::str::from_utf8(value) {
        Ok(text) if !text.chars().any(char::is_control) => HoldId::found(text),
        Ok(_) | Err(_) => HoldId::found(&value.escape_ascii().to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_foreign_value_is_printable() {
        let base64 = "f0VMRgIBAQAAAAAAAAAAAA==";
        assert_eq!(printable(base64.as_bytes()).as_str(), base64);
        assert_eq!(printable(b"\x1b[2J\xff").as_str(), r"\x1b[2J\xff");
        assert_eq!(printable(b"").as_str(), "");
    }

    #[test]
    fn an_escaped_value_does_not_match_its_printable_form() {
        let raw = |value: &[u8]| Raw::List(vec![Raw::Int(1000), Raw::Bytes(value.to_vec())]);
        let held = |value: &[u8]| {
            let inspected = Inspect::parse(raw(value)).unwrap();
            inspected.find(&inspected.holds[0].id, true).is_some()
        };
        assert!(held(b"token"));
        assert!(held(br"\xff"));
        assert!(!held(b"\xff"));
        assert!(!held(b"token\n"));
    }
}
