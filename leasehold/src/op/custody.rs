//! The custody key of a hold, which is a plain lock with one of two values.

use super::reply::Acquired;
use super::{Args, KeyList, Keyspace, Operation, Reply, Script, counter, mutex, plain};
use crate::error::Result;
use crate::model::{HoldId, Name, Now, Ttl};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Custodian {
    Adopter,
    Recovery,
}

impl Custodian {
    /// A number, because listings omit those, and because a counter's script can delete the key
    /// without publishing.
    fn value(self) -> &'static str {
        match self {
            Self::Adopter => "1",
            Self::Recovery => "2",
        }
    }
}

/// Takes or extends the custody, unless the other side has it.
#[derive(Clone)]
pub(crate) struct Take {
    custodian: Custodian,
    acquire: plain::Acquire,
}

impl Take {
    pub(crate) fn new(key: Name, custodian: Custodian, ttl: Ttl) -> Self {
        let acquire = plain::Acquire(mutex::Acquire {
            name: key,
            hold: HoldId::found(custodian.value()),
            count: 1,
            ttl,
            token_key: None,
        });
        Self { custodian, acquire }
    }
}

impl Operation for Take {
    const SCRIPT: Script = plain::Acquire::SCRIPT;
    type Reply = Acquired;

    fn keys(&self) -> KeyList<'_> {
        self.acquire.keys()
    }

    fn args(&self, out: &mut Args<'_>) {
        self.acquire.args(out);
    }

    /// Like any release, a recovery must work while a replica is down.
    fn needs_replication(&self, reply: &Acquired) -> bool {
        self.custodian == Custodian::Adopter && reply.is_held()
    }

    fn apply(&self, state: &mut Keyspace, now: Now) -> Result<Acquired> {
        self.acquire.apply(state, now)
    }
}

/// Returns the request that deletes the key if `custodian` has it.
pub(crate) fn delete(key: Name, custodian: Custodian) -> counter::Replace {
    counter::Replace {
        name: key,
        number: None,
        min: custodian.value().to_owned(),
        max: custodian.value().to_owned(),
        float: false,
    }
}
