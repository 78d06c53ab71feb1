//! The read-write lock in Redisson's format: a hash with a `mode` and the count of each hold.
//!
//! A read hold has the field `uuid:digits` and one lease key per count, of which the first has the
//! longest TTL. A write hold has the field `uuid:digits:write` and no lease key. The hash expires
//! with its longest hold.

pub(crate) mod intent;
mod leases;
pub(crate) mod peek;
pub(crate) mod upgrade;

use self::leases::{EXPIRED, MAX_LEASES, MODE, NO_TTL, READING, TOLERANCE, UNKNOWN, lease_key};
use super::check::{self, Expected};
use super::keyspace::Fields;
use super::mutex;
use super::renew::{self, Renewal, extends_any};
use super::reply::{Acquired, Released, remaining, unexpected};
use super::{
    Args, HolderEntry, Inspected, KeyList, Keyspace, Merge, Operation, Raw, Script, scripts,
};
use crate::error::Result;
use crate::model::{HoldId, LockKind, Name, Now, Ttl};

/// How many fields a release scans for the longest lease.
const MAX_FIELDS_SCANNED: usize = 1024;
const WRITING: &str = "write";
/// The suffix of a write hold's field.
const WRITE_SUFFIX: &str = ":write";
/// The payload that a reader publishes when it releases.
const READ_UNLOCKED: &str = "0";
/// The payload that wakes all waiting readers.
const WRITE_UNLOCKED: &str = "1";

/// Returns the field of a write hold.
fn write_field(hold: &HoldId) -> HoldId {
    HoldId::found(&[hold.as_str(), WRITE_SUFFIX].concat())
}

/// Parses the hold ID in a field of a read-write lock or mutex.
pub(super) fn hold_of(field: &str) -> Option<HoldId> {
    let hold = field.strip_suffix(WRITE_SUFFIX).unwrap_or(field);
    hold.parse().ok()
}

/// Raises the count of a read hold.
#[derive(Clone, Debug)]
pub(crate) struct Read {
    pub(crate) name: Name,
    pub(crate) hold: HoldId,
    pub(crate) count: u64,
    pub(crate) ttl: Ttl,
    /// The field of the caller's write hold, which does not block this read hold.
    write_hold: Option<HoldId>,
    keys: [String; 2],
    /// The key of the waiting writers' intents, which block only a new hold.
    intents: Option<String>,
}

impl Read {
    pub(crate) fn new(
        name: Name,
        hold: HoldId,
        (count, ttl): (u64, Ttl),
        write_hold: Option<&HoldId>,
    ) -> Self {
        let keys = [1, count].map(|count| lease_key(&name, hold.as_str(), count));
        let write_hold = write_hold.map(write_field);
        Self {
            intents: (count == 1).then(|| name.write_intents_key()),
            name,
            hold,
            count,
            ttl,
            write_hold,
            keys,
        }
    }

    /// Makes the request ignore the intents of waiting writers.
    pub(crate) fn passing_writers(self) -> Self {
        Self {
            intents: None,
            ..self
        }
    }
}

impl Operation for Read {
    const SCRIPT: Script = scripts::RW_READ;
    const GRANT_IS_WRITE: bool = true;
    type Reply = Acquired;

