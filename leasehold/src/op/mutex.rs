//! The plain reentrant lock, as Redisson keeps it: hash `name`, field `uuid:digits` → count.

use std::time::Duration;

use super::check::{self, Expected};
use super::count::whole;
use super::fence::{parse, token};
use super::join::joined;
use super::{Args, Keyspace, Operation, Raw, Script};
use crate::error::{Error, Result};
use crate::model::{HoldId, Name, Now, Token, Ttl};
use crate::planted::{Fault, planted};

// The scripts of the fair lock embed these.
pub(super) const ACQUIRE_BODY: &str = include_str!("lua/mutex_acquire.lua");
pub(super) const RELEASE_BODY: &str = include_str!("lua/mutex_release.lua");
pub(super) const FORCE_UNLOCK_BODY: &str = include_str!("lua/mutex_force_unlock.lua");

pub(crate) const ACQUIRE: Script = Script {
    name: "mutex_acquire",
    text: joined!(
        check::DAMAGED,
        check::BLAME,
        check::HOLD_COUNT,
        check::HOLD,
        check::INTEGER,
        ACQUIRE_BODY
    ),
};
pub(crate) const RELEASE: Script = Script {
    name: "mutex_release",
    text: joined!(check::DAMAGED, check::HOLD_COUNT, RELEASE_BODY),
};
pub(crate) const FORCE_UNLOCK: Script = Script {
    name: "mutex_force_unlock",
    text: joined!(
        check::DAMAGED,
        check::HOLD_COUNT,
        check::HOLD,
        FORCE_UNLOCK_BODY
    ),
};
pub(crate) const INSPECT: Script = Script {
    name: "mutex_inspect",
    text: joined!(
        check::DAMAGED,
        check::HOLD_COUNT,
        check::HOLD,
        include_str!("lua/mutex_inspect.lua")
    ),
};

/// What waiters are told when a lock is freed.
pub(super) const UNLOCKED: &str = "0";
/// The step's base is gone, or there is no such hold.
pub(super) const GONE: i64 = -3;

/// Reaches a hold count: 1 takes the lock, more re-enters it.
#[derive(Clone, Debug)]
pub(crate) struct Acquire {
    pub(crate) name: Name,
    pub(crate) hold: HoldId,
    pub(crate) count: u64,
    pub(crate) ttl: Ttl,
    /// Where tokens are counted, if one is asked for.
    pub(crate) token_key: Option<String>,
}

/// What came of an [`Acquire`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Acquired {
    /// With the token of the hold, if one was asked for.
    Held(Option<Token>),
    /// Somebody else holds; what is left of that lease, if it ends by itself.
    Busy(Option<Duration>),
    /// Of several that were asked for together not the first is busy, but the one of this number.
    Elsewhere(usize),
    /// The count before this one is not there.
    Gone,
}

impl Acquired {
    pub(crate) fn is_held(&self) -> bool {
        matches!(self, Self::Held(_))
    }
}

impl Operation for Acquire {
    const SCRIPT: Script = ACQUIRE;
    type Reply = Acquired;

    fn keys(&self) -> Vec<&str> {
        let token_key = self.token_key.as_deref();
        [self.name.as_str()].into_iter().chain(token_key).collect()
    }

    fn args(&self, out: &mut Args<'_>) {
        out.text(self.hold.as_str())
            .number(self.count)
            .number(self.ttl.as_millis());
    }

    fn parse(raw: Raw) -> Result<Acquired> {
        match raw {
            Raw::Int(GONE) => Ok(Acquired::Gone),
            Raw::Int(ttl) => Ok(Acquired::Busy(remaining(ttl))),
            other => parse(&other).map(Acquired::Held),
        }
    }

    fn needs_replication(&self, reply: &Acquired) -> bool {
        reply.is_held()
    }

    fn apply(&self, state: &mut Keyspace, now: Now) -> Result<Acquired> {
        let key = self.name.as_str();
        let have = state.count(key, self.hold.as_str())?;
        let first = self.count == 1 && state.value(key).is_none();
        if first || (have > 0 && (have == self.count || have + 1 == self.count)) {
            let token = token(state, self.token_key.as_deref(), have > 0, now)?;
            let count = match planted(Fault::CopyCountsAgain) {
                true => have + 1,
                false => self.count,
            };
            state.set_field(key, self.hold.as_str(), count)?;
            if !planted(Fault::NoTtl) {
                state.extend_ttl(key, self.ttl.as_millis(), now.mono_ms);
            }
            return Ok(Acquired::Held(token));
        }
        if have > 0 || self.count > 1 {
            return Ok(Acquired::Gone);
        }
        if !is_mutex(&state.hash(key)?) {
            return Err(Expected::Mutex.at(key));
        }
        Ok(Acquired::Busy(remaining(state.pttl(key, now.mono_ms))))
    }
}

/// Leaves a hold count: 0 frees the lock and tells the waiters.
#[derive(Clone, Debug)]
pub(crate) struct Release {
    pub(crate) name: Name,
    pub(crate) hold: HoldId,
    pub(crate) leave: u64,
    pub(crate) ttl: Ttl,
}

/// What came of a [`Release`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Released {
    /// Free; `announced` says whether the waiters could be told.
    Freed {
        published: bool,
    },
    StillHeld,
    /// There was no such hold.
    Gone,
}

impl Operation for Release {
    const SCRIPT: Script = RELEASE;
    type Reply = Released;

    fn keys(&self) -> Vec<&str> {
        vec![self.name.as_str()]
    }

