//! Semaphores as Redisson keeps them: the number of free permits under the name.

use super::check::{self, overflow};
use super::count::{IdempotencyKey, LOOK, at, millis, whole};
use super::join::joined;
use super::keyspace::Value;
use super::mutex::{Acquired, GONE, Released};
use super::{Args, Keyspace, Operation, Raw, Script};
use crate::error::{Error, Result};
use crate::model::{Name, Now};

pub(crate) const ACQUIRE: Script = Script {
    name: "semaphore_acquire",
    text: joined!(
        check::DAMAGED,
        check::BLAME,
        check::INTEGER,
        include_str!("lua/semaphore_acquire.lua")
    ),
};
pub(crate) const UNDO: Script = Script {
    name: "semaphore_undo",
    text: joined!(
        check::DAMAGED,
        check::BLAME,
        check::INTEGER,
        include_str!("lua/semaphore_undo.lua")
    ),
};
pub(crate) const ADD: Script = Script {
    name: "semaphore_add",
    text: joined!(
        check::DAMAGED,
        check::BLAME,
        include_str!("lua/semaphore_add.lua")
    ),
};

/// What is remembered of an acquire that was undone.
const UNDONE: &str = "0";

/// Takes permits, all or none.
#[derive(Clone, Debug)]
pub(crate) struct Acquire {
    pub(crate) name: Name,
    pub(crate) once: IdempotencyKey,
    pub(crate) permits: u32,
}

impl Operation for Acquire {
    const SCRIPT: Script = ACQUIRE;
    type Reply = Acquired;

    fn keys(&self) -> Vec<&str> {
        vec![self.name.as_str(), self.once.key()]
    }

    fn args(&self, out: &mut Args<'_>) {
        out.number(self.permits.into()).number(millis());
    }

    fn parse(raw: Raw) -> Result<Acquired> {
        match raw {
            Raw::Nil => Ok(Acquired::Held(None)),
            Raw::Int(GONE) => Ok(Acquired::Gone),
            other => whole(&other.text()?).map(|_| Acquired::Busy(Some(LOOK))),
        }
    }

    fn needs_replication(&self, reply: &Acquired) -> bool {
        reply.is_held()
    }

    fn apply(&self, state: &mut Keyspace, now: Now) -> Result<Acquired> {
        let key = self.name.as_str();
        let free = at(state, key)?.unwrap_or(0);
        match self.once.before(state, acquired_permits)? {
            Some(0) => return Ok(Acquired::Gone),
            Some(_) => return Ok(Acquired::Held(None)),
            None => {}
        }
        let permits = i64::from(self.permits);
        if free < permits {
            return Ok(Acquired::Busy(Some(LOOK)));
        }
        state.change(key, Value::Text((free - permits).to_string()));
        self.once.keep(state, &permits.to_string(), now);
        Ok(Acquired::Held(None))
    }
}

/// Gives back what an acquire has taken, or sees to it that it takes nothing.
#[derive(Clone, Debug)]
pub(crate) struct Undo {
    pub(crate) name: Name,
    /// That of the acquire.
    pub(crate) once: IdempotencyKey,
}

impl Operation for Undo {
    const SCRIPT: Script = UNDO;
    type Reply = Released;

    fn keys(&self) -> Vec<&str> {
        vec![self.name.as_str(), self.once.key()]
    }

    fn args(&self, out: &mut Args<'_>) {
        out.number(millis());
        out.text(self.name.semaphore_channel()).publish();
    }

    fn parse(raw: Raw) -> Result<Released> {
        match raw.int()? {
            2 => Ok(Released::Freed { published: false }),
            1 => Ok(Released::Freed { published: true }),
            GONE => Ok(Released::Gone),
            other => Err(Error::protocol(format!(
                "the rollback script returned {other}"
            ))),
        }
    }

    fn apply(&self, state: &mut Keyspace, now: Now) -> Result<Released> {
        let taken = self.once.before(state, acquired_permits)?.unwrap_or(0);
        let key = self.name.as_str();
        // A semaphore that was deleted meanwhile is not made anew.
        let free = if taken > 0 { at(state, key)? } else { None };
        let sum = free.map(|free| free.checked_add(taken).ok_or_else(|| overflow(key)));
        let sum = sum.transpose()?;
        self.once.keep(state, UNDONE, now);
        let Some(sum) = sum else {
            return Ok(Released::Gone);
        };
        state.change(key, Value::Text(sum.to_string()));
        state.publish(self.name.semaphore_channel(), sum.to_string());
        Ok(Released::Freed { published: true })
    }
}

/// Changes how many permits are free, and tells the waiters.
#[derive(Clone, Debug)]
pub(crate) struct Add {
    pub(crate) name: Name,
    pub(crate) once: IdempotencyKey,
    /// Fewer than none take some away, free or not.
    pub(crate) permits: i64,
    /// Not where there is no such semaphore.
    pub(crate) if_exists: bool,
}

impl Operation for Add {
    const SCRIPT: Script = ADD;
    /// Whether there was a semaphore to add to, or one was made.
    type Reply = bool;

    fn keys(&self) -> Vec<&str> {
        vec![self.name.as_str(), self.once.key()]
    }

    fn args(&self, out: &mut Args<'_>) {
        out.text(self.permits.to_string());
        out.number(self.if_exists.into()).number(millis());
        out.text(self.name.semaphore_channel()).publish();
    }

    fn parse(raw: Raw) -> Result<bool> {
        Ok(raw.text()? == "1")
    }

    fn needs_replication(&self, _reply: &Self::Reply) -> bool {
        self.permits < 0
    }

    fn apply(&self, state: &mut Keyspace, now: Now) -> Result<bool> {
        let added = |text: &str| matches!(text, "0" | "1").then_some(text == "1");
        if let Some(before) = self.once.before(state, added)? {
            return Ok(before);
        }
        let key = self.name.as_str();
        if self.if_exists && state.value(key).is_none() {
            self.once.keep(state, "0", now);
            return Ok(false);
        }
        let sum = at(state, key)?.unwrap_or(0).checked_add(self.permits);
        let sum = sum.ok_or_else(|| overflow(key))?.to_string();
        self.once.keep(state, "1", now);
        state.change(key, Value::Text(sum.clone()));
        state.publish(self.name.semaphore_channel(), sum);
        Ok(true)
    }
}

/// Parses the stored result of an acquire: the number of permits, or 0 once it is undone.
fn acquired_permits(text: &str) -> Option<i64> {
    check::integer(text).filter(|permits| u32::try_from(*permits).is_ok())
}
