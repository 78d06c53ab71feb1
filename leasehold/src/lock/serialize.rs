//! The serde implementations. Their output is a public format, which equals the CLI's JSON.

use std::time::{Duration, SystemTime};

use serde::de::Error as _;
use serde::ser::SerializeStruct;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::status::{Holder, Status};
use crate::model::job_status::{JobRun, JobStatus, RunOutcome};
use crate::model::lease::LeaseState;
use crate::model::{Examined, HoldId, LockKind, Severity, Token, Topic, Wire, millis};

/// Serializes types as strings, with `Display` and `FromStr`.
macro_rules! as_string {
    ($($type:ty),+) => {$(
        impl Serialize for $type {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.collect_str(self)
            }
        }

        impl<'de> Deserialize<'de> for $type {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                String::deserialize(deserializer)?.parse().map_err(D::Error::custom)
            }
        }
    )+};
}

// A token is a string because many JSON parsers round large integers.
as_string!(HoldId, LeaseState, LockKind, Severity, Token, Topic, Wire);

#[derive(Serialize, Deserialize)]
#[serde(rename = "Status")]
struct StatusFields {
    name: String,
    kind: LockKind,
    /// Follows from `holding`, so deserialization ignores it.
    #[serde(default)]
    held: bool,
    remaining_ms: Option<u64>,
    holding: u64,
    holders: Vec<Holder>,
    waiting: u64,
    waiters: Vec<Holder>,
    number: Option<String>,
    #[serde(default)]
    waiting_clients: Option<u64>,
}

impl Serialize for Status {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let fields = StatusFields {
            name: self.name.clone(),
            kind: self.kind,
            held: !self.is_free(),
            remaining_ms: self.remaining.map(millis),
            holding: self.holding,
            holders: self.holders.clone(),
            waiting: self.waiting,
            waiting_clients: self.waiting_clients,
            waiters: self.waiters.clone(),
            number: self.number.clone(),
        };
        fields.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Status {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let fields = StatusFields::deserialize(deserializer)?;
        Ok(Self {
            name: fields.name,
            kind: fields.kind,
            holders: fields.holders,
            holding: fields.holding,
            remaining: fields.remaining_ms.map(Duration::from_millis),
            waiters: fields.waiters,
            waiting: fields.waiting,
            waiting_clients: fields.waiting_clients,
            number: fields.number,
        })
    }
}

#[derive(Serialize, Deserialize)]
#[serde(rename = "Holder")]
struct HolderFields {
    /// Not validated, because another library's holder can have any ID.
    hold: String,
    count: u64,
    exclusive: bool,
    remaining_ms: Option<u64>,
    host: Option<String>,
    pid: Option<u32>,
    program: Option<String>,
    label: Option<String>,
    since_ms: Option<u64>,
    held_for_ms: Option<u64>,
    hold_file: Option<String>,
    #[serde(default)]
    stopped_renewing: Option<bool>,
}

impl Serialize for Holder {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let fields = HolderFields {
            hold: self.hold.to_string(),
            count: self.count,
            exclusive: self.exclusive,
            stopped_renewing: self.stopped_renewing,
            remaining_ms: self.remaining.map(millis),
            host: self.host.clone(),
            pid: self.pid,
            program: self.program.clone(),
            label: self.label.clone(),
            since_ms: self.since.map(epoch_millis),
            held_for_ms: self.held_for.map(millis),
            hold_file: self
                .hold_file
                .as_ref()
                .map(|path| path.display().to_string()),
        };
        fields.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Holder {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let fields = HolderFields::deserialize(deserializer)?;
        let to_time = |ms| SystemTime::UNIX_EPOCH.checked_add(Duration::from_millis(ms));
        Ok(Self {
            hold: HoldId::found(&fields.hold),
            count: fields.count,
            exclusive: fields.exclusive,
            stopped_renewing: fields.stopped_renewing,
            remaining: fields.remaining_ms.map(Duration::from_millis),
            host: fields.host,
            pid: fields.pid,
            program: fields.program,
            label: fields.label,
            since: fields.since_ms.and_then(to_time),
            held_for: fields.held_for_ms.map(Duration::from_millis),
            hold_file: fields.hold_file.map(Into::into),
        })
    }
}

impl Serialize for Examined {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut fields = serializer.serialize_struct("Examined", 4)?;
        fields.serialize_field("name", &self.name)?;
        fields.serialize_field("what", &self.what)?;
        fields.serialize_field("worst", &self.worst())?;
        fields.serialize_field("findings", &self.findings)?;
        fields.end()
    }
}

impl Serialize for JobStatus {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut fields = serializer.serialize_struct("JobStatus", 5)?;
        fields.serialize_field("now_ms", &epoch_millis(self.now))?;
        fields.serialize_field("claimed_until_ms", &self.claimed_until.map(epoch_millis))?;
        fields.serialize_field("last_run", &self.last_run)?;
        fields.serialize_field("previous_run", &self.previous_run)?;
        fields.serialize_field("last_success", &self.last_success)?;
        fields.end()
    }
}

impl Serialize for JobRun {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let interrupted = self.outcome == Some(RunOutcome::Interrupted);
        let outcome = self.outcome.as_ref().map_or("running", RunOutcome::as_str);
        let (exit_code, message) = match &self.outcome {
            Some(RunOutcome::Failed { exit_code, message }) => (*exit_code, Some(message)),
            _ => (None, None),
        };
        let mut fields = serializer.serialize_struct("JobRun", 10)?;
        fields.serialize_field("period_start_ms", &self.period.start)?;
        fields.serialize_field("period_end_ms", &self.period.end)?;
        fields.serialize_field("attempt", &self.attempt)?;
        fields.serialize_field("host", &self.host)?;
        fields.serialize_field("started_ms", &self.started)?;
        fields.serialize_field("ended_ms", &self.ended)?;
        fields.serialize_field("outcome", outcome)?;
        fields.serialize_field("exit_code", &exit_code)?;
        fields.serialize_field("message", &message.filter(|message| !message.is_empty()))?;
        fields.serialize_field("interrupted", &interrupted)?;
        fields.end()
    }
}

fn epoch_millis(time: SystemTime) -> u64 {
    time.duration_since(SystemTime::UNIX_EPOCH)
        .map_or(0, millis)
}