    fn args(&self, out: &mut Args<'_>) {
        out.text(self.hold.as_str())
            .number(self.leave)
            .number(self.ttl.as_millis());
        out.text(self.name.mutex_channel()).publish();
    }

    fn parse(raw: Raw) -> Result<Released> {
        match raw.int()? {
            2 => Ok(Released::Freed { published: false }),
            1 => Ok(Released::Freed { published: true }),
            0 => Ok(Released::StillHeld),
            GONE => Ok(Released::Gone),
            other => Err(Error::protocol(format!(
                "the release script returned {other}"
            ))),
        }
    }

    fn reports_loss(&self, released: &Released) -> bool {
        *released == Released::Gone
    }

    fn apply(&self, state: &mut Keyspace, now: Now) -> Result<Released> {
        self.published(state, now, self.name.mutex_channel())
    }
}

impl Release {
    /// What the script means, with the channel on which the end is announced.
    pub(super) fn published(
        &self,
        state: &mut Keyspace,
        now: Now,
        channel: String,
    ) -> Result<Released> {
        let key = self.name.as_str();
        let have = state.count(key, self.hold.as_str())?;
        let have = if planted(Fault::ReleaseWithoutOwner) {
            self.leave + 1
        } else {
            have
        };
        if have == 0 || (self.leave > 0 && have != self.leave && have != self.leave + 1) {
            return Ok(Released::Gone);
        }
        if self.leave > 0 {
            state.set_field(key, self.hold.as_str(), self.leave)?;
            state.extend_ttl(key, self.ttl.as_millis(), now.mono_ms);
            return Ok(Released::StillHeld);
        }
        state.remove(key);
        state.publish(channel, UNLOCKED);
        Ok(Released::Freed { published: true })
    }
}

/// Breaks the lock, whoever holds it, and tells the waiters.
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
        out.text(self.name.mutex_channel()).publish();
    }

    fn parse(raw: Raw) -> Result<bool> {
        match raw.int()? {
            1 | 2 => Ok(true),
            0 => Ok(false),
            other => Err(Error::protocol(format!(
                "the force-unlock script returned {other}"
            ))),
        }
    }

    fn apply(&self, state: &mut Keyspace, _now: Now) -> Result<bool> {
        self.published(state, self.name.mutex_channel())
    }
}

impl ForceUnlock {
    /// What the script means, with the channel on which that is announced.
    pub(super) fn published(&self, state: &mut Keyspace, channel: String) -> Result<bool> {
        let key = self.name.as_str();
        let fields = state.hash(key)?;
        if fields.is_empty() {
            return Ok(false);
        }
        if !is_mutex(&fields) {
            return Err(Expected::Mutex.at(key));
        }
        state.remove(key);
        state.publish(channel, UNLOCKED);
        Ok(true)
    }
}

/// Looks at the lock.
#[derive(Clone, Debug)]
pub(crate) struct Inspect {
    pub(crate) name: Name,
}

/// What stands under a lock's name.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Inspected {
    /// What is left of the lease: -2 for no key, -1 for no end.
    pub(crate) pttl: i64,
    /// Each field with its value; one field for a held mutex.
    pub(crate) fields: Vec<(String, String)>,
}

impl Inspected {
    /// What is left of the lease, if it ends by itself.
    pub(crate) fn remaining(&self) -> Option<Duration> {
        remaining(self.pttl)
    }

    /// The count of one hold; 0 if it does not hold.
    pub(crate) fn count_of(&self, hold: &HoldId) -> u64 {
        let count = |(field, count): &(String, String)| {
            (field == hold.as_str()).then(|| count.parse().unwrap_or(0))
        };
        self.fields.iter().find_map(count).unwrap_or(0)
    }

    /// The hold and its count, if a mutex of this name is held.
    pub(crate) fn holder(&self) -> Result<Option<(HoldId, u64)>> {
        let Some((field, count)) = self.fields.first() else {
            return Ok(None);
        };
        Ok(Some((HoldId::found(field), whole(count)?.unsigned_abs())))
    }
}

impl Operation for Inspect {
    const SCRIPT: Script = INSPECT;
    type Reply = Inspected;

    fn keys(&self) -> Vec<&str> {
        vec![self.name.as_str()]
    }

    fn args(&self, _out: &mut Args<'_>) {}

    fn parse(raw: Raw) -> Result<Inspected> {
        let (pttl, fields) = match raw.list()?.as_slice() {
            [pttl] => (pttl.int()?, vec![]),
            [pttl, field, count] => (pttl.int()?, vec![(field.text()?, count.text()?)]),
            other => return Err(Error::protocol(format!("a script returned {other:?}"))),
        };
        Ok(Inspected { pttl, fields })
    }

    fn apply(&self, state: &mut Keyspace, now: Now) -> Result<Inspected> {
        let key = self.name.as_str();
        let fields = state.hash(key)?;
        if !fields.is_empty() && !is_mutex(&fields) {
            return Err(Expected::Mutex.at(key));
        }
        Ok(Inspected {
            pttl: state.pttl(key, now.mono_ms),
            fields: fields.into_iter().collect(),
        })
    }
}

pub(super) fn remaining(pttl: i64) -> Option<Duration> {
    u64::try_from(pttl).ok().map(Duration::from_millis)
}

/// A mutex is a hash of exactly one hold with its count.
pub(super) fn is_mutex<'a>(fields: impl IntoIterator<Item = (&'a String, &'a String)>) -> bool {
    let mut fields = fields.into_iter();
    let Some((field, count)) = fields.next() else {
        return false;
    };
    check::hold_count(count).is_some() && HoldId::is_of_lock(field) && fields.next().is_none()
}
