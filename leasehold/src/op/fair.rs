//! The fair lock, as Redisson keeps it: a mutex, and a queue of who waits for it.
//!
//! Every waiter has a channel of its own, so that only the one whose turn it is gets woken.

use std::time::Duration;

use super::check;
use super::join::joined;
use super::mutex::{self, Acquired, Released, UNLOCKED};
use super::queue::{Keys, Queue};
use super::{Args, Keyspace, Operation, Raw, Script};
use crate::error::Result;
use crate::model::{HoldId, Name, Now};
use crate::planted::{Fault, planted};

const QUEUE: &str = include_str!("lua/fair_queue.lua");
const END: &str = "end\n";

pub(crate) const ACQUIRE: Script = Script {
    name: "fair_acquire",
    text: joined!(
        check::DAMAGED,
        check::BLAME,
        check::HOLD_COUNT,
        check::HOLD,
        check::INTEGER,
        "-- KEYS and ARGV as a mutex has them:\nlocal function take(KEYS, ARGV)\n",
        mutex::ACQUIRE_BODY,
        END,
        QUEUE,
        include_str!("lua/fair_acquire.lua"),
    ),
};
pub(crate) const RELEASE: Script = Script {
    name: "fair_release",
    text: joined!(
        check::DAMAGED,
        check::BLAME,
        check::HOLD_COUNT,
        "-- KEYS and ARGV as a mutex has them:\nlocal function leave(KEYS, ARGV)\n",
        mutex::RELEASE_BODY,
        END,
        QUEUE,
        include_str!("lua/fair_release.lua"),
    ),
};
pub(crate) const FORCE_UNLOCK: Script = Script {
    name: "fair_force_unlock",
    text: joined!(
        check::DAMAGED,
        check::BLAME,
        check::HOLD_COUNT,
        check::HOLD,
        "-- KEYS and ARGV as a mutex has them:\nlocal function unlock(KEYS, ARGV)\n",
        mutex::FORCE_UNLOCK_BODY,
        END,
        QUEUE,
        include_str!("lua/fair_force_unlock.lua"),
    ),
};
pub(crate) const ATTEND: Script = Script {
    name: "fair_attend",
    text: joined!(
        check::DAMAGED,
        check::BLAME,
        QUEUE,
        include_str!("lua/fair_attend.lua")
    ),
};

/// The reply to who is not the first in the queue.
const OTHERS_FIRST: i64 = -6;
/// How long to wait for one's turn before looking: whose turn it is gets told.
const TURN: Duration = Duration::from_secs(3600);

/// The channel of one waiter.
pub(crate) fn channel(name: &Name, waiter: &str) -> String {
    [&name.mutex_channel(), ":", waiter].concat()
}

/// Tells the first in the queue; where nobody waits there, those who wait for a mutex.
fn next_channel(name: &Name, first: Option<&str>) -> String {
    first.map_or_else(|| name.mutex_channel(), |first| channel(name, first))
}

/// Reaches a hold count, or stands in the queue.
#[derive(Clone, Debug)]
pub(crate) struct Acquire {
    pub(crate) keys: Keys,
    /// What is asked of the lock itself.
    pub(crate) mutex: mutex::Acquire,
    /// How long a place in the queue outlives this sign of life; none to take none.
    pub(crate) place: Option<Duration>,
}

impl Operation for Acquire {
    const SCRIPT: Script = ACQUIRE;
    type Reply = Acquired;

    fn keys(&self) -> Vec<&str> {
        let mut keys = self.keys.all();
        keys.extend(self.mutex.token_key.as_deref());
        keys
    }

    fn args(&self, out: &mut Args<'_>) {
        self.mutex.args(out);
        out.number(self.place.map_or(0, millis));
    }

    fn parse(raw: Raw) -> Result<Acquired> {
        match raw {
            Raw::Int(OTHERS_FIRST) => Ok(Acquired::Busy(Some(TURN))),
            other => mutex::Acquire::parse(other),
        }
    }

    fn needs_replication(&self, reply: &Acquired) -> bool {
        reply.is_held()
    }

    fn apply(&self, state: &mut Keyspace, now: Now) -> Result<Acquired> {
        let hold = &self.mutex.hold;
        let mut queue = Queue::take(state, &self.keys, now)?;
        let first = queue.first();
        let mine = first.as_deref() == Some(hold.as_str());
        let others = first.is_some() && !mine;
        let free = state.value(self.keys.lock.as_str()).is_none();
        let mut reply = match free && others && self.mutex.count == 1 {
            true => Ok(Acquired::Busy(Some(TURN))),
            false => self.mutex.apply(state, now),
        };
        match (&reply, self.place) {
            (Ok(Acquired::Held(_)), _) if mine => queue.advance(self.mutex.ttl.as_millis()),
            (Ok(Acquired::Busy(_)), Some(place)) => {
                queue.stand(hold, millis(place));
                if queue.waiters().next() != Some(hold.as_str()) {
                    reply = Ok(Acquired::Busy(Some(TURN)));
                }
            }
            _ => {}
        }
        queue.keep(state);
        reply
    }
}

