//! Client records, which identify a client to operators. No lock depends on them.

use std::sync::Arc;
use std::time::Duration;

use super::{Args, KeyList, Keyspace, Operation, Raw, Reply, Script, scripts};
use crate::error::Result;
use crate::model::{ClientId, HoldId, Now, Ttl};

/// The fields of a record, in the order in which they are sent and read.
const FIELDS: [&str; 5] = ["host", "pid", "program", "label", "since"];
/// The most characters that are read from a field, since another program may have written it.
const MAX_FIELD_LEN: usize = 256;
/// The most holds whose age a record has.
pub(crate) const MAX_AGES: usize = 100;

/// A client's description of itself.
#[derive(Debug)]
pub(crate) struct ClientInfo {
    pub(crate) host: String,
    pub(crate) pid: u32,
    pub(crate) program: String,
    /// Empty if the client has no label.
    pub(crate) label: String,
}

/// What a client records about one of its holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RecordedHold {
    pub(crate) id: HoldId,
    /// How long ago it was acquired.
    pub(crate) age: Duration,
    /// The TTL that each renewal sets, or zero for a fixed lease. `None` if the remaining TTL says
    /// nothing about the client.
    pub(crate) renewal_ttl: Option<Duration>,
}

/// Writes the record and extends its TTL.
#[derive(Clone, Debug)]
pub(crate) struct WriteRecord {
    key: Arc<str>,
    info: Arc<ClientInfo>,
    /// The client's start time in Unix ms, once the store has reported it.
    pub(crate) since: Option<u64>,
    pub(crate) ttl: Ttl,
    /// `None` keeps the stored holds.
    pub(crate) holds: Option<Vec<RecordedHold>>,
}

impl WriteRecord {
    pub(crate) fn new(client: ClientId, info: ClientInfo, ttl: Ttl) -> Self {
        Self {
            key: client.record().into(),
            info: Arc::new(info),
            since: None,
            ttl,
            holds: None,
        }
    }

    /// Returns the fields `ages` and `ttls`.
    fn hold_fields(&self) -> Option<[String; 2]> {
        let holds = self.holds.as_ref()?;
        let age = |hold: &RecordedHold| format!("{}={}", hold.id, hold.age.as_millis());
        let ttl = |hold: &RecordedHold| match hold.renewal_ttl {
            Some(ttl) => ttl.as_millis().to_string(),
            None => "-".to_owned(),
        };
        Some([age, ttl].map(|entry| Vec::from_iter(holds.iter().map(entry)).join(" ")))
    }

    fn values(&self, since: &str) -> [String; 5] {
        let ClientInfo {
            host,
            pid,
            program,
            label,
        } = &*self.info;
        let pid = pid.to_string();
        [
            host.clone(),
            pid,
            program.clone(),
            label.clone(),
            since.to_owned(),
        ]
    }
}

impl Operation for WriteRecord {
    const SCRIPT: Script = scripts::RECORD_WRITE;
    /// The client's start time, if the store can report it.
    type Reply = Option<u64>;

    fn keys(&self) -> KeyList<'_> {
        KeyList::from_slice(&[&self.key])
    }

    fn args(&self, out: &mut Args<'_>) {
        out.number(self.since.unwrap_or(0));
        out.number(self.ttl.as_millis());
        let [host, pid, program, label, _] = self.values("");
        out.text(host).text(pid).text(program).text(label);
        if let Some([ages, ttls]) = self.hold_fields() {
            out.text(ages).text(ttls);
        }
    }

    fn parse(raw: Raw) -> Result<Option<u64>> {
        Ok(raw.text()?.parse().ok())
    }

    fn apply(&self, state: &mut Keyspace, now: Now) -> Result<Option<u64>> {
        let stored = state.hash(&self.key)?;
        let stored = stored.get("since").and_then(|since| since.parse().ok());
        let since = self.since.or(stored).unwrap_or(now.epoch_ms);
        for (field, value) in FIELDS.iter().zip(self.values(&since.to_string())) {
            state.set_field(&self.key, field, value)?;
        }
        if let Some([ages, ttls]) = self.hold_fields() {
            state.set_field(&self.key, "ages", ages)?;
            state.set_field(&self.key, "ttls", ttls)?;
            state.set_field(&self.key, "ages_at", now.epoch_ms.to_string())?;
        }
        state.extend_ttl(&self.key, self.ttl.as_millis(), now.mono_ms);
        Ok(Some(since))
    }
}