    fn keys(&self) -> KeyList<'_> {
        let [first, this] = &self.keys;
        let keys = [self.name.as_str(), first, this].into_iter();
        keys.chain(self.intents.as_deref()).collect()
    }

    fn args(&self, out: &mut Args<'_>) {
        out.text(self.hold.as_str())
            .number(self.count)
            .number(self.ttl.as_millis())
            .text(self.write_hold.as_ref().map_or("", HoldId::as_str))
            .text(self.name.lease_key_prefix());
    }

    fn merge(&self, _is_hand_off: bool) -> Option<Merge> {
        (self.intents.is_some() && self.write_hold.is_none()).then_some(Merge::AcquireReaders)
    }

    fn apply(&self, state: &mut Keyspace, now: Now) -> Result<Acquired> {
        let (lock, [first, this]) = (self.name.as_str(), &self.keys);
        let fields = state.hash(lock)?;
        check_mode(lock, fields)?;
        let is_free = fields.is_empty();
        let stored = match state.pttl(first, now.mono_ms) {
            -2 => 0,
            _ => state.count(lock, self.hold.as_str())?,
        };
        let is_admitted = match (fields.get(MODE).map(String::as_str), &self.write_hold) {
            (Some(WRITING), Some(writer)) => state.count(lock, writer.as_str())? > 0,
            (mode, _) => mode != Some(WRITING),
        };
        let is_new = is_admitted && stored == 0 && self.count == 1;
        let is_writing = fields.get(MODE).is_some_and(|mode| mode == WRITING);
        if let Some(intents) = self.intents.as_ref().filter(|_| is_new && !is_writing)
            && let Some(ttl) = remaining(state.pttl(intents, now.mono_ms))
        {
            state.sorted(intents)?;
            return Ok(Acquired::Busy(Some(ttl)));
        }
        if is_new || (stored > 0 && (stored == self.count || stored + 1 == self.count)) {
            leases::record_clients(state, &self.name, self.ttl.as_millis(), now)?;
            if is_free {
                state.set_field(lock, MODE, READING)?;
            }
            state.set_field(lock, self.hold.as_str(), self.count)?;
            if state.value(this).is_none() {
                state.set_string(this, "1");
            }
            for key in [lock, first, this] {
                state.extend_ttl(key, self.ttl.as_millis(), now.mono_ms);
            }
            return Ok(Acquired::Held(None));
        }
        if stored > 0 || self.count > 1 {
            return Ok(Acquired::Gone);
        }
        busy(state, lock, now)
    }
}

/// Raises the count of a write hold, using the mutex's script.
#[derive(Clone, Debug)]
pub(crate) struct Write(mutex::Acquire);

impl Write {
    /// Converts a mutex acquire into a write acquire.
    pub(crate) fn new(mut acquire: mutex::Acquire) -> Self {
        acquire.hold = write_field(&acquire.hold);
        Self(acquire)
    }
}

impl Operation for Write {
    const SCRIPT: Script = scripts::MUTEX_ACQUIRE;
    const GRANT_IS_WRITE: bool = true;
    type Reply = Acquired;

    fn keys(&self) -> KeyList<'_> {
        self.0.keys()
    }

    fn args(&self, out: &mut Args<'_>) {
        self.0.args_with(out, |out| {
            out.text(WRITING);
        });
    }

    fn apply(&self, state: &mut Keyspace, now: Now) -> Result<Acquired> {
        let lock = self.0.name.as_str();
        let fields = state.hash(lock)?;
        let is_free = fields.is_empty();
        if self.0.count == 1 && !is_free && !fields.contains_key(self.0.hold.as_str()) {
            return busy(state, lock, now);
        }
        let acquired = self.0.apply(state, now)?;
        if is_free && matches!(acquired, Acquired::Held(_)) {
            state.set_field(lock, MODE, WRITING)?;
        }
        Ok(acquired)
    }
}

fn busy(state: &Keyspace, lock: &str, now: Now) -> Result<Acquired> {
    check_mode(lock, state.hash(lock)?)?;
    Ok(Acquired::Busy(remaining(state.pttl(lock, now.mono_ms))))
}

/// Lowers the count of a read or write hold to `target`. A count of 0 releases the hold.
#[derive(Clone, Debug)]
pub(crate) struct Release {
    pub(crate) name: Name,
    pub(crate) target: u64,
    /// The hold's field in the hash.
    field: HoldId,
    /// The first lease key, for a read hold.
    first: Option<String>,
}

impl Release {
    pub(crate) fn reader(name: Name, hold: HoldId, target: u64) -> Self {
        let first = Some(lease_key(&name, hold.as_str(), 1));
        let field = hold;
        Self {
            name,
            target,
            field,
            first,
        }
    }

    pub(crate) fn writer(name: Name, hold: &HoldId, target: u64) -> Self {
        let (field, first) = (write_field(hold), None);
        Self {
            name,
            target,
            field,
            first,
        }
    }

