//! Probes how a server accepts Lua scripts, and whether it runs them atomically.

use super::probe::error_message;
use crate::error::Result;
use crate::store::join::try_join_all;
use crate::store::redis::connect::probe::ProbeConnection;
use crate::store::redis::resp::{Commands, Value};
use crate::store::redis::script::{self, ScriptMode, Source};

pub(super) const EMPTY_SCRIPT: &str = "return 1";
pub(super) const TIME_SCRIPT: &str = "return redis.pcall('time')";
const RACE_SCRIPT: &str = include_str!("race.lua");
/// The number of connections that race, and of the calls that each one pipelines.
const RACE_CONNECTIONS: usize = 3;
const RACE_CALLS: usize = 5;

/// Builds a pipeline that calls the script `text` on `key` `count` times.
fn calls(mode: ScriptMode, text: &str, key: &str, arg: usize, count: usize) -> Commands {
    let hash = &script::hash(text);
    let (source, mut pipeline, mut call) = (
        Source { text, hash },
        Commands::default(),
        Commands::default(),
    );
    if mode == ScriptMode::Hash {
        pipeline.append(&source.load());
    }
    source.call(mode, &[key], &mut call);
    call.number(arg);
    for _ in 0..count {
        pipeline.append(&call);
    }
    pipeline
}

/// Calls a script, and returns the reply to each command.
pub(super) async fn try_call(
    mode: ScriptMode,
    script: &str,
    connection: &ProbeConnection,
    key: &str,
) -> Result<Vec<Value>> {
    let pipeline = calls(mode, script, key, 0, 1);
    connection.send_pipeline(&pipeline).await
}

/// The result of running scripts on one key from several connections at once.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Race {
    /// No script saw the write of another. That does not prove that they are atomic.
    Isolated,
    /// A script saw the write of another, which an atomic server never allows.
    Interleaved,
    /// The scripts did not run, for this reason.
    Failed(String),
}

/// Runs the race on `key` between the connections that `connect` opens.
pub(super) async fn race<F: Future<Output = Result<ProbeConnection>> + Send>(
    connect: impl Fn() -> F,
    mode: ScriptMode,
    key: &str,
) -> Race {
    match race_once(&connect, mode, key).await {
        // A proxy may send `SCRIPT LOAD` to another shard than the key's.
        Race::Failed(reason) if reason.starts_with("NOSCRIPT") => {
            race_once(&connect, ScriptMode::Text, key).await
        }
        race => race,
    }
}

async fn race_once<F: Future<Output = Result<ProbeConnection>> + Send>(
    connect: &impl Fn() -> F,
    mode: ScriptMode,
    key: &str,
) -> Race {
    let replies = async {
        // Connect first, so that the scripts arrive together.
        let connections = try_join_all((0..RACE_CONNECTIONS).map(|_| connect()).collect()).await?;
        let mut requests = vec![];
        for (index, connection) in connections.iter().enumerate() {
            let pipeline = calls(mode, RACE_SCRIPT, key, index, RACE_CALLS);
            requests.push(async move { connection.send_pipeline(&pipeline).await });
        }
        try_join_all(requests).await
    };
    match replies.await.map(|replies| replies.concat()) {
        Ok(replies) if replies.contains(&Value::Int(1)) => Race::Interleaved,
        Ok(replies) => replies
            .iter()
            .find_map(error_message)
            .map_or(Race::Isolated, Race::Failed),
        Err(error) => Race::Failed(error.to_string()),
    }
}
