//! What is asked of a name whose kind of lock is not known: the scripts find it.

use std::time::Duration;

use super::check::{self, Expected};
use super::join::joined;
use super::keyspace::Value;
use super::mutex::remaining;
use super::permit::NEVER;
use super::{Args, Keyspace, Operation, Raw, Script};
use crate::error::{Error, Result};
use crate::model::{HoldId, LockKind, Name, Now};

pub(crate) const INSPECT: Script = Script {
    name: "any_inspect",
    text: joined!(
        check::DAMAGED,
        check::BLAME,
        include_str!("lua/any_inspect.lua")
    ),
};

/// How many holders, and how many waiters, are told.
const MOST: usize = 100;
/// What is longer is neither a number nor a hold.
const LONGEST: usize = 1024;
/// What stands behind the hold of who writes.
const WRITE: &str = ":write";

/// Looks at a lock of any kind.
#[derive(Clone, Debug)]
pub(crate) struct Inspect {
    name: Name,
    /// Where those stand who wait, if it is a fair lock.
    line: String,
    /// Where the permits are that are out, if it is a semaphore.
    permits: String,
}

impl Inspect {
    pub(crate) fn at(name: &Name) -> Self {
        Self {
            name: name.clone(),
            line: name.line_key(),
            permits: name.permits_key(),
        }
    }
}

/// What stands under a name.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Inspected {
    pub(crate) kind: LockKind,
    /// What is left of the lease that all holds share, if there is one and it ends by itself.
    pub(crate) remaining: Option<Duration>,
    /// The holds, or the first of them.
    pub(crate) holds: Vec<Held>,
    /// How many there are.
    pub(crate) holding: u64,
    /// Those who wait for a fair lock, or the first of them.
    pub(crate) line: Vec<HoldId>,
    /// How many wait.
    pub(crate) waiting: u64,
    /// The number, without a digit lost.
    pub(crate) number: Option<String>,
}

/// One hold of a lock of any kind.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Held {
    pub(crate) id: HoldId,
    pub(crate) count: u64,
    /// Whether nobody else may hold beside it.
    pub(crate) exclusive: bool,
    /// What is left of a lease of its own, if that ends by itself.
    pub(crate) remaining: Option<Duration>,
}

/// What the script tells, before anybody asks what it means.
#[derive(Debug, Default)]
struct Found {
    pttl: i64,
    text: Option<String>,
    /// Permits that are over, but not taken back yet.
    over: i64,
    out: u64,
    permits: Vec<(PermitId, i64)>,
    mode: Option<String>,
    size: u64,
    fields: Vec<(String, String)>,
    waiting: u64,
    line: Vec<String>,
}

/// Which permit it is.
#[derive(Debug)]
enum PermitId {
    Bytes(u128),
    /// One that neither this library writes nor Redisson since 3.17, as it is shown.
    Other(HoldId),
}

impl Found {
    /// None if nothing is there; an error for what is no lock.
    fn judge(self, key: &str) -> Result<Option<Inspected>> {
        let no_lock = || Expected::Lock.at(key);
        let empty = self.text.is_none() && self.size == 0;
        if empty && self.waiting == 0 {
            return Ok(None);
        }
        let mut number = None;
        let (kind, holding, holds) = match (&self.text, self.mode.as_deref()) {
            (Some(text), _) if is_number(text) => {
                let free = text.parse().map(|free: i64| free.saturating_add(self.over));
                number = Some(free.map_or_else(|_| text.clone(), |free| free.to_string()));
                let kind = match self.out {
                    0 => LockKind::Number,
                    _ => LockKind::Permits,
                };
                (kind, self.out, Held::permits(&self.permits))
            }
            (Some(text), _) => (
                LockKind::Plain,
                1,
                vec![Held::whole(text, "1").ok_or_else(no_lock)?],
            ),
            (None, Some("read" | "write")) => {
                let holds = self.fields.iter().filter(|(field, _)| field != "mode");
                let holds = holds.map(|(field, count)| Held::side(field, count));
                let mut holds = holds.collect::<Option<Vec<_>>>().ok_or_else(no_lock)?;
                // Each store has an order of its own.
                holds.sort_by(|one, two| (&one.id, one.exclusive).cmp(&(&two.id, two.exclusive)));
                (LockKind::ReadWrite, self.size - 1, holds)
            }
            (None, None) if self.size <= 1 => {
                let kind = match self.waiting {
                    0 => LockKind::Mutex,
                    _ => LockKind::Fair,
                };
                let holds = self.fields.iter();
                let holds = holds.map(|(field, count)| Held::whole(field, count));
                (
                    kind,
                    self.size,
                    holds.collect::<Option<_>>().ok_or_else(no_lock)?,
                )
            }
            (None, _) => return Err(no_lock()),
        };
        Ok(Some(Inspected {
            kind,
            remaining: remaining(self.pttl),
            holds,
            holding,
            line: self.line.iter().map(|hold| HoldId::found(hold)).collect(),
            waiting: self.waiting,
            number,
        }))
    }
}

impl Held {
    /// One that has the lock for itself alone.
    fn whole(field: &str, count: &str) -> Option<Self> {
        let count = check::hold_count(count).filter(|_| HoldId::is_of_lock(field))?;
        Some(Self {
            id: HoldId::found(field),
            count,
            exclusive: true,
            remaining: None,
        })
    }