    fn payload(&self) -> &'static str {
        match self.first {
            Some(_) => READ_UNLOCKED,
            None => WRITE_UNLOCKED,
        }
    }

    /// Returns the TTL that the remaining readers need, or [`EXPIRED`]. Removes expired readers.
    fn required_ttl(&self, state: &mut Keyspace, left: i64, now: Now) -> Result<i64> {
        let lock = self.name.as_str();
        let fields = state.hash(lock)?;
        let (mut expired, mut longest) = (vec![], EXPIRED);
        // Start next to the released hold, whose neighbors tend to have similar leases.
        let own = self.field.as_str().to_owned();
        let nearest_first = fields.range(..own.clone()).rev().chain(fields.range(own..));
        for (field, count) in nearest_first.take(MAX_FIELDS_SCANNED) {
            if field == MODE {
                continue;
            }
            if !leases::are_maintained(state, &self.name, field) {
                return Ok(left);
            }
            match leases::stored(state, &self.name, (field, count), now) {
                EXPIRED => expired.push(field.clone()),
                UNKNOWN | NO_TTL => return Ok(left),
                lease if left.saturating_sub(lease) <= TOLERANCE => return Ok(left),
                lease => longest = longest.max(lease),
            }
        }
        let is_complete = fields.len() <= MAX_FIELDS_SCANNED;
        for field in expired {
            state.remove_field(lock, &field);
        }
        Ok(if is_complete { longest } else { left })
    }
}

impl Operation for Release {
    const SCRIPT: Script = scripts::RW_RELEASE;
    type Reply = Released;

    fn keys(&self) -> KeyList<'_> {
        let first = self.first.as_deref();
        [self.name.as_str()].into_iter().chain(first).collect()
    }

    fn args(&self, out: &mut Args<'_>) {
        out.text(self.field.as_str())
            .number(self.target)
            .text(self.name.lease_key_prefix())
            .text(self.name.rw_channel())
            .publish()
            .text(self.payload());
    }

    fn merge(&self, _is_hand_off: bool) -> Option<Merge> {
        (self.target == 0 && self.first.is_some()).then_some(Merge::ReleaseReaders)
    }

    fn reports_loss(&self, released: &Released) -> bool {
        *released == Released::Gone
    }

    fn apply(&self, state: &mut Keyspace, now: Now) -> Result<Released> {
        let (lock, field) = (self.name.as_str(), self.field.as_str());
        let stored = state.count(lock, field)?;
        if stored == 0 || (self.target > 0 && stored != self.target && stored != self.target + 1) {
            return Ok(Released::Gone);
        }
        let is_reader = self.first.is_some();
        let own_lease = leases::stored(state, &self.name, (field, &stored.to_string()), now);
        let is_expired = is_reader && own_lease == EXPIRED;
        if self.target > 0 {
            if is_expired {
                return Ok(Released::Gone);
            }
            state.set_field(lock, field, self.target)?;
            if stored > self.target {
                state.remove(&lease_key(&self.name, field, stored));
            }
            return Ok(Released::StillHeld);
        }
        let fields = state.hash(lock)?;
        check_mode(lock, fields)?;
        let reply = |subscribers| match is_expired {
            true => Released::Gone,
            false => Released::notified(subscribers),
        };
        let left = state.pttl(lock, now.mono_ms);
        let writing = fields.get(MODE).is_some_and(|mode| mode == WRITING);
        let is_last = fields.len() <= 2;
        let keeps_ttl = is_reader
            && (writing || own_lease != UNKNOWN && left.saturating_sub(own_lease) > TOLERANCE);
        if !is_last && !keeps_ttl {
            leases::record_clients(state, &self.name, 0, now)?;
        }
        for count in 1..=stored.min(MAX_LEASES) {
            state.remove(&lease_key(&self.name, field, count));
        }
        if !is_last && !is_reader {
            state.set_field(lock, MODE, READING)?;
        }
        state.remove_field(lock, field);
        if !is_last && keeps_ttl {
            return Ok(reply(0));
        }
        let longest = if is_last {
            EXPIRED
        } else {
            self.required_ttl(state, left, now)?
        };
        if longest == EXPIRED {
            state.remove(lock);
            leases::expire_clients(state, &self.name, 0, now);
        } else if longest != left {
            state.set_ttl(lock, longest.unsigned_abs(), now.mono_ms);
            leases::expire_clients(state, &self.name, longest.unsigned_abs(), now);
        } else if is_reader {
            return Ok(reply(0));
        }
        Ok(reply(state.publish(self.name.rw_channel(), self.payload())))
    }
}

