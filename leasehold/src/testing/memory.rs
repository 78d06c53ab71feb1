//! Inspects and modifies the in-memory store to simulate other clients and slow servers.

use std::time::Duration;

use crate::client::Client;
use crate::engine::introspect;
use crate::error::{Error, Result};
use crate::model::{ClientId, Name};
use crate::op::keyspace::Value;
use crate::op::{Keyspace, Operation, mutex, plain};
use crate::store::Store;
use crate::store::memory::{Memory, MemoryStore};

/// Sets `key` to a string in the in-memory store, like `SET`.
///
/// # Errors
///
/// Returns [`Error::Config`] if the client does not use the in-memory store.
pub fn plant(client: &Client, key: &str, text: &str) -> Result<()> {
    memory(client)?.with(|state, _| state.put(key, Value::String(text.to_owned())));
    Ok(())
}

/// Applies an `HSET`, `RPUSH`, `ZADD` or `PEXPIRE` command to the in-memory store.
///
/// Use it to simulate data written by other programs.
///
/// # Errors
///
/// Returns [`Error::Config`] if the client does not use the in-memory store, or if the command is
/// unsupported or malformed.
pub fn write(client: &Client, command: &[&str]) -> Result<()> {
    let malformed = || Error::config(format!("unsupported or malformed command {command:?}"));
    let [verb, key, rest @ ..] = command else {
        return Err(malformed());
    };
    let texts = || rest.iter().map(|&text| text.to_owned());
    let pairs = || texts().step_by(2).zip(texts().skip(1).step_by(2));
    let score = |text: String| text.parse::<i64>().map_err(|_| malformed());
    memory(client)?.with(|state, now| {
        let value = match *verb {
            "HSET" => Value::Hash(
                state
                    .hash(key)?
                    .clone()
                    .into_iter()
                    .chain(pairs())
                    .collect(),
            ),
            "RPUSH" => Value::List(state.list(key)?.into_iter().chain(texts()).collect()),
            "ZADD" => {
                let mut members = state.sorted(key)?;
                // Permit IDs are binary on a server, and hexadecimal here.
                let permits = key.ends_with(":timeout");
                for (end, member) in pairs() {
                    let digits = || member.bytes().map(|byte| format!("{byte:02x}")).collect();
                    let member = if permits { digits() } else { member };
                    members.insert(member, score(end)?);
                }
                Value::SortedSet(members)
            }
            "PEXPIRE" => {
                let ttl = rest.first().and_then(|ttl| ttl.parse().ok());
                state.set_ttl(key, ttl.ok_or_else(malformed)?, now.mono_ms);
                return Ok(());
            }
            _ => return Err(malformed()),
        };
        state.replace(key, value);
        Ok(())
    })
}

/// Deletes `key` from the in-memory store, like `DEL`. Returns `true` if it existed.
///
/// # Errors
///
/// Returns [`Error::Config`] if the client does not use the in-memory store.
pub fn delete(client: &Client, key: &str) -> Result<bool> {
    Ok(memory(client)?.with(|state, _| state.remove(key)))
}

/// Removes the TTL of `key` in the in-memory store. Returns `true` if the key exists.
///
/// # Errors
///
/// Returns [`Error::Config`] if the client does not use the in-memory store.
pub fn persist(client: &Client, key: &str) -> Result<bool> {
    memory(client)?.with(|state, _| {
        let value = state.value(key).cloned();
        Ok(value.map(|value| state.put(key, value)).is_some())
    })
}

/// Returns the number of client records in the in-memory store.
///
/// # Errors
///
/// Returns [`Error::Config`] if the client does not use the in-memory store.
pub fn records(client: &Client) -> Result<usize> {
    let is_record = |key: &&str| ClientId::is_record(key);
    memory(client).map(|memory| memory.with(|state, _| state.names().filter(is_record).count()))
}

/// Returns all keys in the in-memory store, sorted.
///
/// # Errors
///
/// Returns [`Error::Config`] if the client does not use the in-memory store.
pub fn keys(client: &Client) -> Result<Vec<String>> {
    Ok(memory(client)?.with(|state, _| state.names().map(str::to_owned).collect()))
}

