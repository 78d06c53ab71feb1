//! What concerns a read-write lock as a whole: looking at it, and breaking it.

use std::time::Duration;

use super::check::{self, Expected};
use super::keyspace::Fields;
use super::mutex::{self, remaining};
use super::rw::leases::{self, EXPIRED, UNKNOWN, with_leases};
use super::rw::{MODE, WRITE_FIELD, WRITER_LEFT, WRITING, check_mode, read_keys};
use super::{Args, Keyspace, Operation, Raw, Script, unexpected};
use crate::error::Result;
use crate::model::{HoldId, Name, Now};

pub(crate) const FORCE_UNLOCK: Script = Script {
    name: "rw_force_unlock",
    text: with_leases!(check::RW_LOCK, include_str!("lua/rw_force_unlock.lua")),
};
pub(crate) const INSPECT: Script = Script {
    name: "rw_inspect",
    text: with_leases!(check::RW_LOCK, include_str!("lua/rw_inspect.lua")),
};

/// Returns the fields of a read-write lock, or an error if any of them is damaged.
fn validated_fields(state: &Keyspace, lock: &str) -> Result<Fields> {
    let fields = state.hash(lock)?;
    if fields.len() > check::MAX_FIELDS {
        return Err(check::too_many_fields(lock));
    }
    check_mode(lock, &fields)?;
    for (field, count) in fields.iter().filter(|(field, _)| *field != MODE) {
        let hold = field.strip_suffix(WRITE_FIELD).unwrap_or(field);
        if !HoldId::is_of_lock(hold) || check::hold_count(count).is_none() {
            return Err(Expected::RwLock.at(lock));
        }
    }
    Ok(fields)
}

/// Breaks both sides, whoever holds them, and tells the waiters.
#[derive(Clone, Debug)]
pub(crate) struct ForceUnlock {
    pub(crate) name: Name,
}

impl Operation for ForceUnlock {
    const SCRIPT: Script = FORCE_UNLOCK;
    /// Whether somebody held it.
    type Reply = bool;
    /// It names no hold, so a second one might break the lock of whoever came next.
    const IDEMPOTENT: bool = false;

    fn keys(&self) -> Vec<&str> {
        vec![self.name.as_str()]
    }

    fn args(&self, out: &mut Args<'_>) {
        out.text(self.name.read_holds())
            .text(self.name.rw_channel())
            .publish();
    }

    fn parse(raw: Raw) -> Result<bool> {
        mutex::ForceUnlock::parse(raw)
    }

    fn apply(&self, state: &mut Keyspace, _now: Now) -> Result<bool> {
        let lock = self.name.as_str();
        let fields = validated_fields(state, lock)?;
        if fields.is_empty() {
            return Ok(false);
        }
        for hold in fields.keys().filter_map(|field| field.parse().ok()) {
            for key in read_keys(state, &self.name, &hold) {
                state.remove(&key);
            }
        }
        state.remove(lock);
        state.remove(&leases::clients_key(&self.name));
        state.publish(self.name.rw_channel(), WRITER_LEFT);
        Ok(true)
    }
}

/// Looks at the lock.
#[derive(Clone, Debug)]
pub(crate) struct Inspect {
    pub(crate) name: Name,
}

/// What stands under the name of a read-write lock.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Inspected {
    /// What is left until the lock ends by itself, if it does.
    pub(crate) remaining: Option<Duration>,
    /// In the order of their fields.
    pub(crate) holds: Vec<Seen>,
}

/// One hold of a read-write lock.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Seen {
    pub(crate) hold: HoldId,
    pub(crate) writes: bool,
    pub(crate) count: u64,
    /// What is left of its lease; for a write hold that of the lock.
    pub(crate) remaining: Option<Duration>,
    /// The hold has no lease key, so `remaining` is only an upper bound.
    unverified: bool,
}

impl Inspected {
    /// Returns one side of a hold, if its lease is known.
    pub(crate) fn find(&self, hold: &HoldId, writes: bool) -> Option<&Seen> {
        let this = |seen: &&Seen| seen.hold == *hold && seen.writes == writes;
        self.holds.iter().find(this).filter(|seen| !seen.unverified)
    }

    fn read(pttl: i64, mut fields: Vec<(String, String, i64)>) -> Self {
        fields.sort();
        // Redisson 2.2 stores a write hold without the suffix.
        let bare_writer = fields
            .iter()
            .any(|(field, value, _)| field == MODE && value == WRITING)
            && !fields
                .iter()
                .any(|(field, ..)| field.ends_with(WRITE_FIELD));
        let seen = |(field, count, lease): (String, String, i64)| {
            let write = field.strip_suffix(WRITE_FIELD);
            let unverified = write.is_none() && lease == UNKNOWN;
            let left = if write.is_some() || unverified {
                pttl
            } else {
                lease
            };
            (field != MODE && left != EXPIRED).then(|| Seen {
                hold: HoldId::found(write.unwrap_or(&field)),
                writes: write.is_some() || bare_writer,
                unverified,
                count: count.parse().unwrap_or(u64::MAX),
                remaining: remaining(left),
            })
        };
        Self {
            remaining: remaining(pttl),
            holds: fields.into_iter().filter_map(seen).collect(),
        }
    }
}

impl Operation for Inspect {
    const SCRIPT: Script = INSPECT;
    type Reply = Inspected;

    fn keys(&self) -> Vec<&str> {
        vec![self.name.as_str()]
    }

    fn args(&self, out: &mut Args<'_>) {
        out.text(self.name.read_holds());
    }

    fn parse(raw: Raw) -> Result<Inspected> {
        let items = raw.list()?;
        let pttl = items.first().ok_or_else(|| unexpected(&Raw::Nil))?.int()?;
        let field = |field: &[Raw]| Ok((field[0].text()?, field[1].text()?, field[2].int()?));
        let fields = items[1..].chunks_exact(3).map(field);
        Ok(Inspected::read(pttl, fields.collect::<Result<_>>()?))
    }

    fn apply(&self, state: &mut Keyspace, now: Now) -> Result<Inspected> {
        let lock = self.name.as_str();
        let fields = validated_fields(state, lock)?;
        let field = |(field, count): (String, String)| {
            let lease = leases::observed(state, &self.name, (&field, &count), now);
            (field, count, lease)
        };
        let fields = fields.into_iter().map(field).collect();
        Ok(Inspected::read(state.pttl(lock, now.mono_ms), fields))
    }
}