/// Renews many write holds, all in one slot.
pub(crate) fn writers(renewals: Vec<Renewal>) -> renew::Batch {
    let writer = |renewal: Renewal| Renewal {
        hold: write_field(&renewal.hold),
        ..renewal
    };
    renew::Batch(renewals.into_iter().map(writer).collect())
}

/// Renews many read holds, all in one slot.
#[derive(Clone, Debug)]
pub(crate) struct Batch {
    renewals: Vec<Renewal>,
    /// The first lease key of each hold.
    keys: Vec<String>,
}

impl Batch {
    pub(crate) fn new(renewals: Vec<Renewal>) -> Self {
        let first = |renewal: &Renewal| lease_key(&renewal.name, renewal.hold.as_str(), 1);
        let keys = renewals.iter().map(first).collect();
        Self { renewals, keys }
    }
}

impl Operation for Batch {
    const SCRIPT: Script = scripts::RW_RENEW;
    type Reply = Vec<bool>;

    fn keys(&self) -> KeyList<'_> {
        let both = self.renewals.iter().zip(&self.keys);
        both.flat_map(|(renewal, key)| [renewal.name.as_str(), key])
            .collect()
    }

    fn args(&self, out: &mut Args<'_>) {
        self.renewals.iter().for_each(|renewal| renewal.args(out));
    }

    fn needs_replication(&self, held: &Vec<bool>) -> bool {
        extends_any(&self.renewals, held)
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
            let keys = lease_keys(state, name, hold);
            let mut longest = -1;
            for key in &keys {
                if let Some(ttl) = ttl {
                    state.extend_ttl(key, ttl, now.mono_ms);
                }
                longest = longest.max(state.pttl(key, now.mono_ms));
            }
            // Another client may have shortened the lock's TTL. A check does not add a TTL to a
            // lock.
            let may_extend = ttl.is_some() || state.pttl(lock, now.mono_ms) != -1;
            if let (true, Ok(longest)) = (may_extend, u64::try_from(longest)) {
                state.extend_ttl(lock, longest, now.mono_ms);
            }
            Ok(!keys.is_empty())
        };
        self.renewals.iter().map(renewed).collect()
    }
}

/// Returns the existing lease keys of a read hold.
pub(crate) fn lease_keys(state: &Keyspace, name: &Name, hold: &HoldId) -> Vec<String> {
    let count = state.count(name.as_str(), hold.as_str()).unwrap_or(0);
    let keys = (1..=count.min(MAX_LEASES)).map(|count| lease_key(name, hold.as_str(), count));
    keys.filter(|key| state.value(key).is_some()).collect()
}

/// Releases a hold, whether it is a read or a write hold.
pub(crate) fn release_hold(
    state: &mut Keyspace,
    name: &Name,
    hold: &HoldId,
    now: Now,
) -> Result<Released> {
    let writer = Release::writer(name.clone(), hold, 0).apply(state, now)?;
    match writer {
        Released::Gone => Release::reader(name.clone(), hold.clone(), 0).apply(state, now),
        _ => Ok(writer),
    }
}

/// Whether a hash is a read-write lock.
pub(crate) fn has_mode(fields: &Fields) -> bool {
    let mode = fields.get(MODE).map(String::as_str);
    matches!(mode, Some(READING | WRITING))
}

/// Rejects a hash without a valid mode. An empty one is a free lock.
fn check_mode(lock: &str, fields: &Fields) -> Result<()> {
    if fields.is_empty() || has_mode(fields) {
        Ok(())
    } else {
        Err(Expected::RwLock.at(lock))
    }
}

/// Returns the fields of a read-write lock, or an error if any of them is damaged.
fn validated_fields(state: &Keyspace, lock: &str) -> Result<Fields> {
    let fields = state.hash(lock)?.clone();
    if fields.len() > check::MAX_FIELDS {
        return Err(check::too_many_fields(lock));
    }
    check_mode(lock, &fields)?;
    for (field, count) in fields.iter().filter(|(field, _)| *field != MODE) {
        let hold = field.strip_suffix(WRITE_SUFFIX).unwrap_or(field);
        if !HoldId::is_lock_hold(hold) || check::hold_count(count).is_none() {
            return Err(Expected::RwLock.at(lock));
        }
    }
    Ok(fields)
}

