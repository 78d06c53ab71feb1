//! The data of the in-memory and local stores: the same keys, types and TTLs as on a server.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use serde::{Deserialize, Serialize};

use super::check::{Expected, hold_count, wrong_type};
use crate::error::Result;

/// How far ahead a scan of the keys looks for expiry times, in ms.
const SCAN_INTERVAL_MS: u64 = 1_000;

/// The fields of a hash.
pub(crate) type Fields = BTreeMap<String, String>;

/// The keys of a store, and the notifications that its operations have published.
///
/// The serde names in this file are part of local store format 1 and must not change.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Keyspace {
    #[serde(rename = "keys")]
    keys: BTreeMap<String, Entry>,
    /// Notifications that the store has yet to deliver, in order.
    #[serde(skip)]
    outbox: Vec<Notification>,
    /// The number of subscribers of each channel, which the store maintains.
    #[serde(skip)]
    subscribers: BTreeMap<String, u32>,
    /// The keys whose next loss of data the store must report.
    #[serde(skip)]
    tracked: BTreeSet<String>,
    /// The tracked keys that have lost data, which the store has yet to report.
    #[serde(skip)]
    invalidated: Vec<String>,
    /// The time of the next scan of all keys.
    #[serde(skip)]
    next_scan: u64,
    /// The keys that expire before the next scan. Their TTLs may have changed since they were
    /// added.
    #[serde(skip)]
    expiring: BTreeSet<(u64, String)>,
}

/// Compares only the keys, because the other fields are not persisted.
impl PartialEq for Keyspace {
    fn eq(&self, other: &Self) -> bool {
        self.keys == other.keys
    }
}

/// A message for the subscribers of a channel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Notification {
    pub(crate) channel: String,
    pub(crate) payload: Cow<'static, str>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Entry {
    #[serde(rename = "value")]
    value: Value,
    /// The expiry time in ms on the store's clock, if the key has a TTL.
    #[serde(rename = "expires", default, skip_serializing_if = "Option::is_none")]
    expires: Option<u64>,
}

/// A value of one of the Redis types.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Value {
    #[serde(rename = "text")]
    String(String),
    #[serde(rename = "hash")]
    Hash(BTreeMap<String, String>),
    #[serde(rename = "list")]
    List(VecDeque<String>),
    /// A sorted set: the score of each member. Leasehold's scores are all times in ms.
    #[serde(rename = "sorted")]
    SortedSet(BTreeMap<String, i64>),
}