/// Leaves a hold count, or a place in the queue; tells who is first then.
#[derive(Clone, Debug)]
pub(crate) struct Release {
    pub(crate) keys: Keys,
    pub(crate) mutex: mutex::Release,
}

impl Operation for Release {
    const SCRIPT: Script = RELEASE;
    type Reply = Released;

    fn keys(&self) -> Vec<&str> {
        self.keys.all()
    }

    fn args(&self, out: &mut Args<'_>) {
        self.mutex.args(out);
    }

    fn parse(raw: Raw) -> Result<Released> {
        mutex::Release::parse(raw)
    }

    fn reports_loss(&self, released: &Released) -> bool {
        *released == Released::Gone
    }

    fn apply(&self, state: &mut Keyspace, now: Now) -> Result<Released> {
        let lock = self.keys.lock.as_str();
        // Looked at first: a key that is no lock leaves the queue as it is.
        state.hash(lock)?;
        let mut queue = Queue::take(state, &self.keys, now)?;
        if self.mutex.leave > 0 {
            queue.keep(state);
            return self.mutex.apply(state, now);
        }
        queue.leave(&self.mutex.hold);
        let first = match planted(Fault::LastIsWoken) {
            true => queue.waiters().last().map(str::to_owned),
            false => queue.first(),
        };
        queue.keep(state);
        let channel = next_channel(&self.keys.lock, first.as_deref());
        let released = self.mutex.published(state, now, channel.clone())?;
        if released == Released::Gone && first.is_some() && state.value(lock).is_none() {
            // Whose turn it is may not know: the one who left may have been told.
            state.publish(channel, UNLOCKED);
        }
        Ok(released)
    }
}

/// Breaks the lock, whoever holds it, and tells the first in the queue.
#[derive(Clone, Debug)]
pub(crate) struct ForceUnlock {
    pub(crate) keys: Keys,
}

impl Operation for ForceUnlock {
    const SCRIPT: Script = FORCE_UNLOCK;
    /// Whether somebody held it.
    type Reply = bool;
    /// As that of a mutex.
    const IDEMPOTENT: bool = false;

    fn keys(&self) -> Vec<&str> {
        self.keys.all()
    }

    fn args(&self, out: &mut Args<'_>) {
        out.text(self.keys.lock.mutex_channel()).publish();
    }

    fn parse(raw: Raw) -> Result<bool> {
        mutex::ForceUnlock::parse(raw)
    }

    fn apply(&self, state: &mut Keyspace, now: Now) -> Result<bool> {
        state.hash(self.keys.lock.as_str())?;
        let mut queue = Queue::take(state, &self.keys, now)?;
        let first = queue.first();
        queue.keep(state);
        let channel = next_channel(&self.keys.lock, first.as_deref());
        let name = self.keys.lock.clone();
        mutex::ForceUnlock { name }.published(state, channel)
    }
}

/// Says that waiters live, and puts right what is wrong with the queue. Replies whether each of
/// them stands in it.
#[derive(Clone, Debug)]
pub(crate) struct Heartbeat {
    pub(crate) keys: Keys,
    pub(crate) holds: Vec<HoldId>,
    /// How long their places outlive this sign of life.
    pub(crate) place: Duration,
}

impl Operation for Heartbeat {
    const SCRIPT: Script = ATTEND;
    type Reply = Vec<bool>;

    fn keys(&self) -> Vec<&str> {
        self.keys.all()
    }

    fn args(&self, out: &mut Args<'_>) {
        out.number(millis(self.place));
        out.text(self.keys.lock.mutex_channel()).publish();
        self.holds.iter().for_each(|hold| {
            out.text(hold.as_str());
        });
    }

    fn parse(raw: Raw) -> Result<Vec<bool>> {
        super::renew::held(raw)
    }

    fn apply(&self, state: &mut Keyspace, now: Now) -> Result<Vec<bool>> {
        let lock = &self.keys.lock;
        let free = state.hash(lock.as_str())?.is_empty();
        let mut queue = Queue::take(state, &self.keys, now)?;
        let turn = queue.first().filter(|_| free);
        let stand = queue.attend(&self.holds, millis(self.place), turn.as_deref());
        queue.keep(state);
        if let Some(turn) = turn {
            state.publish(channel(lock, &turn), UNLOCKED);
        }
        Ok(stand)
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
