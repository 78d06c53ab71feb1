//! The read-write lock, as Redisson keeps it: a hash with a `mode`, and the count of each hold.
//!
//! A read hold has the field `uuid:digits`, and for each count a key of its own that lives as long
//! as its lease: the hash lives as long as the longest hold. Of a hold's keys the first has its
//! longest lease. A write hold has the field `uuid:digits:write` and no key.

pub(super) mod leases;

use self::leases::{EXPIRED, MAX_LEASES, NO_TTL, TOLERANCE, UNKNOWN, with_leases};
use super::check::Expected;
use super::keyspace::{Fields, Value};
use super::mutex::{self, Acquired, Released, remaining};
use super::renew::{self, Renewal, held, prolongs};
use super::{Args, Keyspace, Operation, Raw, Script};
use crate::error::Result;
use crate::model::{HoldId, Name, Now, Ttl};
use crate::planted::{Fault, planted};

pub(crate) const READ: Script = Script {
    name: "rw_read",
    text: with_leases!(include_str!("lua/rw_read.lua")),
};
pub(crate) const RELEASE: Script = Script {
    name: "rw_release",
    text: with_leases!(include_str!("lua/rw_release.lua")),
};
pub(crate) const RENEW: Script = Script {
    name: "rw_renew",
    text: with_leases!(include_str!("lua/rw_renew.lua")),
};
pub(super) const MODE: &str = "mode";
const READING: &str = "read";
pub(super) const WRITING: &str = "write";
/// How the field of a write hold ends.
pub(super) const WRITE_FIELD: &str = ":write";
/// What waiters are told by a reader that goes.
const READER_LEFT: &str = "0";
/// What waiters are told when all who want to read may come.
pub(super) const WRITER_LEFT: &str = "1";

/// The field of a hold that writes.
fn write_field(hold: &HoldId) -> HoldId {
    HoldId::found(&[hold.as_str(), WRITE_FIELD].concat())
}

/// The hold of a field, if it is one of a read-write lock or of a mutex.
pub(crate) fn hold_of(field: &str) -> Option<HoldId> {
    let hold = field.strip_suffix(WRITE_FIELD).unwrap_or(field);
    hold.parse().ok()
}

/// Reaches a count on the read side.
#[derive(Clone, Debug)]
pub(crate) struct Read {
    pub(crate) name: Name,
    pub(crate) hold: HoldId,
    pub(crate) count: u64,
    pub(crate) ttl: Ttl,
    /// A write hold that lets this one in.
    pub(crate) under: Option<HoldId>,
    keys: [String; 2],
}

impl Read {
    pub(crate) fn new(
        name: Name,
        hold: HoldId,
        (count, ttl): (u64, Ttl),
        under: Option<&HoldId>,
    ) -> Self {
        let keys = [1, count].map(|count| key(&name, hold.as_str(), count));
        let under = under.map(write_field);
        Self {
            name,
            hold,
            count,
            ttl,
            under,
            keys,
        }
    }
}

impl Operation for Read {
    const SCRIPT: Script = READ;
    type Reply = Acquired;

    fn keys(&self) -> Vec<&str> {
        let [first, this] = &self.keys;
        vec![self.name.as_str(), first, this]
    }

    fn args(&self, out: &mut Args<'_>) {
        out.text(self.hold.as_str())
            .number(self.count)
            .number(self.ttl.as_millis())
            .text(self.under.as_ref().map_or("", HoldId::as_str))
            .text(self.name.read_holds());
    }

    fn parse(raw: Raw) -> Result<Acquired> {
        mutex::Acquire::parse(raw)
    }

    fn needs_replication(&self, reply: &Acquired) -> bool {
        reply.is_held()
    }

