//! The semaphore whose permits have leases, as Redisson keeps it: the string `name` counts what is
//! available, a sorted set has the id of each permit that is out, with the end of its lease.

use std::collections::BTreeMap;
use std::time::Duration;

use super::check::{self, Expected};
use super::join::joined;
use super::keyspace::Value;
use super::mutex::{Acquired, GONE, Released, remaining};
use super::renew::{Renewal, held, prolongs};
use super::{Args, Keyspace, Operation, Raw, Script};
use crate::error::{Error, Result};
use crate::model::{HoldId, Name, Now, Ttl};
use crate::planted::{Fault, planted};

pub(crate) const ACQUIRE: Script = Script {
    name: "permit_acquire",
    text: joined!(
        check::DAMAGED,
        check::BLAME,
        check::PERMIT_COUNT,
        include_str!("lua/permit_acquire.lua")
    ),
};
pub(crate) const RELEASE: Script = Script {
    name: "permit_release",
    text: joined!(
        check::DAMAGED,
        check::BLAME,
        check::PERMIT_COUNT,
        include_str!("lua/permit_release.lua")
    ),
};
pub(crate) const RENEW: Script = Script {
    name: "permit_renew",
    text: include_str!("lua/permit_renew.lua"),
};

/// How many permits are struck off in one call, beyond those asked for.
const STRUCK: usize = 100;
/// Counts are less than this, so that scripts reckon without loss.
pub(super) const MOST: i64 = 1 << 53;
/// The deadline that Redisson gives a permit without a lease. Later ones mean the same.
pub(super) const NEVER: i64 = 922_337_203_685_477;

/// The keys of a semaphore, as each of its scripts takes them.
#[derive(Clone, Debug)]
pub(crate) struct Keys {
    pub(super) name: Name,
    pub(super) out: String,
}

impl Keys {
    pub(crate) fn new(name: Name) -> Self {
        let out = name.permits_key();
        Self { name, out }
    }

    pub(super) fn both(&self) -> Vec<&str> {
        vec![self.name.as_str(), &self.out]
    }
}

/// What stands at the store of one semaphore. The ends are on the store's own clock, which on
/// servers alone is the time of day.
pub(super) struct Pool {
    pub(super) available: Option<i64>,
    pub(super) out: BTreeMap<String, i64>,
}

impl Pool {
    pub(super) fn read(state: &Keyspace, keys: &Keys) -> Result<Self> {
        let out = state.sorted(&keys.out)?;
        let parse =
            |text: &str| check::integer(text).filter(|count| (1 - MOST..MOST).contains(count));
        let available = state.parsed(keys.name.as_str(), parse, Expected::PermitCount)?;
        Ok(Self { available, out })
    }

    pub(super) fn write(self, state: &mut Keyspace, keys: &Keys) {
        if let Some(available) = self.available {
            state.change(keys.name.as_str(), Value::Text(available.to_string()));
        }
        state.change(&keys.out, Value::Sorted(self.out));
    }

    /// How many leases are over.
    pub(super) fn over(&self, now: i64) -> i64 {
        count(self.out.values().filter(|&&end| end <= now))
    }

    /// How many permits of a hold are out, and how many of them have a lease that goes on.
    fn of(&self, hold: &HoldId, now: i64) -> (i64, i64) {
        let ends: Vec<_> = entries(hold)
            .filter_map(|id| self.out.get(&id).copied())
            .collect();
        (count(&ends), count(ends.iter().filter(|&&end| end > now)))
    }

    /// Strikes off the permits whose leases ended first, `most` at most. How many they were.
    fn strike(&mut self, now: i64, most: usize) -> i64 {
        let over = self.out.iter().filter(|&(_, &end)| end <= now);
        let mut over: Vec<_> = over.map(|(id, &end)| (end, id.clone())).collect();
        over.sort_unstable();
        over.truncate(most);
        for (_, id) in &over {
            self.out.remove(id);
        }
        count(&over)
    }

    /// Lets the permits of a hold last until `end` at least.
    fn extend_ttl(&mut self, hold: &HoldId, end: i64) {
        for id in entries(hold) {
            let at = self.out.entry(id).or_insert(end);
            *at = end.max(*at);
        }
    }
}

pub(super) fn count<T>(items: impl IntoIterator<Item = T>) -> i64 {
    i64::try_from(items.into_iter().count()).unwrap_or(i64::MAX)
}

