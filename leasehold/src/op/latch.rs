//! Latches as Redisson keeps them: under the name, how many are still to count down.

use super::check::{self};
use super::count::{self, IdempotencyKey, LOOK, at, count, millis, previous_count, text, whole};
use super::join::joined;
use super::keyspace::Value;
use super::mutex::Acquired;
use super::{Args, Keyspace, Operation, Raw, Script};
use crate::error::Result;
use crate::model::{Name, Now};

pub(crate) const COUNT_DOWN: Script = Script {
    name: "latch_count_down",
    text: joined!(
        check::DAMAGED,
        check::BLAME,
        check::INTEGER,
        include_str!("lua/latch_count_down.lua")
    ),
};

/// What waiters are told when a latch opens.
const OPEN: &str = "0";
/// What is told of a latch that is new, or was deleted.
pub(crate) const CHANGED: &str = "1";

/// Looks whether a latch is open; one that is not there is.
#[derive(Clone, Debug)]
pub(crate) struct Check(pub(crate) Name);

impl Operation for Check {
    const SCRIPT: Script = count::READ;
    /// Held for open, which leaves nothing.
    type Reply = Acquired;

    fn keys(&self) -> Vec<&str> {
        vec![self.0.as_str()]
    }

    fn args(&self, out: &mut Args<'_>) {
        // The count must be an integer.
        out.number(1);
    }

    fn parse(raw: Raw) -> Result<Acquired> {
        let count = text(raw)?.as_deref().map(whole).transpose()?;
        Ok(match count {
            Some(1..) => Acquired::Busy(Some(LOOK)),
            Some(_) | None => Acquired::Held(None),
        })
    }

    fn apply(&self, state: &mut Keyspace, _now: Now) -> Result<Acquired> {
        let text = at(state, self.0.as_str())?.map(|count| count.to_string());
        Self::parse(text.map_or(Raw::Nil, |text| Raw::Bytes(text.into())))
    }
}

/// Counts down by one, and lets everybody go on at zero.
#[derive(Clone, Debug)]
pub(crate) struct CountDown {
    pub(crate) name: Name,
    pub(crate) once: IdempotencyKey,
}

impl Operation for CountDown {
    const SCRIPT: Script = COUNT_DOWN;
    /// The count before, if there was one.
    type Reply = Option<i64>;

    fn keys(&self) -> Vec<&str> {
        vec![self.name.as_str(), self.once.key()]
    }

    fn args(&self, out: &mut Args<'_>) {
        out.number(millis());
        let channel = self.name.latch_channel();
        out.text(&channel).publish_on(&channel);
    }

    fn parse(raw: Raw) -> Result<Option<i64>> {
        count(raw)
    }

    fn apply(&self, state: &mut Keyspace, now: Now) -> Result<Option<i64>> {
        if let Some(before) = self.once.before(state, previous_count)? {
            return Ok(before);
        }
        let key = self.name.as_str();
        let have = at(state, key)?;
        let said = have.map_or_else(String::new, |have| have.to_string());
        self.once.keep(state, &said, now);
        match have {
            Some(2..) => {
                let less = have.unwrap_or(2) - 1;
                state.change(key, Value::Text(less.to_string()));
            }
            Some(_) => drop(state.remove(key)),
            None => {}
        }
        if have == Some(1) {
            state.publish(self.name.latch_channel(), OPEN);
        }
        Ok(have)
    }
}