impl Keyspace {
    /// Removes all expired keys.
    pub(crate) fn expire(&mut self, now_ms: u64) {
        if now_ms >= self.next_scan {
            self.next_scan = now_ms.saturating_add(SCAN_INTERVAL_MS);
            let expiring = self.keys.iter().filter_map(|(key, entry)| {
                let at = entry.expires.filter(|at| *at < self.next_scan)?;
                Some((at, key.clone()))
            });
            self.expiring = expiring.collect();
        }
        while self.expiring.first().is_some_and(|(at, _)| *at <= now_ms)
            && let Some((_, key)) = self.expiring.pop_first()
        {
            if self.pttl(&key, now_ms) == 0 {
                self.remove(&key);
            }
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.keys.keys().map(String::as_str)
    }

    pub(crate) fn value(&self, key: &str) -> Option<&Value> {
        self.keys.get(key).map(|entry| &entry.value)
    }

    /// Returns the hash at `key`, which is empty if the key is missing.
    pub(crate) fn hash(&self, key: &str) -> Result<&Fields> {
        static EMPTY: Fields = Fields::new();
        match self.value(key) {
            None => Ok(&EMPTY),
            Some(Value::Hash(fields)) => Ok(fields),
            Some(_) => Err(wrong_type(key)),
        }
    }

    /// Returns a hash beside a lock, such as its leader record. Fails if that key is in use as a
    /// name: unlike a lock, such a record has no `mode` and no field with a colon.
    pub(crate) fn record(&self, key: &str) -> Result<&Fields> {
        let fields = self.hash(key)?;
        let is_lock = match fields.len() {
            1 => fields.keys().any(|field| field.contains(':')),
            _ => fields.contains_key("mode"),
        };
        if is_lock {
            return Err(wrong_type(key));
        }
        Ok(fields)
    }

    /// Returns a copy of the list at `key`, which is empty if the key is missing.
    pub(crate) fn list(&self, key: &str) -> Result<VecDeque<String>> {
        match self.value(key) {
            None => Ok(VecDeque::new()),
            Some(Value::List(items)) => Ok(items.clone()),
            Some(_) => Err(wrong_type(key)),
        }
    }

    /// Returns a copy of the sorted set at `key`, which is empty if the key is missing.
    pub(crate) fn sorted(&self, key: &str) -> Result<BTreeMap<String, i64>> {
        match self.value(key) {
            None => Ok(BTreeMap::new()),
            Some(Value::SortedSet(members)) => Ok(members.clone()),
            Some(_) => Err(wrong_type(key)),
        }
    }

    /// Returns the hold count in a field of the hash at `key`, or 0 if it is missing.
    pub(crate) fn count(&self, key: &str, field: &str) -> Result<u64> {
        let fields = self.hash(key)?;
        let count = fields.get(field).map_or(Some(0), |count| hold_count(count));
        count.ok_or_else(|| Expected::HoldCount.at(key))
    }

    /// Returns the string at `key`.
    pub(crate) fn text(&self, key: &str) -> Result<Option<&str>> {
        match self.value(key) {
            None => Ok(None),
            Some(Value::String(text)) => Ok(Some(text)),
            Some(_) => Err(wrong_type(key)),
        }
    }

    /// Parses the string at `key`, and reports the key as damaged if `parse` rejects it.
    pub(super) fn parsed<T>(
        &self,
        key: &str,
        parse: fn(&str) -> Option<T>,
        expected: Expected,
    ) -> Result<Option<T>> {
        let parse = |text| parse(text).ok_or_else(|| expected.at(key));
        self.text(key)?.map(parse).transpose()
    }

    /// Sets a field like `HSET`, creating the hash if necessary and keeping its TTL.
    pub(crate) fn set_field(&mut self, key: &str, field: &str, value: impl ToString) -> Result<()> {
        let empty = || Entry {
            value: Value::Hash(BTreeMap::new()),
            expires: None,
        };
        match &mut self.keys.entry(key.to_owned()).or_insert_with(empty).value {
            Value::Hash(fields) => {
                fields.insert(field.to_owned(), value.to_string());
                Ok(())
            }
            _ => Err(wrong_type(key)),
        }
    }

    /// Removes a field like `HDEL`, and deletes the hash with its last field.
    pub(crate) fn remove_field(&mut self, key: &str, field: &str) {
        if let Some(Value::Hash(fields)) = self.keys.get_mut(key).map(|entry| &mut entry.value) {
            fields.remove(field);
            if fields.is_empty() {
                self.remove(key);
            }
            self.invalidate(key);
        }
    }

    /// Moves a value out to avoid copying it. The key keeps a placeholder until
    /// [`replace`](Self::replace) puts the value back.
    pub(crate) fn take(&mut self, key: &str) -> Option<Value> {
        let entry = self.keys.get_mut(key)?;
        let placeholder = Value::String(String::new());
        Some(std::mem::replace(&mut entry.value, placeholder))
    }

    /// Replaces a value and keeps the TTL. As in Redis, an empty collection deletes the key.
    pub(crate) fn replace(&mut self, key: &str, value: Value) {
        let empty = match &value {
            Value::String(_) => false,
            Value::Hash(fields) => fields.is_empty(),
            Value::List(items) => items.is_empty(),
            Value::SortedSet(members) => members.is_empty(),
        };
        if empty {
            self.remove(key);
        } else if let Some(entry) = self.keys.get_mut(key) {
            let has_shrunk = matches!((&entry.value, &value),
                (Value::SortedSet(old), Value::SortedSet(new)) if new.len() < old.len());
            entry.value = value;
            if has_shrunk {
                self.invalidate(key);
            }
        } else {
            self.put(key, value);
        }
    }

    /// Sets `key` to a string without a TTL.
    pub(crate) fn set_string(&mut self, key: &str, text: &str) {
        self.put(key, Value::String(text.to_owned()));
    }

    /// Sets `key` to a value without a TTL.
    pub(crate) fn put(&mut self, key: &str, value: Value) {
        self.invalidate(key);
        self.keys.insert(
            key.to_owned(),
            Entry {
                value,
                expires: None,
            },
        );
    }

    /// Copies a key with its expiry time, if `source` has it.
    pub(crate) fn copy_from(&mut self, source: &Self, key: &str) {
        if let Some(entry) = source.keys.get(key) {
            self.put(key, entry.value.clone());
            if let Some(end) = entry.expires {
                self.set_expiry(key, end);
            }
        }
    }

    /// Removes a key. Returns `true` if it existed.
    pub(crate) fn remove(&mut self, key: &str) -> bool {
        self.invalidate(key);
        self.keys.remove(key).is_some()
    }

    /// Reports when an existing key is next deleted or overwritten, or loses a field or member.
    /// Returns `false` if the key is missing.
    pub(crate) fn track(&mut self, key: &str) -> bool {
        let exists = self.keys.contains_key(key);
        if exists {
            self.tracked.insert(key.to_owned());
        }
        exists
    }

    fn invalidate(&mut self, key: &str) {
        self.invalidated.extend(self.tracked.take(key));
    }

    pub(crate) fn take_invalidated(&mut self) -> Vec<String> {
        std::mem::take(&mut self.invalidated)
    }

    /// Returns the TTL like `PTTL`: -2 for a missing key, and -1 for a key without a TTL.
    pub(crate) fn pttl(&self, key: &str, now_ms: u64) -> i64 {
        match self.keys.get(key) {
            None => -2,
            Some(Entry { expires: None, .. }) => -1,
            Some(Entry {
                expires: Some(at), ..
            }) => i64::try_from(at.saturating_sub(now_ms)).unwrap_or(i64::MAX),
        }
    }

    /// Raises the TTL to at least `ttl_ms`, or sets it if the key has none.
    pub(crate) fn extend_ttl(&mut self, key: &str, ttl_ms: u64, now_ms: u64) {
        let end = now_ms.saturating_add(ttl_ms);
        let before = self.keys.get(key).and_then(|entry| entry.expires);
        if before.is_none_or(|at| at < end) {
            self.set_expiry(key, end);
        }
    }

    /// Sets the TTL, even if that shortens it.
    pub(crate) fn set_ttl(&mut self, key: &str, ttl_ms: u64, now_ms: u64) {
        self.set_expiry(key, now_ms.saturating_add(ttl_ms));
    }

    fn set_expiry(&mut self, key: &str, end: u64) {
        if let Some(entry) = self.keys.get_mut(key) {
            entry.expires = Some(end);
            if end < self.next_scan {
                self.expiring.insert((end, key.to_owned()));
            }
        }
    }

    /// Moves every expiry by `delta_ms` towards the past.
    #[cfg_attr(
        not(feature = "__test-util"),
        expect(dead_code, reason = "tests age keys")
    )]
    pub(crate) fn age(&mut self, delta_ms: u64) {
        for entry in self.keys.values_mut() {
            entry.expires = entry.expires.map(|at| at.saturating_sub(delta_ms));
            if let Value::SortedSet(members) = &mut entry.value {
                let delta = i64::try_from(delta_ms).unwrap_or(i64::MAX);
                members.values_mut().for_each(|at| *at -= delta);
            }
        }
        self.next_scan = 0;
    }

    /// Queues a notification. Like `PUBLISH`, returns the number of subscribers.
    pub(crate) fn publish(
        &mut self,
        channel: String,
        payload: impl Into<Cow<'static, str>>,
    ) -> u32 {
        let payload = payload.into();
        let subscribers = self.subscribers(&channel);
        self.outbox.push(Notification { channel, payload });
        subscribers
    }

    pub(super) fn subscribers(&self, channel: &str) -> u32 {
        self.subscribers.get(channel).copied().unwrap_or(0)
    }

    pub(crate) fn set_subscribers(&mut self, channel: &str, count: usize) {
        match u32::try_from(count).unwrap_or(u32::MAX) {
            0 => self.subscribers.remove(channel),
            count => self.subscribers.insert(channel.to_owned(), count),
        };
    }

    pub(crate) fn take_notifications(&mut self) -> Vec<Notification> {
        std::mem::take(&mut self.outbox)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_expire_on_time_between_and_across_scans() {
        let mut state = Keyspace::default();
        state.expire(0);
        let ends = [1, 2, SCAN_INTERVAL_MS, SCAN_INTERVAL_MS + 1, 2_500];
        for end in ends {
            let key = end.to_string();
            state.set_string(&key, "");
            state.set_ttl(&key, 1, 0);
            state.extend_ttl(&key, end, 0);
        }
        state.set_string("persistent", "");
        state.set_ttl("persistent", 1, 0);
        state.set_string("persistent", "");
        for now in 0..3_000 {
            state.expire(now);
            let live = ends.iter().filter(|end| **end > now).count();
            assert_eq!(state.names().count(), live + 1, "at {now}");
            assert_eq!(state.next_scan % SCAN_INTERVAL_MS, 0, "an early scan");
        }
    }
}