/// Force-unlocks the lock, removing all holds, and notifies the waiters.
#[derive(Clone, Debug)]
pub(crate) struct ForceUnlock {
    pub(crate) name: Name,
}

impl Operation for ForceUnlock {
    const SCRIPT: Script = scripts::RW_FORCE_UNLOCK;
    /// Whether the lock was held.
    type Reply = bool;
    /// A retry could remove the next holder's lock.
    const IDEMPOTENT: bool = false;

    fn keys(&self) -> KeyList<'_> {
        KeyList::from_slice(&[self.name.as_str()])
    }

    fn args(&self, out: &mut Args<'_>) {
        out.text(self.name.lease_key_prefix())
            .text(self.name.rw_channel())
            .publish();
    }

    fn apply(&self, state: &mut Keyspace, now: Now) -> Result<bool> {
        let lock = self.name.as_str();
        let fields = validated_fields(state, lock)?;
        if fields.is_empty() {
            return Ok(false);
        }
        for hold in fields.keys().filter_map(|field| field.parse().ok()) {
            for key in lease_keys(state, &self.name, &hold) {
                state.remove(&key);
            }
        }
        state.remove(lock);
        leases::expire_clients(state, &self.name, 0, now);
        state.publish(self.name.rw_channel(), WRITE_UNLOCKED);
        Ok(true)
    }
}

/// Inspects a read-write lock.
#[derive(Clone, Debug)]
pub(crate) struct Inspect {
    pub(crate) name: Name,
}

/// Lists the unexpired holds in the order of their fields, each given with its value and lease.
fn inspected(pttl: i64, mut fields: Vec<(String, String, i64)>) -> Inspected {
    fields.sort();
    // Redisson 2.2 stores a write hold without the suffix.
    let bare_writer = fields
        .iter()
        .any(|(field, value, _)| field == MODE && value == WRITING)
        && !fields
            .iter()
            .any(|(field, ..)| field.ends_with(WRITE_SUFFIX));
    let entry = |(field, count, lease): (String, String, i64)| {
        let write = field.strip_suffix(WRITE_SUFFIX);
        let exclusive = write.is_some() || bare_writer;
        let is_certain = write.is_some() || lease != UNKNOWN;
        let has_lease = write.is_none() && is_certain;
        let left = if has_lease { lease } else { pttl };
        (field != MODE && left != EXPIRED).then(|| HolderEntry {
            id: HoldId::found(write.unwrap_or(&field)),
            count: count.parse().unwrap_or(u64::MAX),
            exclusive,
            // A writer shares the lock's TTL.
            remaining: remaining(left).filter(|_| !exclusive),
            is_certain,
        })
    };
    let holds = fields.into_iter().filter_map(entry).collect();
    Inspected::new(LockKind::ReadWrite, pttl, holds)
}

impl Operation for Inspect {
    const SCRIPT: Script = scripts::RW_INSPECT;
    type Reply = Inspected;

    fn keys(&self) -> KeyList<'_> {
        KeyList::from_slice(&[self.name.as_str()])
    }

    fn args(&self, out: &mut Args<'_>) {
        out.text(self.name.lease_key_prefix());
    }

    fn parse(raw: Raw) -> Result<Inspected> {
        let items = raw.list()?;
        let pttl = items.first().ok_or_else(|| unexpected(&Raw::Nil))?.int()?;
        let field = |field: &[Raw]| Ok((field[0].text()?, field[1].text()?, field[2].int()?));
        let fields = items[1..].chunks_exact(3).map(field);
        Ok(inspected(pttl, fields.collect::<Result<_>>()?))
    }

    fn apply(&self, state: &mut Keyspace, now: Now) -> Result<Inspected> {
        let lock = self.name.as_str();
        let fields = validated_fields(state, lock)?;
        let field = |(field, count): (String, String)| {
            let lease = leases::observed(state, &self.name, (&field, &count), now);
            (field, count, lease)
        };
        let fields = fields.into_iter().map(field).collect();
        Ok(inspected(state.pttl(lock, now.mono_ms), fields))
    }
}
