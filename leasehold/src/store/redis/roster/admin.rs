//! The uses of a roster by a client that need not be in it.

use std::time::Duration;

use super::script::{ROSTER, Reply, SILENT, TRAILER, Target};
use crate::error::Result;
use crate::model::grace::PauseReading;
use crate::model::roster::roster_key;
use crate::model::{ClientId, Timestamp, Unlocked, millis};
use crate::store::redis::error;
use crate::store::redis::grace::marker::key_in_cluster;
use crate::store::redis::io::lanes::Priority;
use crate::store::redis::reply::string;
use crate::store::redis::resp::{Commands, Value, cmd};
use crate::store::redis::script::{ScriptMode, is_missing};
use crate::store::redis::session::connection::Connection;

/// How many beginnings of a name a force-unlock tries as the prefix of its holders.
const MAX_PREFIXES: usize = 8;

/// Returns the rosters of these `prefixes` on the master of `connection`. A cluster node may lack a slot for one.
async fn keys(
    connection: &Connection,
    prefixes: &[&str],
    deadline: Timestamp,
) -> Result<Vec<String>> {
    let untagged = prefixes.iter().map(|prefix| roster_key(prefix));
    if !connection.capabilities.is_cluster_node {
        return Ok(untagged.collect());
    }
    let nodes = cluster_nodes(connection, deadline).await?;
    Ok(untagged
        .filter_map(|key| key_in_cluster(key, &nodes))
        .collect())
}

pub(super) async fn cluster_nodes(connection: &Connection, deadline: Timestamp) -> Result<String> {
    let nodes = send(connection, &cmd(&["CLUSTER", "NODES"]), deadline).await?;
    Ok(string(&nodes))
}

/// Returns the last reply, unless that is an error.
async fn send(connection: &Connection, commands: &Commands, deadline: Timestamp) -> Result<Value> {
    checked(
        connection
            .send(commands, Priority::Urgent, deadline)
            .await?,
    )
}

fn checked(reply: Value) -> Result<Value> {
    match reply {
        Value::ServerError(rejection) => Err(error::classify(&rejection, "").error),
        reply => Ok(reply),
    }
}

/// Runs an `action` of the script on the roster of each prefix, and returns the last reply.
async fn run(
    connection: &Connection,
    prefixes: &[&str],
    (action, argument): (&str, &str),
    priority: Priority,
    deadline: Timestamp,
) -> Result<Value> {
    let scripts = connection.capabilities.scripts;
    let keys = keys(connection, prefixes, deadline).await?;
    if keys.is_empty() {
        return Ok(Value::Nil);
    }
    let mut calls = Commands::default();
    for key in &keys {
        let target = Target {
            key,
            scripts,
            has_info: true,
        };
        calls.append(&target.call(action, argument));
    }
    let reply = connection.send(&calls, priority, deadline).await?;
    if !is_missing(&reply) {
        return checked(reply);
    }
    let mut pipeline = ROSTER.source().load();
    pipeline.append(&calls);
    checked(connection.send(&pipeline, priority, deadline).await?)
}

/// Returns the era of the roster of `prefix`, and for how long it stays closed if no client returns. Writes nothing.
pub(in crate::store::redis) async fn read_pause(
    connection: &Connection,
    prefix: &str,
    deadline: Timestamp,
) -> Result<PauseReading> {
    let reading = match run(
        connection,
        &[prefix],
        ("peek", ""),
        Priority::Normal,
        deadline,
    )
    .await
    {
        Err(error) if error.is_retryable() => return Err(error),
        // Clients do without the roster on a server that refuses it.
        Ok(Value::Nil) | Err(_) => return Ok(PauseReading::NONE),
        Ok(Value::Bytes(run_id)) => {
            return Ok(PauseReading {
                era: Some((crc32fast::hash(&run_id).into(), false)),
                ..PauseReading::NONE
            });
        }
        Ok(reply) => Reply::parse(&reply)?.reading,
    };
    let start = reading.server_time.saturating_sub(millis(reading.age));
    Ok(PauseReading {
        remaining: reading.pause.unwrap_or_default(),
        has_started: true,
        is_restore: true,
        era: Some((start, reading.pause.is_none())),
    })
}

/// Tells the clients of these `holds` of the lock `name` not to restore them. This is best effort.
///
/// An operator can give the whole name without the holders' prefix, so this also tries the name up to each
/// of its first separators.
pub(in crate::store::redis) async fn note_force_unlock(
    connection: &Connection,
    (name, own_prefix): (&str, &str),
    holds: &[Unlocked],
    deadline: Timestamp,
) {
    let separators = name.match_indices(|c: char| c.is_ascii_punctuation());
    let guesses = separators.map(|(at, _)| &name[..=at]).take(MAX_PREFIXES);
    let mut prefixes = Vec::from_iter(guesses.chain(["", own_prefix]));
    prefixes.sort_unstable();
    prefixes.dedup();
    let ids = Vec::from_iter(holds.iter().map(Unlocked::to_string)).join(" ");
    let note = run(
        connection,
        &prefixes,
        ("note", &ids),
        Priority::Urgent,
        deadline,
    );
    let _ = connection.promptly(note).await;
}

/// Returns `true` if the roster of `prefix` has an entry for `client`.
pub(in crate::store::redis) async fn has_entry(
    connection: &Connection,
    prefix: &str,
    client: ClientId,
    deadline: Timestamp,
) -> Result<bool> {
    let Some(key) = keys(connection, &[prefix], deadline).await?.pop() else {
        return Ok(false);
    };
    let entry = send(
        connection,
        &cmd(&["HGET", &key, &client.to_string()]),
        deadline,
    )
    .await?;
    // The trace of a lapsed entry has one number less.
    Ok(string(&entry).split(' ').count() == 3)
}

/// Returns the clients that have stopped taking readings of the roster of `prefix`, without leaving it. No lease of
/// such a client outlasts its duration.
pub(in crate::store::redis) async fn silent_clients(
    connection: &Connection,
    prefix: &str,
    deadline: Timestamp,
) -> Result<Vec<(ClientId, Duration)>> {
    let Some(key) = keys(connection, &[prefix], deadline).await?.pop() else {
        return Ok(vec![]);
    };
    let (mut pipeline, scripts) = (Commands::default(), connection.capabilities.scripts);
    if scripts == ScriptMode::Hash {
        pipeline.append(&SILENT.source().load());
    }
    SILENT.source().call(scripts, &[&key], &mut pipeline);
    let Value::Array(silent) = send(connection, &pipeline, deadline).await? else {
        return Ok(vec![]);
    };
    let parse = |pair: &[Value]| {
        let [id, Value::Int(left)] = pair else {
            return None;
        };
        let left = u64::try_from(*left).map_or(Duration::MAX, Duration::from_millis);
        Some((ClientId::parse(string(id).as_bytes())?, left))
    };
    Ok(silent.chunks(2).filter_map(parse).collect())
}

/// Returns two pipelines that write nothing. The first reads the roster `key`, and the second calls `INFO` in a
/// script. Each tries both ways to run its script, whose reply is nil or an array.
pub(in crate::store::redis) fn trials(key: &str) -> [Commands; 2] {
    let [mut peek, mut trailer] = [&ROSTER, &TRAILER].map(|script| script.source().load());
    for scripts in [ScriptMode::Hash, ScriptMode::Text] {
        let target = Target {
            key,
            scripts,
            has_info: false,
        };
        peek.append(&target.call("peek", ""));
        trailer.append(&target.trailer(true));
    }
    [peek, trailer]
}