/// Deletes the record.
#[derive(Clone, Debug)]
pub(crate) struct DeleteRecord(Arc<str>);

impl DeleteRecord {
    pub(crate) fn of(written: &WriteRecord) -> Self {
        Self(Arc::clone(&written.key))
    }
}

impl Operation for DeleteRecord {
    const SCRIPT: Script = scripts::RECORD_DELETE;
    /// Whether the record existed.
    type Reply = bool;

    fn keys(&self) -> KeyList<'_> {
        KeyList::from_slice(&[&self.0])
    }

    fn args(&self, _out: &mut Args<'_>) {}

    fn apply(&self, state: &mut Keyspace, _now: Now) -> Result<bool> {
        state.hash(&self.0)?;
        Ok(state.remove(&self.0))
    }
}

/// Reads the record of any client.
#[derive(Clone, Debug)]
pub(crate) struct ReadRecord(Arc<str>);

impl ReadRecord {
    pub(crate) fn of(client: ClientId) -> Self {
        Self(client.record().into())
    }
}

/// The fields of a record. All are `None` if the record is missing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Record {
    pub(crate) host: Option<String>,
    pub(crate) pid: Option<u32>,
    pub(crate) program: Option<String>,
    pub(crate) label: Option<String>,
    /// The client's start time in Unix ms, by the store's clock.
    pub(crate) since: Option<u64>,
    /// Their ages are those at the time of the read.
    holds: Vec<RecordedHold>,
    /// How long before the read the holds were written.
    pub(crate) holds_age: Duration,
}

/// Parses the stored ages, the TTLs, their time and the current time. Skips what is malformed.
///
/// Returns the holds, and how long ago they were written.
fn parse_holds(mut fields: impl Iterator<Item = String>) -> Option<(Vec<RecordedHold>, Duration)> {
    let ages = fields.next()?;
    let ttls = fields.next()?;
    let written: u64 = fields.next()?.parse().ok()?;
    let now: u64 = fields.next()?.parse().ok()?;
    let elapsed = now.saturating_sub(written);
    let mut ttls = ttls.split(' ').map(|ttl| ttl.parse().ok());
    let parse = |entry: &str| {
        let ttl = ttls.next().flatten();
        let (hold, age) = entry.split_once('=')?;
        let age = elapsed.checked_add(age.parse().ok()?)?;
        Some(RecordedHold {
            id: HoldId::found(hold),
            age: Duration::from_millis(age),
            renewal_ttl: ttl.map(Duration::from_millis),
        })
    };
    let holds = ages.split(' ').take(MAX_AGES).filter_map(parse).collect();
    Some((holds, Duration::from_millis(elapsed)))
}

impl Record {
    pub(crate) fn hold(&self, id: &HoldId) -> Option<&RecordedHold> {
        self.holds.iter().find(|hold| hold.id == *id)
    }

    fn of(fields: impl IntoIterator<Item = String>) -> Self {
        let bounded = |text: String| text.chars().take(MAX_FIELD_LEN).collect::<String>();
        let mut fields = fields.into_iter();
        let mut next = || fields.next().map(bounded).filter(|text| !text.is_empty());
        let mut record = Self {
            host: next(),
            pid: next().and_then(|pid| pid.parse().ok()),
            program: next(),
            label: next(),
            since: next().and_then(|since| since.parse().ok()),
            ..Self::default()
        };
        (record.holds, record.holds_age) = parse_holds(fields).unwrap_or_default();
        record
    }
}

impl Reply for Record {
    fn parse(raw: Raw) -> Result<Self> {
        raw.parse::<Vec<String>>().map(Self::of)
    }
}

impl Operation for ReadRecord {
    const SCRIPT: Script = scripts::RECORD_READ;
    type Reply = Record;

    fn keys(&self) -> KeyList<'_> {
        KeyList::from_slice(&[&self.0])
    }

    fn args(&self, _out: &mut Args<'_>) {}

    fn apply(&self, state: &mut Keyspace, now: Now) -> Result<Record> {
        let hash = state.hash(&self.0)?;
        let fields = FIELDS.into_iter().chain(["ages", "ttls", "ages_at"]);
        let values = fields.map(|field| hash.get(field).cloned().unwrap_or_default());
        Ok(Record::of(values.chain([now.epoch_ms.to_string()])))
    }
}