    fn apply(&self, state: &mut Keyspace, now: Now) -> Result<Acquired> {
        let (lock, [first, this]) = (self.name.as_str(), &self.keys);
        let fields = state.hash(lock)?;
        check_mode(lock, &fields)?;
        let have = match state.pttl(first, now.mono_ms) {
            -2 => 0,
            _ => state.count(lock, self.hold.as_str())?,
        };
        let open = match (fields.get(MODE).map(String::as_str), &self.under) {
            (Some(WRITING), Some(writer)) => state.count(lock, writer.as_str())? > 0,
            (mode, _) => mode != Some(WRITING),
        };
        let fresh = open && have == 0 && self.count == 1;
        if fresh || (have > 0 && (have == self.count || have + 1 == self.count)) {
            leases::record_clients(state, &self.name, self.ttl.as_millis(), now)?;
            if fields.is_empty() {
                state.set_field(lock, MODE, READING)?;
            }
            state.set_field(lock, self.hold.as_str(), self.count)?;
            if state.value(this).is_none() {
                state.put_text(this, "1");
            }
            for key in [lock, first, this] {
                state.extend_ttl(key, self.ttl.as_millis(), now.mono_ms);
            }
            return Ok(Acquired::Held(None));
        }
        if have > 0 || self.count > 1 {
            return Ok(Acquired::Gone);
        }
        busy(state, lock, &fields, now)
    }
}

/// Reaches a count on the write side, with the script of the mutex.
#[derive(Clone, Debug)]
pub(crate) struct Write(mutex::Acquire);

impl Write {
    /// The same as of a mutex, for a hold that writes.
    pub(crate) fn new(mut acquire: mutex::Acquire) -> Self {
        acquire.hold = write_field(&acquire.hold);
        Self(acquire)
    }
}

impl Operation for Write {
    const SCRIPT: Script = mutex::ACQUIRE;
    type Reply = Acquired;

    fn keys(&self) -> Vec<&str> {
        self.0.keys()
    }

    fn args(&self, out: &mut Args<'_>) {
        self.0.args(out);
        out.text(WRITING);
    }

    fn parse(raw: Raw) -> Result<Acquired> {
        mutex::Acquire::parse(raw)
    }

    fn needs_replication(&self, reply: &Acquired) -> bool {
        reply.is_held()
    }

    fn apply(&self, state: &mut Keyspace, now: Now) -> Result<Acquired> {
        let lock = self.0.name.as_str();
        let fields = state.hash(lock)?;
        if self.0.count == 1 && !fields.is_empty() && !fields.contains_key(self.0.hold.as_str()) {
            return busy(state, lock, &fields, now);
        }
        let acquired = self.0.apply(state, now)?;
        if fields.is_empty() && matches!(acquired, Acquired::Held(_)) {
            state.set_field(lock, MODE, WRITING)?;
        }
        Ok(acquired)
    }
}

fn busy(state: &Keyspace, lock: &str, fields: &Fields, now: Now) -> Result<Acquired> {
    check_mode(lock, fields)?;
    Ok(Acquired::Busy(remaining(state.pttl(lock, now.mono_ms))))
}

/// Leaves a count on either side; 0 gives that side back.
#[derive(Clone, Debug)]
pub(crate) struct Release {
    pub(crate) name: Name,
    pub(crate) leave: u64,
    /// As it stands in the lock.
    field: HoldId,
    /// The first key of a read hold.
    first: Option<String>,
}

impl Release {
    pub(crate) fn reader(name: Name, hold: HoldId, leave: u64) -> Self {
        let first = Some(key(&name, hold.as_str(), 1));
        let field = hold;
        Self {
            name,
            leave,
            field,
            first,
        }
    }

    pub(crate) fn writer(name: Name, hold: &HoldId, leave: u64) -> Self {
        let (field, first) = (write_field(hold), None);
        Self {
            name,
            leave,
            field,
            first,
        }
    }

