//! The custody key of a hold, which is a string with one of two values.

use super::{Args, KeyList, Keyspace, Operation, Script, scripts};
use crate::error::Result;
use crate::model::{Name, Now, Ttl};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Custodian {
    Adopter,
    Recovery,
}

impl Custodian {
    /// A number, because listings omit those.
    fn value(self) -> &'static str {
        match self {
            Self::Adopter => "1",
            Self::Recovery => "2",
        }
    }
}

/// Changes a custody key. The reply is `false` if the other side has it.
#[derive(Clone)]
pub(crate) struct Update {
    pub(crate) key: Name,
    pub(crate) custodian: Custodian,
    /// The key is taken or extended for this long. Without a TTL, it is deleted.
    pub(crate) ttl: Option<Ttl>,
}

impl Operation for Update {
    const SCRIPT: Script = scripts::CUSTODY;
    type Reply = bool;

    fn keys(&self) -> KeyList<'_> {
        KeyList::from_slice(&[self.key.as_str()])
    }

    fn args(&self, out: &mut Args<'_>) {
        out.text(self.custodian.value())
            .number(self.ttl.map_or(0, Ttl::as_millis));
    }

    /// Like any release, a recovery must work while a replica is down.
    fn needs_replication(&self, is_taken: &bool) -> bool {
        self.custodian == Custodian::Adopter && self.ttl.is_some() && *is_taken
    }

    fn apply(&self, state: &mut Keyspace, now: Now) -> Result<bool> {
        let (key, side) = (self.key.as_str(), self.custodian.value());
        match state.text(key)? {
            Some(holder) if holder != side => return Ok(false),
            Some(_) => {}
            None => state.set_string(key, side),
        }
        match self.ttl {
            Some(ttl) => state.extend_ttl(key, ttl.as_millis(), now.mono_ms),
            None => _ = state.remove(key),
        }
        Ok(true)
    }
}
