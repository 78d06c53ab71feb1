//! Asks cluster nodes for their slot maps.

use std::time::Duration;

use tokio::task::JoinSet;

use crate::error::{Error, Result};
use crate::model::Timestamp;
use crate::store::Clock;
use crate::store::redis::address::Address;
use crate::store::redis::connect::dial::Endpoint;
use crate::store::redis::connect::probe::{ProbeConnection, discovery_failed};
use crate::store::redis::error;
use crate::store::redis::io::codec::Pushes;
use crate::store::redis::pubsub_mode::PubSubMode;
use crate::store::redis::reply::string;
use crate::store::redis::resp::{Commands, Value};
use crate::store::redis::slots::{Slots, preferred_endpoints};

/// The minimum time to wait for more slot maps after the first one.
const MERGE_WINDOW: Duration = Duration::from_millis(250);

/// Where a slot map came from. Between equal epochs, a connected node wins: a seed may know the
/// same master by another name, and switching would drop a healthy connection.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Source {
    Connected,
    Dialled,
}

pub(super) type SlotRequests = JoinSet<Option<(Source, Slots)>>;

/// Merges the first slot map that assigns any slot with those that arrive soon after it.
pub(super) async fn merge_replies(requests: &mut SlotRequests) -> Option<Slots> {
    let mut replies = vec![];
    let started = Clock::Boot.now();
    let mut deadline = Timestamp::NEVER;
    while let Some(Some(reply)) = Clock::Boot.timeout_at(deadline, requests.join_next()).await {
        let Ok(Some((source, slots))) = reply else {
            continue;
        };
        // A node that was reset, or a new one at a reused address, knows nothing of the cluster.
        if slots.servers().is_empty() {
            continue;
        }
        // An unresponsive node must not delay the discovery of a new master.
        let now = Clock::Boot.now();
        deadline = deadline.min(now.after(MERGE_WINDOW + now.since(started) * 4));
        replies.push((source, slots));
    }
    replies.sort_by_key(|(source, _)| *source);
    let mut maps = replies.into_iter().map(|(_, slots)| slots);
    let mut merged = maps.next()?;
    maps.for_each(|slots| merged.merge(&slots));
    Some(merged)
}

/// Builds the request for slot ownership with epochs (`NODES`) and preferred endpoints (`SLOTS`).
pub(super) fn slot_map_request() -> Commands {
    let mut pipeline = Commands::default();
    pipeline.cmd(&["CLUSTER", "NODES"]);
    pipeline.cmd(&["CLUSTER", "SLOTS"]);
    pipeline
}

/// Parses the replies to [`slot_map_request`] from the node at `source`.
pub(super) fn parse_slot_map(replies: &[Value], source: &Address) -> Result<Slots> {
    match replies {
        [Value::ServerError(rejection), ..] => {
            if error::server_message(rejection).contains("cluster support disabled") {
                return Err(Error::config(format!(
                    "{}:{} is not in cluster mode; use a redis:// URL",
                    source.host, source.port
                )));
            }
            Err(error::classify(rejection, "").error)
        }
        [nodes, slots, ..] => Ok(Slots::parse(
            &string(nodes),
            &preferred_endpoints(slots),
            source,
        )),
        _ => Err(Error::protocol("no reply to CLUSTER NODES")),
    }
}

/// Queries `servers` concurrently, and returns the first valid slot map and the supported pub/sub
/// mode.
pub(crate) async fn discover(servers: Vec<Endpoint>) -> Result<(Slots, PubSubMode)> {
    let mut requests = JoinSet::new();
    for server in servers {
        requests.spawn(query_node(server));
    }
    let mut last_error = Error::unavailable("no cluster nodes are known");
    while let Some(reply) = requests.join_next().await {
        match reply {
            Ok(Ok(reply)) => return Ok(reply),
            Ok(Err(error)) => last_error = error,
            Err(join_error) => last_error = Error::unavailable(join_error.to_string()),
        }
    }
    Err(last_error)
}

/// Connects to one node, and reads its slot map and its kind of pub/sub.
pub(super) async fn query_node(server: Endpoint) -> Result<(Slots, PubSubMode)> {
    let no_address = || Error::config("a cluster node needs a host and a port");
    let source = server.address().ok_or_else(no_address)?;
    let connection = ProbeConnection::connect(&server, Pushes::Ignored).await?;
    let mut pipeline = slot_map_request();
    // This command succeeds only on servers that support sharded pub/sub.
    pipeline.cmd(&["PUBSUB", "SHARDNUMSUB", "0"]);
    let replies = connection.send_pipeline(&pipeline).await;
    let replies = replies.map_err(|error| discovery_failed(&server, error))?;
    let kind = match replies.last() {
        // A node redirects only commands that it supports.
        Some(Value::ServerError(rejection)) if rejection.code() != "MOVED" => {
            if !error::refuses_command(rejection) {
                return Err(error::classify(rejection, "").error);
            }
            PubSubMode::Global
        }
        _ => PubSubMode::Sharded,
    };
    Ok((parse_slot_map(&replies, &source)?, kind))
}