    fn word(&self) -> &'static str {
        match self.first {
            Some(_) => READER_LEFT,
            None => WRITER_LEFT,
        }
    }

    /// Returns the TTL that the remaining readers need, or [`EXPIRED`]. Removes expired readers.
    fn required_ttl(&self, state: &mut Keyspace, left: i64, now: Now) -> Result<i64> {
        let lock = self.name.as_str();
        let (mut fields, mut longest) = (state.hash(lock)?, EXPIRED);
        for (field, count) in fields.clone() {
            if field == MODE {
                continue;
            }
            if !leases::are_maintained(state, &self.name, &field) {
                return Ok(left);
            }
            match leases::stored(state, &self.name, (&field, &count), now) {
                EXPIRED => _ = fields.remove(&field),
                UNKNOWN | NO_TTL => return Ok(left),
                has if left - has <= TOLERANCE => return Ok(left),
                has => longest = longest.max(has),
            }
        }
        state.change(lock, Value::Hash(fields));
        Ok(longest)
    }
}

impl Operation for Release {
    const SCRIPT: Script = RELEASE;
    type Reply = Released;

    fn keys(&self) -> Vec<&str> {
        let first = self.first.as_deref();
        [self.name.as_str()].into_iter().chain(first).collect()
    }

    fn args(&self, out: &mut Args<'_>) {
        out.text(self.field.as_str())
            .number(self.leave)
            .text(self.name.read_holds())
            .text(self.name.rw_channel())
            .publish()
            .text(self.word());
    }

    fn parse(raw: Raw) -> Result<Released> {
        mutex::Release::parse(raw)
    }

    fn reports_loss(&self, released: &Released) -> bool {
        *released == Released::Gone
    }

    fn apply(&self, state: &mut Keyspace, now: Now) -> Result<Released> {
        let (lock, field) = (self.name.as_str(), self.field.as_str());
        let mut fields = state.hash(lock)?;
        let have = state.count(lock, field)?;
        if have == 0 || (self.leave > 0 && have != self.leave && have != self.leave + 1) {
            return Ok(Released::Gone);
        }
        let reads = self.first.is_some();
        let own = leases::stored(state, &self.name, (field, &have.to_string()), now);
        let over = reads && own == EXPIRED;
        if self.leave > 0 {
            if over {
                return Ok(Released::Gone);
            }
            state.set_field(lock, field, self.leave)?;
            if have > self.leave {
                state.remove(&key(&self.name, field, have));
            }
            return Ok(Released::StillHeld);
        }
        check_mode(lock, &fields)?;
        let reply = match over {
            true => Released::Gone,
            false => Released::Freed { published: true },
        };
        let left = state.pttl(lock, now.mono_ms);
        fields.remove(field);
        let writing = fields.get(MODE).is_some_and(|mode| mode == WRITING);
        let alone = fields.len() <= 1 || planted(Fault::ReaderFreesAll);
        let keeps_ttl = reads && (writing || own != UNKNOWN && left - own > TOLERANCE);
        if !alone && !keeps_ttl {
            leases::record_clients(state, &self.name, 0, now)?;
        }
        for count in 1..=have.min(MAX_LEASES) {
            state.remove(&key(&self.name, field, count));
        }
        if !alone && !reads {
            fields.insert(MODE.to_owned(), READING.to_owned());
        }
        state.change(lock, Value::Hash(fields));
        if !alone && keeps_ttl {
            return Ok(reply);
        }
        let longest = match alone {
            true => EXPIRED,
            false => self.required_ttl(state, left, now)?,
        };
        if longest == EXPIRED {
            state.remove(lock);
            state.remove(&leases::clients_key(&self.name));
        } else if longest != left {
            for key in [lock, &leases::clients_key(&self.name)] {
                state.cut(key, longest.unsigned_abs(), now.mono_ms);
            }
        } else if reads {
            return Ok(reply);
        }
        if reads || longest == EXPIRED || !planted(Fault::SilentDowngrade) {
            state.publish(self.name.rw_channel(), self.word());
        }
        Ok(reply)
    }
}

/// Renews many write holds, all in one slot.
pub(crate) fn writers(renewals: Vec<Renewal>) -> renew::Batch {
    let writer = |one: Renewal| Renewal {
        hold: write_field(&one.hold),
        ..one
    };
    renew::Batch(renewals.into_iter().map(writer).collect())
}

/// Renews many read holds, all in one slot.
#[derive(Clone, Debug)]
pub(crate) struct Batch {
    renewals: Vec<Renewal>,
    /// The first key of each.
    keys: Vec<String>,
}

