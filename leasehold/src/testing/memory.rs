//! Looks into a memory store, and changes what is there as others might.

use std::time::Duration;

use crate::client::Client;
use crate::error::{Error, Result};
use crate::model::{ClientId, Name};
use crate::op::state::Value;
use crate::op::{Operation, mutex, plain};
use crate::store::Store;
use crate::store::memory::{Memory, MemoryStore};

/// Puts a text under a key of a memory store, as if another program had.
///
/// # Errors
///
/// [`Error::Config`] if the client is on another store.
pub fn plant(client: &Client, key: &str, text: &str) -> Result<()> {
    memory(client)?.with(|state, _| state.put(key, Value::Text(text.to_owned())));
    Ok(())
}

/// Does to a memory store what one of these commands does to a server: `HSET`, `RPUSH`, `ZADD`,
/// `PEXPIRE`. For the states that other programs leave.
///
/// # Errors
///
/// [`Error::Config`] if the client is on another store, or for another command.
pub fn write(client: &Client, command: &[&str]) -> Result<()> {
    let odd = || Error::config(format!("memory takes no {command:?}"));
    let [verb, key, rest @ ..] = command else {
        return Err(odd());
    };
    let texts = || rest.iter().map(|&text| text.to_owned());
    let pairs = || texts().step_by(2).zip(texts().skip(1).step_by(2));
    let score = |text: String| text.parse::<i64>().map_err(|_| odd());
    memory(client)?.with(|state, now| {
        let value = match *verb {
            "HSET" => Value::Hash(state.hash(key)?.into_iter().chain(pairs()).collect()),
            "RPUSH" => Value::List(state.list(key)?.into_iter().chain(texts()).collect()),
            "ZADD" => {
                let mut members = state.sorted(key)?;
                // The ids of permits are bytes on a server, and here their digits.
                let permits = key.ends_with(":timeout");
                for (end, member) in pairs() {
                    let digits = || member.bytes().map(|byte| format!("{byte:02x}")).collect();
                    let member = if permits { digits() } else { member };
                    members.insert(member, score(end)?);
                }
                Value::Sorted(members)
            }
            "PEXPIRE" => {
                let ttl = rest.first().and_then(|ttl| ttl.parse().ok());
                state.cut(key, ttl.ok_or_else(odd)?, now.mono_ms);
                return Ok(());
            }
            _ => return Err(odd()),
        };
        state.change(key, value);
        Ok(())
    })
}

/// Removes a key of a memory store, as an operator would. Whether there was one.
///
/// # Errors
///
/// [`Error::Config`] if the client is on another store.
pub fn delete(client: &Client, key: &str) -> Result<bool> {
    Ok(memory(client)?.with(|state, _| state.remove(key)))
}

/// Lets a key of a memory store have no end, as an operator would. Whether there is such a key.
///
/// # Errors
///
/// [`Error::Config`] if the client is on another store.
pub fn persist(client: &Client, key: &str) -> Result<bool> {
    memory(client)?.with(|state, _| {
        let value = state.value(key).cloned();
        Ok(value.map(|value| state.put(key, value)).is_some())
    })
}

/// How many clients' records a memory store has.
///
/// # Errors
///
/// [`Error::Config`] if the client is on another store.
pub fn records(client: &Client) -> Result<usize> {
    let is_record = |key: &&str| ClientId::is_record(key);
    memory(client).map(|memory| memory.with(|state, _| state.names().filter(is_record).count()))
}

/// Every key of a memory store, sorted.
///
/// # Errors
///
/// [`Error::Config`] if the client is on another store.
pub fn keys(client: &Client) -> Result<Vec<String>> {
    Ok(memory(client)?.with(|state, _| state.names().map(str::to_owned).collect()))
}

/// The members of a list or of a sorted set in a memory store: each with its place or its score.
///
/// # Errors
///
/// [`Error::Config`] if the client is on another store.
pub fn members(client: &Client, key: &str) -> Result<Vec<(String, i64)>> {
    Ok(memory(client)?.with(|state, _| match state.value(key) {
        Some(Value::List(items)) => items.iter().cloned().zip(0..).collect(),
        Some(Value::Sorted(members)) => members.clone().into_iter().collect(),
        _ => vec![],
    }))
}

/// Returns the value of a key in a memory store, flattened as in a Redis reply.
///
/// # Errors
///
/// [`Error::Config`] if the client is on another store.
pub fn contents(client: &Client, key: &str) -> Result<Vec<String>> {
    let scored = |(member, score): (String, i64)| [member, score.to_string()];
    Ok(
        match memory(client)?.with(|state, _| state.value(key).cloned()) {
            None => vec![],
            Some(Value::Text(text)) => vec![text],
            Some(Value::Hash(fields)) => fields.into_iter().flat_map(<[_; 2]>::from).collect(),
            Some(Value::List(items)) => items.into(),
            Some(Value::Sorted(members)) => members.into_iter().flat_map(scored).collect(),
        },
    )
}

/// Lets every key of a memory store be older by `time`.
///
/// # Errors
///
/// [`Error::Config`] if the client is on another store.
pub fn age(client: &Client, time: Duration) -> Result<()> {
    let millis = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    memory(client)?.with(|state, _| state.age(millis));
    Ok(())
}

/// Lets a client on a memory store wait for its subscriptions, as a slow server would, until
/// this is called with `false`.
///
/// # Errors
///
/// [`Error::Config`] if the client is on another store.
pub fn hold_back_subscriptions(client: &Client, hold: bool) -> Result<()> {
    memory_store(client)?.hold_back(hold);
    Ok(())
}

/// Lets `event` happen between the next operation of a client on a memory store and its reply,
/// as it may on the way from a server.
///
/// # Errors
///
/// [`Error::Config`] if the client is on another store.
pub fn meanwhile(client: &Client, event: impl FnOnce() + Send + 'static) -> Result<()> {
    memory_store(client)?.meanwhile(Box::new(event));
    Ok(())
}

/// Breaks a lock of a memory store, and announces that. Whether somebody held it.
///
/// # Errors
///
/// [`Error::Config`] if the client is on another store; as the operation fails.
pub fn free(client: &Client, name: &str) -> Result<bool> {
    let name = Name::new(name)?;
    memory(client)?.with(|state, now| match state.value(name.as_str()) {
        Some(Value::Text(_)) => plain::ForceUnlock { name }.apply(state, now),
        _ => mutex::ForceUnlock { name }.apply(state, now),
    })
}

fn memory(client: &Client) -> Result<&Memory> {
    memory_store(client).map(MemoryStore::memory)
}

fn memory_store(client: &Client) -> Result<&MemoryStore> {
    match &client.core().shared.store {
        Store::Memory(store) => Ok(store),
        Store::Local(_) | Store::Redis(_) => Err(Error::config("this is no memory store")),
    }
}