/// The permits of a hold as a [`Keyspace`] has them.
pub(super) fn entries(hold: &HoldId) -> impl Iterator<Item = String> {
    let ids = hold.permits().into_iter().flatten();
    ids.map(|id| format!("{id:032x}"))
}

/// The permits of a hold as a server has them.
pub(super) fn ids(hold: &HoldId, out: &mut Args<'_>) {
    for id in hold.permits().into_iter().flatten() {
        out.bytes(&id.to_be_bytes());
    }
}

pub(super) fn moment(ms: u64) -> i64 {
    i64::try_from(ms).unwrap_or(i64::MAX)
}

fn end(ttl: Ttl, now: Now) -> i64 {
    moment(now.mono_ms.saturating_add(ttl.as_millis()))
}

/// The holds whose permits are out at the semaphore that `key` counts: the permits of one hold
/// follow each other.
pub(super) fn holds(state: &Keyspace, key: &str) -> Vec<HoldId> {
    let out = Name::new(key).and_then(|name| state.sorted(&name.permits_key()));
    let mut runs: Vec<(u128, u16)> = vec![];
    for id in out.unwrap_or_default().into_keys() {
        let Ok(id) = u128::from_str_radix(&id, 16) else {
            continue;
        };
        match runs.last_mut() {
            Some((first, count)) if *first + u128::from(*count) == id => *count += 1,
            _ => runs.push((id, 1)),
        }
    }
    let hold = |(first, count)| HoldId::of_permits(first, count);
    runs.into_iter().map(hold).collect()
}

/// Gives back every permit of the semaphore that `key` counts, as no holder is left.
pub(super) fn return_all(state: &mut Keyspace, key: &str) {
    let Ok(keys) = Name::new(key).map(Keys::new) else {
        return;
    };
    if let Ok(mut pool) = Pool::read(state, &keys) {
        let out = count(std::mem::take(&mut pool.out));
        pool.available = pool.available.map(|available| available + out);
        pool.write(state, &keys);
    }
}

/// Lets the permits of a living holder last for `ttl_ms` from now, before the last third of that
/// begins.
pub(crate) fn keep(state: &mut Keyspace, name: Name, hold: &HoldId, ttl_ms: u64, now: Now) {
    let keys = Keys::new(name);
    let Ok(mut pool) = Pool::read(state, &keys) else {
        return;
    };
    let soon = moment(now.mono_ms.saturating_add(ttl_ms / 3 * 2));
    let (mine, late) = pool.of(hold, soon);
    if late < mine {
        pool.extend_ttl(hold, moment(now.mono_ms.saturating_add(ttl_ms)));
        pool.write(state, &keys);
    }
}

/// Takes permits, all or none.
#[derive(Clone, Debug)]
pub(crate) struct Acquire {
    pub(crate) keys: Keys,
    pub(crate) hold: HoldId,
    pub(crate) ttl: Ttl,
}

impl Operation for Acquire {
    const SCRIPT: Script = ACQUIRE;
    type Reply = Acquired;

    fn keys(&self) -> Vec<&str> {
        self.keys.both()
    }

    fn args(&self, out: &mut Args<'_>) {
        out.number(self.ttl.as_millis());
        out.text(self.keys.name.semaphore_channel()).publish();
        ids(&self.hold, out);
    }

    fn parse(raw: Raw) -> Result<Acquired> {
        match raw {
            Raw::Nil => Ok(Acquired::Held(None)),
            other => Ok(Acquired::Busy(remaining(other.int()?))),
        }
    }

    fn needs_replication(&self, reply: &Acquired) -> bool {
        reply.is_held()
    }

    fn apply(&self, state: &mut Keyspace, now: Now) -> Result<Acquired> {
        let mut pool = Pool::read(state, &self.keys)?;
        let (at, want) = (moment(now.mono_ms), count(entries(&self.hold)));
        let (mine, live) = pool.of(&self.hold, at);
        let enough = |available: &i64| live == want || available + pool.over(at) + live >= want;
        let Some(available) = pool.available.filter(enough) else {
            let next = pool
                .out
                .values()
                .filter(|&&end| end > at && end < NEVER)
                .min();
            let left = next.and_then(|end| u64::try_from(end - at).ok());
            return Ok(Acquired::Busy(left.map(Duration::from_millis)));
        };
        let mine = if planted(Fault::PermitCountsTwice) {
            0
        } else {
            mine
        };
        pool.extend_ttl(&self.hold, end(self.ttl, now));
        let struck = pool.strike(at, STRUCK + entries(&self.hold).count());
        let free = available - (want - mine) + struck;
        pool.available = Some(free);
        pool.write(state, &self.keys);
        if let Ok(left) = u64::try_from(state.pttl(self.keys.name.as_str(), now.mono_ms)) {
            state.extend_ttl(&self.keys.out, left, now.mono_ms);
        }
        if struck > 0 && free > 0 {
            state.publish(self.keys.name.semaphore_channel(), free.to_string());
        }
        Ok(Acquired::Held(None))
    }
}

