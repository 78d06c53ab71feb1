//! The serde implementations. Their output is a public format, which equals the CLI's JSON.

use std::time::{Duration, SystemTime};

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::status::{Holder, Status};
use crate::model::lease::LeaseState;
use crate::model::{HoldId, LockKind, Token, Wire};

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
as_string!(HoldId, LeaseState, LockKind, Token, Wire);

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
}

impl Serialize for Holder {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let since_epoch = |time: SystemTime| time.duration_since(SystemTime::UNIX_EPOCH).ok();
        let fields = HolderFields {
            hold: self.hold.to_string(),
            count: self.count,
            exclusive: self.exclusive,
            remaining_ms: self.remaining.map(millis),
            host: self.host.clone(),
            pid: self.pid,
            program: self.program.clone(),
            label: self.label.clone(),
            since_ms: self.since.and_then(since_epoch).map(millis),
            held_for_ms: self.held_for.map(millis),
            hold_file: (self.hold_file.as_ref()).map(|path| path.display().to_string()),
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

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