impl Batch {
    pub(crate) fn new(renewals: Vec<Renewal>) -> Self {
        let first = |one: &Renewal| key(&one.name, one.hold.as_str(), 1);
        let keys = renewals.iter().map(first).collect();
        Self { renewals, keys }
    }
}

impl Operation for Batch {
    const SCRIPT: Script = RENEW;
    type Reply = Vec<bool>;

    fn keys(&self) -> Vec<&str> {
        let both = self.renewals.iter().zip(&self.keys);
        both.flat_map(|(one, key)| [one.name.as_str(), key])
            .collect()
    }

    fn args(&self, out: &mut Args<'_>) {
        self.renewals.iter().for_each(|renewal| renewal.args(out));
    }

    fn parse(raw: Raw) -> Result<Vec<bool>> {
        held(raw)
    }

    fn needs_replication(&self, held: &Vec<bool>) -> bool {
        prolongs(&self.renewals, held)
    }

    fn reports_loss(&self, held: &Vec<bool>) -> bool {
        held.contains(&false)
    }

    fn apply(&self, state: &mut Keyspace, now: Now) -> Result<Vec<bool>> {
        let renewed = |Renewal { name, hold, ttl }: &Renewal| {
            let (lock, ttl) = (name.as_str(), ttl.map(Ttl::as_millis));
            if state
                .count(lock, hold.as_str())
                .is_ok_and(|count| count > 0)
            {
                leases::record_clients(state, name, ttl.unwrap_or(0), now)?;
            }
            let keys = read_keys(state, name, hold);
            let mut longest = -1;
            for key in &keys {
                if let Some(ttl) = ttl {
                    state.extend_ttl(key, ttl, now.mono_ms);
                }
                longest = longest.max(state.pttl(key, now.mono_ms));
            }
            // Others may have let the lock end before this hold. One without an end stays so.
            let ends = ttl.is_some() || state.pttl(lock, now.mono_ms) != -1;
            if let (true, Ok(longest)) = (ends, u64::try_from(longest)) {
                state.extend_ttl(lock, longest, now.mono_ms);
            }
            if let (true, Some(ttl)) = (planted(Fault::ReaderCutsOthers), ttl) {
                state.cut(lock, ttl, now.mono_ms);
            }
            Ok(!keys.is_empty())
        };
        self.renewals.iter().map(renewed).collect()
    }
}

/// The keys that a read hold has at this moment; none if there is no such hold.
pub(crate) fn read_keys(state: &Keyspace, name: &Name, hold: &HoldId) -> Vec<String> {
    let count = state.count(name.as_str(), hold.as_str()).unwrap_or(0);
    let keys = (1..=count.min(MAX_LEASES)).map(|count| key(name, hold.as_str(), count));
    keys.filter(|key| state.value(key).is_some()).collect()
}

/// Gives back whatever a hold has, of either side.
pub(crate) fn free(state: &mut Keyspace, name: &Name, hold: &HoldId, now: Now) -> Result<Released> {
    let writer = Release::writer(name.clone(), hold, 0).apply(state, now)?;
    match writer {
        Released::Gone => Release::reader(name.clone(), hold.clone(), 0).apply(state, now),
        _ => Ok(writer),
    }
}

/// The key by which a read hold lives, for one of its counts.
pub(super) fn key(name: &Name, field: &str, count: u64) -> String {
    format!("{}{field}:rwlock_timeout:{count}", name.read_holds())
}

/// Whether a hash is a read-write lock.
pub(crate) fn has_mode(fields: &Fields) -> bool {
    let mode = fields.get(MODE).map(String::as_str);
    matches!(mode, Some(READING | WRITING))
}

/// Rejects a hash without a valid mode. An empty one is a free lock.
pub(super) fn check_mode(lock: &str, fields: &Fields) -> Result<()> {
    match fields.is_empty() || has_mode(fields) {
        true => Ok(()),
        false => Err(Expected::RwLock.at(lock)),
    }
}
