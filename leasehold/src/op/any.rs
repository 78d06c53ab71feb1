//! Inspection of a name whose kind of lock is unknown.

use super::check::{self, Expected};
use super::keyspace::Value;
use super::permit::{self, NEVER};
use super::reply::{remaining, unexpected};
use super::{Args, HolderEntry, Inspected, KeyList, Keyspace, Operation, Raw, Script, scripts};
use crate::error::Result;
use crate::model::{HoldId, LockKind, Name, Now};

/// The most holders, and the most waiters, that a reply lists.
const MAX_ENTRIES: usize = 100;
/// A longer string is neither a number nor a hold ID.
const MAX_VALUE_LEN: usize = 1024;
/// The suffix of a write hold's field.
const WRITE_SUFFIX: &str = ":write";

/// Inspects a lock of any kind.
#[derive(Clone, Debug)]
pub(crate) struct Inspect {
    name: Name,
    /// The key of the queue, if it is a fair lock.
    queue: String,
    /// The key of the acquired permits, if it is a permit semaphore.
    permits: String,
}

impl Inspect {
    pub(crate) fn new(name: &Name) -> Self {
        Self {
            name: name.clone(),
            queue: name.queue_key(),
            permits: name.permits_key(),
        }
    }
}

/// The script's reply, before the kind of lock is inferred.
#[derive(Debug, Default)]
struct Snapshot {
    pttl: i64,
    text: Option<String>,
    /// The number of expired permits that are still in the set.
    expired: i64,
    acquired: u64,
    permits: Vec<(PermitId, i64)>,
    mode: Option<String>,
    size: u64,
    fields: Vec<(String, String)>,
    waiting: u64,
    line: Vec<String>,
}

/// The ID of a permit.
#[derive(Debug)]
enum PermitId {
    Bytes(u128),
    /// The printable form of an ID that neither Leasehold nor Redisson 3.17 or later writes.
    Other(HoldId),
}

impl Snapshot {
    /// Infers the kind of lock. Returns `None` if the name is unused, and an error if it is not a
    /// lock.
    fn classify(self, key: &str) -> Result<Option<Inspected>> {
        let not_a_lock = || Expected::Lock.at(key);
        let empty = self.text.is_none() && self.size == 0;
        if empty && self.waiting == 0 {
            return Ok(None);
        }
        let mut number = None;
        let (kind, holder_count, holds) = match (&self.text, self.mode.as_deref()) {
            (Some(text), _) if is_number(text) => {
                let free = text
                    .parse()
                    .map(|free: i64| free.saturating_add(self.expired));
                number = Some(free.map_or_else(|_| text.clone(), |free| free.to_string()));
                let kind = match self.acquired {
                    0 => LockKind::Number,
                    _ => LockKind::Permits,
                };
                (kind, self.acquired, HolderEntry::permits(&self.permits))
            }
            (Some(text), _) => (
                LockKind::Plain,
                1,
                vec![HolderEntry::of_field(text, "1").ok_or_else(|| check::unknown_string(key))?],
            ),
            (None, Some("read" | "write")) => {
                let holds = self.fields.iter().filter(|(field, _)| field != "mode");
                let holds = holds.map(|(field, count)| HolderEntry::read_or_write(field, count));
                let mut holds = holds.collect::<Option<Vec<_>>>().ok_or_else(not_a_lock)?;
                // Stores return fields in different orders.
                holds.sort_by(|one, two| (&one.id, one.exclusive).cmp(&(&two.id, two.exclusive)));
                (LockKind::ReadWrite, self.size - 1, holds)
            }
            (None, None) if self.size <= 1 => {
                let kind = match self.waiting {
                    0 => LockKind::Mutex,
                    _ => LockKind::Fair,
                };
                let holds = self.fields.iter();
                let holds = holds.map(|(field, count)| HolderEntry::of_field(field, count));
                (
                    kind,
                    self.size,
                    holds.collect::<Option<_>>().ok_or_else(not_a_lock)?,
                )
            }
            (None, _) => return Err(not_a_lock()),
        };
        Ok(Some(Inspected {
            kind,
            remaining: remaining(self.pttl),
            holds,
            holder_count,
            waiters: self.line.iter().map(|hold| HoldId::found(hold)).collect(),
            waiter_count: self.waiting,
            waiting_clients: None,
            number,
        }))
    }
}

impl HolderEntry {
    /// Parses an exclusive hold.
    fn of_field(field: &str, count: &str) -> Option<Self> {
        // The script truncates a longer field.
        let is_hold = field.len() <= MAX_VALUE_LEN && HoldId::is_lock_hold(field);
        let count = check::hold_count(count).filter(|_| is_hold)?;
        Some(Self::exclusive(HoldId::found(field), count))
    }

    /// Parses a read or write hold.
    fn read_or_write(field: &str, count: &str) -> Option<Self> {
        let writer = field.strip_suffix(WRITE_SUFFIX);
        Some(Self {
            exclusive: writer.is_some(),
            ..Self::of_field(writer.unwrap_or(field), count)?
        })
    }