/// Gives permits back and tells the waiters.
#[derive(Clone, Debug)]
pub(crate) struct Release {
    pub(crate) keys: Keys,
    pub(crate) hold: HoldId,
}

impl Operation for Release {
    const SCRIPT: Script = RELEASE;
    type Reply = Released;

    fn keys(&self) -> Vec<&str> {
        self.keys.both()
    }

    fn args(&self, out: &mut Args<'_>) {
        out.text(self.keys.name.semaphore_channel()).publish();
        ids(&self.hold, out);
    }

    fn parse(raw: Raw) -> Result<Released> {
        match raw.int()? {
            2 => Ok(Released::Freed { published: false }),
            1 => Ok(Released::Freed { published: true }),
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
        let want = count(entries(&self.hold));
        let out = state.sorted(&self.keys.out)?;
        let mine = count(entries(&self.hold).filter(|id| out.contains_key(id)));
        let back = match planted(Fault::StruckPermitComesBack) {
            true => want,
            false => mine,
        };
        if back == 0 {
            return Ok(Released::Gone);
        }
        let mut pool = Pool::read(state, &self.keys)?;
        let (_, live) = pool.of(&self.hold, moment(now.mono_ms));
        for id in entries(&self.hold) {
            pool.out.remove(&id);
        }
        // Nothing comes back to a semaphore that is gone.
        pool.available = pool.available.map(|available| available + back);
        if let Some(free) = pool.available {
            state.publish(self.keys.name.semaphore_channel(), free.to_string());
        }
        pool.write(state, &self.keys);
        match live == want {
            true => Ok(Released::Freed { published: true }),
            false => Ok(Released::Gone),
        }
    }
}

/// Renews the permits of many holds, all in one slot. Replies whether each is held, in order.
#[derive(Clone, Debug)]
pub(crate) struct Batch(Vec<(Keys, Renewal)>);

impl Batch {
    pub(crate) fn new(renewals: Vec<Renewal>) -> Self {
        let keyed = |renewal: Renewal| (Keys::new(renewal.name.clone()), renewal);
        Self(renewals.into_iter().map(keyed).collect())
    }
}

impl Operation for Batch {
    const SCRIPT: Script = RENEW;
    type Reply = Vec<bool>;

    fn keys(&self) -> Vec<&str> {
        self.0.iter().map(|(keys, _)| keys.out.as_str()).collect()
    }

    fn args(&self, out: &mut Args<'_>) {
        for (_, Renewal { hold, ttl, .. }) in &self.0 {
            out.number(ttl.map_or(0, Ttl::as_millis));
            out.text(entries(hold).count().to_string());
            ids(hold, out);
        }
    }

    fn parse(raw: Raw) -> Result<Vec<bool>> {
        held(raw)
    }

    fn needs_replication(&self, held: &Vec<bool>) -> bool {
        prolongs(self.0.iter().map(|(_, renewal)| renewal), held)
    }

    fn reports_loss(&self, held: &Vec<bool>) -> bool {
        held.contains(&false)
    }

    fn apply(&self, state: &mut Keyspace, now: Now) -> Result<Vec<bool>> {
        let renewed = |(keys, renewal): &(Keys, Renewal)| {
            let out = state.sorted(&keys.out).unwrap_or_default();
            let available = None;
            let mut pool = Pool { available, out };
            let (_, live) = pool.of(&renewal.hold, moment(now.mono_ms));
            let held = live == count(entries(&renewal.hold));
            if let Some(ttl) = renewal.ttl.filter(|_| held) {
                pool.extend_ttl(&renewal.hold, end(ttl, now));
                pool.write(state, keys);
            }
            held
        };
        Ok(self.0.iter().map(renewed).collect())
    }
}
