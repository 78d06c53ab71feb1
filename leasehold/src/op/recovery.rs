//! Queries across all kinds of lock, with which the local store recovers from crashes and reboots.

use super::keyspace::{Keyspace, Value};
use super::number::parse_float;
use super::permit;
use super::rw::hold_of;
use crate::model::{HoldId, Name};

impl Keyspace {
    /// Returns the IDs of all holds at `key`, whatever its type.
    pub(crate) fn holds(&self, key: &str) -> Vec<HoldId> {
        match self.value(key) {
            None => vec![],
            Some(Value::String(text)) if text.parse::<i64>().is_ok() => permit::holds(self, key),
            Some(Value::String(text)) => text.parse().into_iter().collect(),
            Some(Value::Hash(fields)) => fields.keys().filter_map(|field| hold_of(field)).collect(),
            Some(Value::List(_) | Value::SortedSet(_)) => vec![],
        }
    }

    /// Returns `true` if a waiter might acquire `key`, because it is not held exclusively.
    pub(crate) fn may_be_free(&self, key: &str) -> bool {
        match self.value(key) {
            None => true,
            Some(Value::String(text)) => text.parse().is_ok_and(|number: i64| number > 0),
            Some(Value::Hash(fields)) => fields.get("mode").is_some_and(|mode| mode == "read"),
            Some(Value::List(_) | Value::SortedSet(_)) => false,
        }
    }

    /// Returns what survives a reboot: numbers, run records, values and holder records that have no
    /// TTL. All permits are released.
    pub(crate) fn after_reboot(mut self) -> Self {
        let keys: Vec<_> = self.names().map(str::to_owned).collect();
        for key in &keys {
            permit::return_all(&mut self, key);
        }
        for key in &keys {
            let is_number =
                matches!(self.value(key), Some(Value::String(text)) if parse_float(text).is_ok());
            if !(is_number || Name::is_record_key(key)) || self.pttl(key, 0) != -1 {
                self.remove(key);
            }
        }
        self
    }
}
