//! Several mutexes in one step: all of them, or none.

use super::check::{self, Expected};
use super::join::joined;
use super::mutex::{Acquired, GONE, is_mutex, remaining};
use super::{Args, Keyspace, Operation, Raw, Script};
use crate::error::{Error, Result};
use crate::model::{HoldId, Name, Now, Ttl};
use crate::planted::{Fault, planted};

pub(crate) const ACQUIRE: Script = Script {
    name: "multi_acquire",
    text: joined!(
        check::DAMAGED,
        check::BLAME,
        check::HOLD_COUNT,
        check::HOLD,
        include_str!("lua/multi_acquire.lua")
    ),
};

/// Takes every lock, each under a hold id of its own; or says of the first that is busy how long.
#[derive(Clone, Debug)]
pub(crate) struct Acquire {
    pub(crate) wanted: Vec<(Name, HoldId)>,
    pub(crate) ttl: Ttl,
}

impl Operation for Acquire {
    const SCRIPT: Script = ACQUIRE;
    /// `Gone` if some of these holds are there and others not, as after a repeat that came late.
    type Reply = Acquired;

    fn keys(&self) -> Vec<&str> {
        self.wanted.iter().map(|(name, _)| name.as_str()).collect()
    }

    fn args(&self, out: &mut Args<'_>) {
        for (_, hold) in &self.wanted {
            out.text(hold.as_str());
        }
        out.number(self.ttl.as_millis());
    }

    fn parse(raw: Raw) -> Result<Acquired> {
        match raw {
            Raw::Nil => Ok(Acquired::Held(None)),
            Raw::Int(GONE) => Ok(Acquired::Gone),
            other => match other.list()?.as_slice() {
                [number, left] => Ok(busy(
                    usize::try_from(number.int()?).unwrap_or(usize::MAX),
                    left.int()?,
                )),
                _ => Err(Error::protocol(
                    "the multi-lock script did not return a two-element array",
                )),
            },
        }
    }

    fn needs_replication(&self, reply: &Acquired) -> bool {
        reply.is_held()
    }

    fn apply(&self, state: &mut Keyspace, now: Now) -> Result<Acquired> {
        let (mut mine, mut first) = (0, None);
        for (number, (name, hold)) in self.wanted.iter().enumerate() {
            match state.count(name.as_str(), hold.as_str())? {
                1.. => mine += 1,
                0 if state.value(name.as_str()).is_none() => {}
                0 => first = first.or(Some(number)),
            }
        }
        if mine > 0 && mine < self.wanted.len() {
            return Ok(Acquired::Gone);
        }
        if let Some(number) = first.filter(|_| !planted(Fault::OneFreeIsAll)) {
            let key = self.wanted[number].0.as_str();
            if !is_mutex(&state.hash(key)?) {
                return Err(Expected::Mutex.at(key));
            }
            return Ok(busy(number, state.pttl(key, now.mono_ms)));
        }
        for (name, hold) in &self.wanted {
            state.set_field(name.as_str(), hold.as_str(), 1)?;
            state.extend_ttl(name.as_str(), self.ttl.as_millis(), now.mono_ms);
        }
        Ok(Acquired::Held(None))
    }
}

fn busy(number: usize, pttl: i64) -> Acquired {
    match number {
        0 => Acquired::Busy(remaining(pttl)),
        _ => Acquired::Elsewhere(number),
    }
}