    /// Groups permits into holds. Permits that were acquired together have consecutive IDs.
    fn permits(permits: &[(PermitId, i64)]) -> Vec<Self> {
        let hold = |id, count: u16, left| Self {
            id,
            count: count.into(),
            exclusive: false,
            // A score this late means that the permit never expires.
            remaining: remaining(left).filter(|_| left < NEVER / 2),
            is_certain: true,
        };
        let mut runs: Vec<(u128, u16, i64)> = vec![];
        let mut others = vec![];
        for (id, left) in permits {
            match (id, runs.last_mut()) {
                (PermitId::Other(id), _) => others.push(hold(id.clone(), 1, *left)),
                (PermitId::Bytes(id), Some((first, count, _)))
                    if first.checked_add((*count).into()) == Some(*id) =>
                {
                    *count += 1;
                }
                (PermitId::Bytes(id), _) => runs.push((*id, 1, *left)),
            }
        }
        let run = |(first, count, left)| hold(HoldId::of_permits(first, count), count, left);
        runs.into_iter().map(run).chain(others).collect()
    }
}

impl Operation for Inspect {
    const SCRIPT: Script = scripts::ANY_INSPECT;
    type Reply = Option<Inspected>;

    fn keys(&self) -> KeyList<'_> {
        KeyList::from_slice(&[self.name.as_str(), &self.queue, &self.permits])
    }

    fn args(&self, out: &mut Args<'_>) {
        out.text(MAX_ENTRIES.to_string());
    }

    fn parse(raw: Raw) -> Result<Option<Inspected>> {
        let [pttl, text, expired, acquired, permits, rest @ ..] = raw.array::<11>()?;
        let [mode, size, fields, waiting, line, key] = rest;
        let found = Snapshot {
            pttl: pttl.int()?,
            text: text.parse()?,
            expired: expired.int()?,
            acquired: acquired.parse()?,
            permits: pairs(permits, permit, Raw::int)?,
            mode: mode.parse()?,
            size: size.parse()?,
            fields: pairs(fields, Raw::text, Raw::text)?,
            waiting: waiting.parse()?,
            line: line.parse()?,
        };
        found.classify(&key.text()?)
    }

    fn apply(&self, state: &mut Keyspace, now: Now) -> Result<Option<Inspected>> {
        let key = self.name.as_str();
        let mut found = Snapshot {
            pttl: state.pttl(key, now.mono_ms),
            ..Snapshot::default()
        };
        match state.value(key) {
            Some(Value::String(text)) => {
                found.text = Some(text.clone());
                // Unlike on a server, these scores are on the store's monotonic clock.
                let now = i64::try_from(now.mono_ms).unwrap_or(i64::MAX);
                let mut permits = Vec::from_iter(permit::acquired(state, &self.name));
                let all = permits.len();
                permits.retain(|(_, end)| *end > now);
                permits.sort_by_key(|(_, end)| *end);
                found.acquired = permits.len() as u64;
                found.expired = i64::try_from(all - permits.len()).unwrap_or(i64::MAX);
                let first = permits.into_iter().take(MAX_ENTRIES);
                let id = |id: &str| u128::from_str_radix(id, 16).map(PermitId::Bytes);
                let id = |text: &str| id(text).map_err(|_| Expected::Lock.at(&self.permits));
                let permits = first.map(|(permit, end)| Ok((id(&permit)?, end - now)));
                found.permits = permits.collect::<Result<_>>()?;
            }
            _ => {
                let fields = state.hash(key)?;
                found.mode = fields.get("mode").cloned();
                found.size = fields.len() as u64;
                let first = fields.iter().take(MAX_ENTRIES);
                found.fields = first
                    .map(|(field, count)| (field.clone(), count.clone()))
                    .collect();
            }
        }
        let line = state.list(&self.queue).unwrap_or_default();
        found.waiting = line.len() as u64;
        found.line = line.into_iter().take(MAX_ENTRIES).collect();
        found.classify(key)
    }
}

/// Whether `text` is digits with an optional minus sign and decimal point.
fn is_number(text: &str) -> bool {
    let digits = text.strip_prefix('-').unwrap_or(text);
    let (integer, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let all = |fraction: &str| fraction.bytes().all(|b| b.is_ascii_digit());
    !integer.is_empty() && text.len() <= MAX_VALUE_LEN && all(integer) && all(fraction)
}

/// Parses a 16-byte permit ID. Any other ID is put in brackets, because a string of 32 digits would
/// look like the ID of a different permit.
fn permit(raw: &Raw) -> Result<PermitId> {
    let Raw::Bytes(id) = raw else {
        return Err(unexpected(raw));
    };
    let other = || HoldId::found(&format!("[{}]", id.escape_ascii()));
    let bytes = id.as_slice().try_into().map(u128::from_be_bytes);
    Ok(bytes.map_or_else(|_| PermitId::Other(other()), PermitId::Bytes))
}

fn pairs<K, V>(
    raw: Raw,
    key: impl Fn(&Raw) -> Result<K>,
    value: impl Fn(&Raw) -> Result<V>,
) -> Result<Vec<(K, V)>> {
    let pair = |pair: &[Raw]| Ok((key(&pair[0])?, value(&pair[1])?));
    raw.list()?.chunks_exact(2).map(pair).collect()
}
