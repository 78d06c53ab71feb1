//! Client records, which identify a client to operators. No lock depends on them.

use std::sync::Arc;

use super::{Args, Keyspace, Operation, Raw, Script, scripts};
use crate::error::Result;
use crate::model::{ClientId, Now, Ttl};

/// The fields of a record, in the order in which they are sent and read.
const FIELDS: [&str; 5] = ["host", "pid", "program", "label", "since"];
/// The most characters that are read from a field, since another program may have written it.
const MAX_FIELD_LEN: usize = 256;

/// A client's description of itself.
#[derive(Debug)]
pub(crate) struct ClientInfo {
    pub(crate) host: String,
    pub(crate) pid: u32,
    pub(crate) program: String,
    /// Empty if the client has no label.
    pub(crate) label: String,
}

/// Writes the record and extends its TTL.
#[derive(Clone, Debug)]
pub(crate) struct WriteRecord {
    key: Arc<str>,
    info: Arc<ClientInfo>,
    /// The client's start time in Unix ms, once the store has reported it.
    pub(crate) since: Option<u64>,
    pub(crate) ttl: Ttl,
}

impl WriteRecord {
    pub(crate) fn new(client: ClientId, info: ClientInfo, ttl: Ttl) -> Self {
        Self {
            key: client.record().into(),
            info: Arc::new(info),
            since: None,
            ttl,
        }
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

    fn keys(&self) -> Vec<&str> {
        vec![&self.key]
    }

    fn args(&self, out: &mut Args<'_>) {
        out.number(self.since.unwrap_or(0));
        out.number(self.ttl.as_millis());
        let [host, pid, program, label, _] = self.values("");
        out.text(host).text(pid).text(program).text(label);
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

    fn keys(&self) -> Vec<&str> {
        vec![&self.0]
    }

    fn args(&self, _out: &mut Args<'_>) {}

    fn parse(raw: Raw) -> Result<bool> {
        Ok(raw.int()? == 1)
    }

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
}

impl Record {
    fn of(fields: impl IntoIterator<Item = String>) -> Self {
        let bounded = |text: String| text.chars().take(MAX_FIELD_LEN).collect::<String>();
        let mut fields = fields.into_iter().map(bounded);
        let mut next = || fields.next().filter(|text| !text.is_empty());
        Self {
            host: next(),
            pid: next().and_then(|pid| pid.parse().ok()),
            program: next(),
            label: next(),
            since: next().and_then(|since| since.parse().ok()),
        }
    }
}

impl Operation for ReadRecord {
    const SCRIPT: Script = scripts::RECORD_READ;
    type Reply = Record;

    fn keys(&self) -> Vec<&str> {
        vec![&self.0]
    }

    fn args(&self, _out: &mut Args<'_>) {}

    fn parse(raw: Raw) -> Result<Record> {
        let fields = raw.list()?;
        let fields = fields.iter().map(Raw::text).collect::<Result<Vec<_>>>()?;
        Ok(Record::of(fields))
    }

    fn apply(&self, state: &mut Keyspace, _now: Now) -> Result<Record> {
        let hash = state.hash(&self.0)?;
        Ok(Record::of(
            FIELDS.map(|field| hash.get(field).cloned().unwrap_or_default()),
        ))
    }
}
