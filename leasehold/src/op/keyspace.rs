//! What a store holds: the same keys as a server, with the same types and expiries.

use std::borrow::Cow;
use std::collections::{BTreeMap, VecDeque};

use serde::{Deserialize, Serialize};

use super::check::{Expected, hold_count};
use super::rw::hold_of;
use super::{counter, permit, wrong_type};
use crate::error::Result;
use crate::model::HoldId;
use crate::planted::{Fault, planted};

/// The fields of a hash.
pub(crate) type Fields = BTreeMap<String, String>;

/// The keys of a store, and the announcements that its operations made.
///
/// The serde names in this file are part of local store format 1 and must not change.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Keyspace {
    #[serde(rename = "keys")]
    keys: BTreeMap<String, Entry>,
    /// Announcements in the order in which they were made, for the store to deliver.
    #[serde(skip)]
    outbox: Vec<Notification>,
    /// Nothing expires before then, so that not every operation walks over all keys.
    #[serde(skip)]
    soonest: u64,
}

/// States are equal when their keys are: the rest is not kept.
impl PartialEq for Keyspace {
    fn eq(&self, other: &Self) -> bool {
        self.keys == other.keys
    }
}

/// A message to everybody who listens on a channel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Notification {
    pub(crate) channel: String,
    pub(crate) payload: Cow<'static, str>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Entry {
    #[serde(rename = "value")]
    value: Value,
    /// Milliseconds on the store's clock; none for a key that stays.
    #[serde(rename = "expires", default, skip_serializing_if = "Option::is_none")]
    expires: Option<u64>,
}

/// A value as a server would hold it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Value {
    #[serde(rename = "text")]
    Text(String),
    #[serde(rename = "hash")]
    Hash(BTreeMap<String, String>),
    #[serde(rename = "list")]
    List(VecDeque<String>),
    /// A sorted set: the score of each member. Ours are all moments in ms.
    #[serde(rename = "sorted")]
    Sorted(BTreeMap<String, i64>),
}