/// Returns the members of a list or sorted set in the in-memory store, each with its index or
/// score.
///
/// # Errors
///
/// Returns [`Error::Config`] if the client does not use the in-memory store.
pub fn members(client: &Client, key: &str) -> Result<Vec<(String, i64)>> {
    Ok(memory(client)?.with(|state, _| match state.value(key) {
        Some(Value::List(items)) => items.iter().cloned().zip(0..).collect(),
        Some(Value::SortedSet(members)) => members.clone().into_iter().collect(),
        _ => vec![],
    }))
}

/// Returns the value of `key` in the in-memory store, flattened as in a Redis reply.
///
/// # Errors
///
/// Returns [`Error::Config`] if the client does not use the in-memory store.
pub fn contents(client: &Client, key: &str) -> Result<Vec<String>> {
    let scored = |(member, score): (String, i64)| [member, score.to_string()];
    Ok(
        match memory(client)?.with(|state, _| state.value(key).cloned()) {
            None => vec![],
            Some(Value::String(text)) => vec![text],
            Some(Value::Hash(fields)) => fields.into_iter().flat_map(<[_; 2]>::from).collect(),
            Some(Value::List(items)) => items.into(),
            Some(Value::SortedSet(members)) => members.into_iter().flat_map(scored).collect(),
        },
    )
}

/// Ages every key in the in-memory store as if `time` had elapsed.
///
/// # Errors
///
/// Returns [`Error::Config`] if the client does not use the in-memory store.
pub fn age(client: &Client, time: Duration) -> Result<()> {
    let millis = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    memory(client)?.with(|state, _| state.age(millis));
    Ok(())
}

/// A copy of the keys of an in-memory store.
#[derive(Debug)]
pub struct Saved(Keyspace);

/// Copies the keys of the in-memory store.
///
/// # Errors
///
/// Returns [`Error::Config`] if the client does not use the in-memory store.
pub fn save(client: &Client) -> Result<Saved> {
    Ok(memory(client)?.with(|state, _| Saved(state.clone())))
}

/// Replaces the keys of the in-memory store with those that were saved from it.
///
/// # Errors
///
/// Returns [`Error::Config`] if the client does not use the in-memory store.
pub fn restore(client: &Client, saved: &Saved) -> Result<()> {
    memory(client)?.with(|state, _| state.clone_from(&saved.0));
    Ok(())
}

/// Delays the client's subscriptions until called again with `false`, to simulate a slow server.
///
/// # Errors
///
/// Returns [`Error::Config`] if the client does not use the in-memory store.
pub fn hold_back_subscriptions(client: &Client, hold: bool) -> Result<()> {
    memory_store(client)?.delay_subscriptions(hold);
    Ok(())
}

/// Runs `event` after the client's next operation executes but before its reply is delivered.
///
/// # Errors
///
/// Returns [`Error::Config`] if the client does not use the in-memory store.
pub fn meanwhile(client: &Client, event: impl FnOnce() + Send + 'static) -> Result<()> {
    memory_store(client)?.run_before_next_reply(Box::new(event));
    Ok(())
}

/// Force-unlocks a lock in the in-memory store and notifies waiters. Returns `true` if it was held.
///
/// # Errors
///
/// Returns [`Error::Config`] if the client does not use the in-memory store, or the operation's
/// error if it fails.
pub fn free(client: &Client, name: &str) -> Result<bool> {
    let name = Name::new(name)?;
    memory(client)?.with(|state, now| match state.value(name.as_str()) {
        Some(Value::String(_)) => plain::ForceUnlock { name }.apply(state, now),
        _ => mutex::ForceUnlock { name }.apply(state, now),
    })
}

fn memory(client: &Client) -> Result<&Memory> {
    memory_store(client).map(MemoryStore::memory)
}

fn memory_store(client: &Client) -> Result<&MemoryStore> {
    match introspect::store(client.engine()) {
        Store::Memory(store) => Ok(store),
        Store::Local(_) | Store::Redis(_) => Err(Error::config(
            "this test utility requires the in-memory store",
        )),
    }
}