    /// One side of a read-write lock.
    fn side(field: &str, count: &str) -> Option<Self> {
        let writer = field.strip_suffix(WRITE);
        Some(Self {
            exclusive: writer.is_some(),
            ..Self::whole(writer.unwrap_or(field), count)?
        })
    }

    /// Those who have these permits. The ids of several that were taken at once follow each other.
    fn permits(permits: &[(PermitId, i64)]) -> Vec<Self> {
        let hold = |id, count: u16, left| Self {
            id,
            count: count.into(),
            exclusive: false,
            // Later than any moment that is meant.
            remaining: remaining(left).filter(|_| left < NEVER / 2),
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
    const SCRIPT: Script = INSPECT;
    type Reply = Option<Inspected>;

    fn keys(&self) -> Vec<&str> {
        vec![self.name.as_str(), &self.line, &self.permits]
    }

    fn args(&self, out: &mut Args<'_>) {
        out.text(MOST.to_string());
    }

    fn parse(raw: Raw) -> Result<Option<Inspected>> {
        let reply = raw.list()?;
        let [
            pttl,
            text,
            over,
            out,
            permits,
            mode,
            size,
            fields,
            waiting,
            line,
            key,
        ] = reply.as_slice()
        else {
            return Err(Error::protocol(format!(
                "the inspect script returned {reply:?}"
            )));
        };
        let maybe = |raw: &Raw| match raw {
            Raw::Nil => Ok(None),
            text => text.text().map(Some),
        };
        let found = Found {
            pttl: pttl.int()?,
            text: maybe(text)?,
            over: over.int()?,
            out: out.int()?.unsigned_abs(),
            permits: pairs(permits, permit, Raw::int)?,
            mode: maybe(mode)?,
            size: size.int()?.unsigned_abs(),
            fields: pairs(fields, Raw::text, Raw::text)?,
            waiting: waiting.int()?.unsigned_abs(),
            line: items(line)?.iter().map(Raw::text).collect::<Result<_>>()?,
        };
        found.judge(&key.text()?)
    }

    fn apply(&self, state: &mut Keyspace, now: Now) -> Result<Option<Inspected>> {
        let key = self.name.as_str();
        let mut found = Found {
            pttl: state.pttl(key, now.mono_ms),
            ..Found::default()
        };
        match state.value(key) {
            Some(Value::Text(text)) => {
                found.text = Some(text.clone());
                // Not the time of day, as on a server: these are ends on the store's own clock.
                let now = i64::try_from(now.mono_ms).unwrap_or(i64::MAX);
                let mut permits: Vec<_> = state.sorted(&self.permits)?.into_iter().collect();
                let all = permits.len();
                permits.retain(|(_, end)| *end > now);
                permits.sort_by_key(|(_, end)| *end);
                found.out = permits.len() as u64;
                found.over = i64::try_from(all - permits.len()).unwrap_or(i64::MAX);
                let first = permits.into_iter().take(MOST);
                let id = |id: &str| u128::from_str_radix(id, 16).map(PermitId::Bytes);
                let id = |text: &str| id(text).map_err(|_| Expected::Lock.at(&self.permits));
                let permits = first.map(|(permit, end)| Ok((id(&permit)?, end - now)));
                found.permits = permits.collect::<Result<_>>()?;
            }
            _ => {
                let fields = state.hash(key)?;
                found.mode = fields.get("mode").cloned();
                found.size = fields.len() as u64;
                found.fields = fields.into_iter().take(MOST).collect();
            }
        }
        let line = state.list(&self.line)?;
        found.waiting = line.len() as u64;
        found.line = line.into_iter().take(MOST).collect();
        found.judge(key)
    }
}

/// Digits, perhaps with a sign before them and a point among them.
fn is_number(text: &str) -> bool {
    let digits = text.strip_prefix('-').unwrap_or(text);
    let (whole, part) = digits.split_once('.').unwrap_or((digits, ""));
    let all = |part: &str| part.bytes().all(|b| b.is_ascii_digit());
    !whole.is_empty() && text.len() <= LONGEST && all(whole) && all(part)
}

fn items(raw: &Raw) -> Result<&[Raw]> {
    match raw {
        Raw::List(items) => Ok(items),
        other => Err(Error::protocol(format!(
            "the inspect script returned {other:?}"
        ))),
    }
}

/// The id of a permit: 16 bytes. Another is shown in brackets, since a text of 32 digits would look
/// like the id of another permit.
fn permit(raw: &Raw) -> Result<PermitId> {
    let Raw::Bytes(id) = raw else {
        return Err(super::unexpected(raw));
    };
    let other = || HoldId::found(&format!("[{}]", id.escape_ascii()));
    let bytes = id.as_slice().try_into().map(u128::from_be_bytes);
    Ok(bytes.map_or_else(|_| PermitId::Other(other()), PermitId::Bytes))
}

fn pairs<K, V>(
    raw: &Raw,
    key: impl Fn(&Raw) -> Result<K>,
    value: impl Fn(&Raw) -> Result<V>,
) -> Result<Vec<(K, V)>> {
    let pair = |pair: &[Raw]| Ok((key(&pair[0])?, value(&pair[1])?));
    items(raw)?.chunks_exact(2).map(pair).collect()
}