impl Keyspace {
    /// Forgets every key whose time has come.
    pub(crate) fn expire(&mut self, now_ms: u64) {
        if now_ms < self.soonest {
            return;
        }
        self.keys
            .retain(|_, entry| entry.expires.is_none_or(|at| now_ms < at));
        let ends = self.keys.values().filter_map(|entry| entry.expires);
        self.soonest = ends.min().unwrap_or(u64::MAX);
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

    /// The hash at `key`, empty when there is none; an error when the key is of another type.
    pub(crate) fn hash(&self, key: &str) -> Result<BTreeMap<String, String>> {
        match self.value(key) {
            None => Ok(BTreeMap::new()),
            Some(Value::Hash(fields)) => Ok(fields.clone()),
            Some(_) => Err(wrong_type(key)),
        }
    }

    /// The list at `key`, empty when there is none; an error when the key is of another type.
    pub(crate) fn list(&self, key: &str) -> Result<VecDeque<String>> {
        match self.value(key) {
            None => Ok(VecDeque::new()),
            Some(Value::List(items)) => Ok(items.clone()),
            Some(_) => Err(wrong_type(key)),
        }
    }

    /// The sorted set at `key`, empty when there is none; an error when the key is of another type.
    pub(crate) fn sorted(&self, key: &str) -> Result<BTreeMap<String, i64>> {
        match self.value(key) {
            None => Ok(BTreeMap::new()),
            Some(Value::Sorted(members)) => Ok(members.clone()),
            Some(_) => Err(wrong_type(key)),
        }
    }

    /// The count in a field of the hash at `key`; 0 when there is none.
    pub(crate) fn count(&self, key: &str, field: &str) -> Result<u64> {
        let Some(Value::Hash(fields)) = self.value(key) else {
            return self.hash(key).map(|_| 0);
        };
        let count = fields.get(field).map_or(Some(0), |count| hold_count(count));
        count.ok_or_else(|| Expected::HoldCount.at(key))
    }

    /// The text at `key`; an error when the key is of another type.
    pub(crate) fn text(&self, key: &str) -> Result<Option<&str>> {
        match self.value(key) {
            None => Ok(None),
            Some(Value::Text(text)) => Ok(Some(text)),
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

    /// The ids of all holds at `key`, whatever its type.
    pub(crate) fn holds(&self, key: &str) -> Vec<HoldId> {
        match self.value(key) {
            None => vec![],
            Some(Value::Text(text)) if text.parse::<i64>().is_ok() => permit::holds(self, key),
            Some(Value::Text(text)) => text.parse().into_iter().collect(),
            Some(Value::Hash(fields)) => fields.keys().filter_map(|field| hold_of(field)).collect(),
            Some(Value::List(_) | Value::Sorted(_)) => vec![],
        }
    }

    /// Whether somebody who waits for `key` may get it: nobody holds it, or not all of it.
    pub(crate) fn may_be_free(&self, key: &str) -> bool {
        match self.value(key) {
            None => true,
            Some(Value::Text(text)) => text.parse().is_ok_and(|number: i64| number > 0),
            Some(Value::Hash(fields)) => fields.get("mode").is_some_and(|mode| mode == "read"),
            Some(Value::List(_) | Value::Sorted(_)) => false,
        }
    }

    /// What outlives the machine's boot: numbers do, while holders and moments do not.
    pub(crate) fn outlive(mut self) -> Self {
        for key in self.names().map(str::to_owned).collect::<Vec<_>>() {
            permit::return_all(&mut self, &key);
        }
        self.keys.retain(|_, entry| {
            let Value::Text(text) = &entry.value else {
                return false;
            };
            counter::read_float(Some(text.clone())).is_ok() && entry.expires.is_none()
        });
        self
    }

    /// Sets a field, making the hash where there is none. Keeps the expiry.
    pub(crate) fn set_field(&mut self, key: &str, field: &str, value: impl ToString) -> Result<()> {
        let fresh = || Entry {
            value: Value::Hash(BTreeMap::new()),
            expires: None,
        };
        match &mut self.keys.entry(key.to_owned()).or_insert_with(fresh).value {
            Value::Hash(fields) => {
                fields.insert(field.to_owned(), value.to_string());
                Ok(())
            }
            _ => Err(wrong_type(key)),
        }
    }

    /// Takes a value out, for [`change`](Self::change) to put it back: a copy of a long one takes
    /// long. The key stays meanwhile.
    pub(crate) fn take(&mut self, key: &str) -> Option<Value> {
        let entry = self.keys.get_mut(key)?;
        let nothing = Value::Text(String::new());
        Some(std::mem::replace(&mut entry.value, nothing))
    }

    /// Puts a value in place of what is there and keeps the expiry, as a change on a server does.
    /// An empty collection is no key.
    pub(crate) fn change(&mut self, key: &str, value: Value) {
        let empty = match &value {
            Value::Text(_) => false,
            Value::Hash(fields) => fields.is_empty(),
            Value::List(items) => items.is_empty(),
            Value::Sorted(members) => members.is_empty(),
        };
        if empty {
            self.remove(key);
        } else if let Some(entry) = self.keys.get_mut(key) {
            entry.value = value;
        } else {
            self.put(key, value);
        }
    }

    /// Puts a text in place of whatever is there, without expiry.
    pub(crate) fn put_text(&mut self, key: &str, text: &str) {
        self.put(key, Value::Text(text.to_owned()));
    }

    /// Puts a value in place of whatever is there, without expiry.
    pub(crate) fn put(&mut self, key: &str, value: Value) {
        self.keys.insert(
            key.to_owned(),
            Entry {
                value,
                expires: None,
            },
        );
    }

    /// Removes a key; whether there was one.
    pub(crate) fn remove(&mut self, key: &str) -> bool {
        self.keys.remove(key).is_some()
    }

    /// What is left of a key's time: -2 without the key, -1 without an expiry.
    pub(crate) fn pttl(&self, key: &str, now_ms: u64) -> i64 {
        match self.keys.get(key) {
            None => -2,
            Some(Entry { expires: None, .. }) => -1,
            Some(Entry {
                expires: Some(at), ..
            }) => i64::try_from(at.saturating_sub(now_ms)).unwrap_or(i64::MAX),
        }
    }

    /// Lets the key live for `ttl_ms` at least. Never shortens a life that has an end.
    pub(crate) fn extend_ttl(&mut self, key: &str, ttl_ms: u64, now_ms: u64) {
        if let Some(entry) = self.keys.get_mut(key) {
            let end = now_ms.saturating_add(ttl_ms);
            let before = entry.expires.filter(|_| !planted(Fault::LeaseIsCutShort));
            let end = before.map_or(end, |at| at.max(end));
            entry.expires = Some(end);
            self.soonest = self.soonest.min(end);
        }
    }

    /// Lets the key end after `ttl_ms`: nobody has it for longer any more.
    pub(crate) fn cut(&mut self, key: &str, ttl_ms: u64, now_ms: u64) {
        if let Some(entry) = self.keys.get_mut(key) {
            let end = now_ms.saturating_add(ttl_ms);
            entry.expires = Some(end);
            self.soonest = self.soonest.min(end);
        }
    }

    /// Moves every expiry by `delta_ms` towards the past.
    #[cfg_attr(
        not(feature = "test-util"),
        expect(dead_code, reason = "tests age keys")
    )]
    pub(crate) fn age(&mut self, delta_ms: u64) {
        for entry in self.keys.values_mut() {
            entry.expires = entry.expires.map(|at| at.saturating_sub(delta_ms));
            if let Value::Sorted(members) = &mut entry.value {
                let delta = i64::try_from(delta_ms).unwrap_or(i64::MAX);
                members.values_mut().for_each(|at| *at -= delta);
            }
        }
        self.soonest = 0;
    }

    pub(crate) fn publish(&mut self, channel: String, payload: impl Into<Cow<'static, str>>) {
        let payload = payload.into();
        self.outbox.push(Notification { channel, payload });
    }

    pub(crate) fn take_notifications(&mut self) -> Vec<Notification> {
        std::mem::take(&mut self.outbox)
    }
}
