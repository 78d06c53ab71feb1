//! How many permits a semaphore has: looking, setting, deleting.

use std::time::Duration;

use super::check::{self, overflow};
use super::join::joined;
use super::mutex::remaining;
use super::permit::{Keys, MOST, NEVER, Pool, count, entries, ids, moment};
use super::{Args, Keyspace, Operation, Raw, Script};
use crate::error::{Error, Result};
use crate::model::{HoldId, Now};

pub(crate) const INSPECT: Script = Script {
    name: "permit_inspect",
    text: joined!(
        check::DAMAGED,
        check::BLAME,
        check::PERMIT_COUNT,
        include_str!("lua/permit_inspect.lua")
    ),
};
pub(crate) const SET: Script = Script {
    name: "permit_set",
    text: joined!(
        check::DAMAGED,
        check::BLAME,
        check::PERMIT_COUNT,
        include_str!("lua/permit_set.lua")
    ),
};
pub(crate) const DELETE: Script = Script {
    name: "permit_delete",
    text: joined!(
        check::DAMAGED,
        check::BLAME,
        check::PERMIT_COUNT,
        include_str!("lua/permit_delete.lua")
    ),
};

/// Counts the permits, and looks at those of a hold.
#[derive(Clone, Debug)]
pub(crate) struct Inspect {
    pub(crate) keys: Keys,
    pub(crate) hold: Option<HoldId>,
}

/// What stands under a semaphore's name.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Inspected {
    /// Less than none where fewer were set than are held.
    pub(crate) available: i64,
    pub(crate) acquired: i64,
    pub(crate) all: i64,
    /// Of the hold: what is left in ms, -1 without an end, -2 if it is not held.
    left: i64,
}

impl Inspected {
    /// Whether the hold that was looked at has all its permits.
    pub(crate) fn is_held(&self) -> bool {
        self.left >= -1
    }

    /// What is left of that hold's lease, if it ends by itself.
    pub(crate) fn remaining(&self) -> Option<Duration> {
        remaining(self.left)
    }
}

impl Operation for Inspect {
    const SCRIPT: Script = INSPECT;
    type Reply = Inspected;

    fn keys(&self) -> Vec<&str> {
        self.keys.both()
    }

    fn args(&self, out: &mut Args<'_>) {
        self.hold.iter().for_each(|hold| ids(hold, out));
    }

    fn parse(raw: Raw) -> Result<Inspected> {
        match raw.list()?.as_slice() {
            &[
                Raw::Int(available),
                Raw::Int(acquired),
                Raw::Int(all),
                Raw::Int(left),
            ] => Ok(Inspected {
                available,
                acquired,
                all,
                left,
            }),
            other => Err(Error::protocol(format!(
                "the inspect script returned {other:?}"
            ))),
        }
    }

    fn apply(&self, state: &mut Keyspace, now: Now) -> Result<Inspected> {
        let pool = Pool::read(state, &self.keys)?;
        let now = moment(now.mono_ms);
        let (over, out) = (pool.over(now), count(&pool.out));
        let ids = self.hold.iter().flat_map(entries);
        let first = ids.map(|id| pool.out.get(&id).copied().unwrap_or(0)).min();
        let left = match first {
            Some(NEVER..) => -1,
            Some(end) if end > now => end - now,
            _ => -2,
        };
        Ok(Inspected {
            available: pool.available.map_or(0, |available| available + over),
            acquired: out - over,
            all: pool.available.map_or(0, |available| available + out),
            left,
        })
    }
}

/// Sets how many permits there are in all, whatever there were.
#[derive(Clone, Debug)]
pub(crate) struct SetAll(pub(crate) Keys, pub(crate) i64);

/// Sets how many permits there are, where there is no semaphore yet. Whether there was none.
#[derive(Clone, Debug)]
pub(crate) struct SetNew(pub(crate) Keys, pub(crate) i64);

/// Adds to the permits that there are, or takes away.
#[derive(Clone, Debug)]
pub(crate) struct Add(pub(crate) Keys, pub(crate) i64);

macro_rules! sets {
    ($name:ident, $word:literal, $repeatable:literal) => {
        impl Operation for $name {
            const SCRIPT: Script = SET;
            type Reply = bool;
            const IDEMPOTENT: bool = $repeatable;

            fn keys(&self) -> Vec<&str> {
                self.0.both()
            }

            fn args(&self, out: &mut Args<'_>) {
                out.text($word).text(self.1.to_string());
                out.text(self.0.name.semaphore_channel()).publish();
            }

            fn parse(raw: Raw) -> Result<bool> {
                done(&raw)
            }

            fn needs_replication(&self, _reply: &Self::Reply) -> bool {
                true
            }

            fn apply(&self, state: &mut Keyspace, _now: Now) -> Result<bool> {
                set(state, &self.0, $word, self.1)
            }
        }
    };
}

sets!(SetAll, "all", true);
// A repeat would not know its own work from that of others.
sets!(SetNew, "new", false);
sets!(Add, "more", false);

fn done(raw: &Raw) -> Result<bool> {
    match raw.int()? {
        1 => Ok(true),
        0 => Ok(false),
        other => Err(Error::protocol(format!(
            "the semaphore script returned {other}"
        ))),
    }
}

fn set(state: &mut Keyspace, keys: &Keys, word: &str, number: i64) -> Result<bool> {
    let mut pool = Pool::read(state, keys)?;
    let before = pool.available;
    if word == "new" && before.is_some() {
        return Ok(false);
    }
    let after = match word {
        "more" => before.unwrap_or(0).saturating_add(number),
        _ => number - count(&pool.out),
    };
    if after.unsigned_abs() >= MOST.unsigned_abs() {
        return Err(overflow(keys.name.as_str()));
    }
    pool.available = Some(after);
    pool.write(state, keys);
    if before != Some(after) && (word != "more" || number > 0) {
        state.publish(keys.name.semaphore_channel(), number.to_string());
    }
    Ok(true)
}

/// Deletes the semaphore with all its permits. Whether there was one.
#[derive(Clone, Debug)]
pub(crate) struct Delete(pub(crate) Keys);

impl Operation for Delete {
    const SCRIPT: Script = DELETE;
    type Reply = bool;
    /// A second one might delete what somebody made meanwhile.
    const IDEMPOTENT: bool = false;

    fn keys(&self) -> Vec<&str> {
        self.0.both()
    }

    fn args(&self, _out: &mut Args<'_>) {}

    fn parse(raw: Raw) -> Result<bool> {
        done(&raw)
    }

    fn apply(&self, state: &mut Keyspace, _now: Now) -> Result<bool> {
        Pool::read(state, &self.0)?;
        let (count, out) = (
            state.remove(self.0.name.as_str()),
            state.remove(&self.0.out),
        );
        Ok(count || out)
    }
}
