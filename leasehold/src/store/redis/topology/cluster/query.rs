//! Asks cluster nodes for their slot maps.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use tokio::task::JoinSet;

use super::choice::{Source, View, most_shared};
use crate::error::{Error, Result};
use crate::model::Timestamp;
use crate::store::Clock;
use crate::store::redis::address::Address;
use crate::store::redis::connect::dial::Endpoint;
use crate::store::redis::connect::login_error::combine_queries;
use crate::store::redis::connect::probe::{ProbeConnection, discovery_failed, query_any};
use crate::store::redis::error;
use crate::store::redis::io::codec::Pushes;
use crate::store::redis::io::lanes::Priority;
use crate::store::redis::pubsub_mode::PubSubMode;
use crate::store::redis::reply::string;
use crate::store::redis::resp::{Commands, Value};
use crate::store::redis::session::state::Session;
use crate::store::redis::slots::{Myself, SLOTS, Slots, preferred_endpoints};

/// The minimum time to wait for more slot maps after the first one.
const MERGE_WINDOW: Duration = Duration::from_millis(250);

/// Returns until when to wait for other nodes, after a useful reply to a query from `started`. An
/// unresponsive node must not delay the discovery of a new master.
fn end_of_window(started: Timestamp) -> Timestamp {
    let now = Clock::Boot.now();
    now.after(MERGE_WINDOW + now.since(started) * 4)
}

/// What the nodes of a round have replied.
#[derive(Default)]
pub(super) struct Replies {
    pub(super) views: Vec<View>,
    errors: Vec<Error>,
}

impl Replies {
    /// Returns `true` if a node has described the `known` cluster, or if all addresses or at least three
    /// reject this client. Two can be those of one foreign server, as a seed and as an announced node.
    pub(super) fn has_evidence(&self, known: &Slots) -> bool {
        let is_rejection = |error: &&Error| !error.is_retryable();
        let rejections = self.errors.iter().filter(is_rejection).count();
        self.views.iter().any(|view| view.describes(known))
            || rejections >= (self.errors.len() + self.views.len()).clamp(1, 3)
    }
}

/// What one node has replied to one query.
enum Reply {
    View(View),
    Digest {
        /// `None` if the master could not compute it.
        digest: Option<String>,
        address: Address,
        session: Arc<Session>,
    },
}

/// Concurrent queries to several nodes.
#[derive(Default)]
pub(super) struct Round(JoinSet<Result<Reply>>);

impl Round {
    /// Asks the master at `address` over its open connection.
    pub(super) fn ask(&mut self, address: Address, session: Arc<Session>, source: Source) {
        let future = async move {
            let connection = &session.connection;
            if source == Source::Url && !connection.capabilities.is_cluster_node {
                let replies = [standalone_nodes(&address), Value::Nil];
                return parse_view(&replies, address, source).map(Reply::View);
            }
            let deadline = Clock::Boot.now().after(connection.response_timeout());
            let replies = connection
                .send_pipeline(&slot_map_request(), Priority::Urgent, deadline)
                .await?;
            parse_view(&replies, address, source).map(Reply::View)
        };
        self.0.spawn(future.boxed());
    }

    /// Asks the master at `address` for the digest of its map. The round then asks for the map,
    /// unless another master has replied with the same digest.
    pub(super) fn ask_if_distinct(&mut self, address: Address, session: Arc<Session>) {
        if !session.map_digest.may_be_supported(&session.connection) {
            return self.ask(address, session, Source::Connected);
        }
        let future = async move {
            let connection = &session.connection;
            let deadline = Clock::Boot.now().after(connection.response_timeout());
            Ok(Reply::Digest {
                digest: session.map_digest.read(connection, deadline).await?,
                address,
                session,
            })
        };
        self.0.spawn(future.boxed());
    }

    /// Asks `node` over a new connection.
    pub(super) fn dial(&mut self, node: Endpoint, source: Source) {
        self.0
            .spawn(async move { Ok(Reply::View(query_node(node, source).await?.0)) }.boxed());
    }

    pub(super) fn is_pending(&self) -> bool {
        !self.0.is_empty()
    }

    /// Returns the replies that arrive until soon after the first conclusive view.
    pub(super) async fn finish(mut self, known: &Slots) -> Replies {
        let mut replies = Replies::default();
        let mut digests = BTreeSet::new();
        let mut started = Clock::Boot.now();
        let mut deadline = Timestamp::NEVER;
        // The masters whose digest another one has reported, and when to stop relying on that one.
        let mut duplicates = vec![];
        let mut ask_all_at = Timestamp::NEVER;
        loop {
            let next = Clock::Boot.timeout_at(deadline.min(ask_all_at), self.0.join_next());
            let reply = match next.await {
                Some(Some(reply)) => reply,
                None if deadline == Timestamp::NEVER => {
                    for (address, session) in duplicates.drain(..) {
                        self.ask(address, session, Source::Connected);
                    }
                    started = Clock::Boot.now();
                    ask_all_at = Timestamp::NEVER;
                    continue;
                }
                Some(None) | None => return replies,
            };
            match reply {
                Ok(Ok(Reply::Digest {
                    digest,
                    address,
                    session,
                })) => {
                    if digest.is_none_or(|digest| digests.insert(digest)) {
                        self.ask(address, session, Source::Connected);
                        // A distant master needs time for this second round trip.
                        deadline = deadline.max(end_of_window(started));
                    } else if deadline == Timestamp::NEVER {
                        duplicates.push((address, session));
                        ask_all_at = ask_all_at.min(end_of_window(started));
                    }
                }
                Ok(Ok(Reply::View(view))) => {
                    if view.is_conclusive(known) {
                        deadline = deadline.min(end_of_window(started));
                        ask_all_at = Timestamp::NEVER;
                    }
                    replies.views.push(view);
                }
                Ok(Err(error)) => replies.errors.push(error),
                Err(_) => {}
            }
        }
    }
}

/// Describes a server without cluster support as `CLUSTER NODES` would: the only master of a cluster.
fn standalone_nodes(address: &Address) -> Value {
    let line = format!(
        "standalone :{}@0 myself,master - 0 0 0 connected 0-{}",
        address.port,
        SLOTS - 1
    );
    Value::Bytes(line.into_bytes())
}

/// Builds the request for slot ownership with epochs (`NODES`) and preferred endpoints (`SLOTS`).
fn slot_map_request() -> Commands {
    let mut pipeline = Commands::default();
    pipeline.cmd(&["CLUSTER", "NODES"]);
    pipeline.cmd(&["CLUSTER", "SLOTS"]);
    pipeline
}

/// Parses the replies to [`slot_map_request`] from the node at `address`.
fn parse_view(replies: &[Value], address: Address, source: Source) -> Result<View> {
    match replies {
        [Value::ServerError(rejection), ..] => {
            if error::server_message(rejection).contains("cluster support disabled") {
                return Err(Error::invalid(
                    &["url"],
                    format!("{address} is not in cluster mode; use a redis:// URL"),
                ));
            }
            Err(error::classify(rejection, "").error)
        }
        [nodes, slots, ..] => {
            let nodes = string(nodes);
            let endpoints = preferred_endpoints(slots);
            Ok(View {
                source,
                myself: Myself::parse(&nodes, &endpoints, &address),
                slots: Slots::parse(&nodes, &endpoints, &address),
                address,
            })
        }
        _ => Err(Error::protocol("no reply to CLUSTER NODES")),
    }
}

/// Returns the slot map that most `seeds` report, and the supported pub/sub mode. The map is empty
/// only if no seed that replies knows any slot.
pub(crate) async fn discover(seeds: Vec<Endpoint>) -> Result<(Slots, PubSubMode)> {
    let listed = seeds.len();
    let query = |seed: Endpoint| async move {
        let name = seed.to_string();
        let reply = query_node(seed, Source::Seed).await;
        reply.map_err(|error| (name, error))
    };
    let mut requests: JoinSet<_> = seeds.into_iter().map(query).collect();
    let mut replies = vec![];
    let mut chosen = None;
    let mut errors = vec![];
    let started = Clock::Boot.now();
    let mut deadline = Timestamp::NEVER;
    while let Some(Some(reply)) = Clock::Boot.timeout_at(deadline, requests.join_next()).await {
        match reply {
            Ok(Ok(reply)) => replies.push(reply),
            Ok(Err(error)) => errors.push(error),
            Err(join_error) => return Err(Error::unavailable(join_error.to_string())),
        }
        if let Some((slots, votes)) = most_shared(replies.iter().map(|(view, _)| view)) {
            chosen = Some(slots);
            if votes * 2 > listed {
                break;
            }
            deadline = deadline.min(end_of_window(started));
        }
    }
    if let Some(slots) = &chosen {
        replies.retain(|(view, _)| view.slots.is_same_cluster(slots));
    }
    let first = replies.into_iter().next();
    let (first, mode) = first.ok_or_else(|| combine_queries("no seed is reachable", &errors))?;
    Ok((chosen.unwrap_or(first.slots), mode))
}

/// Reads the slot map and the kind of pub/sub at `server`, from a node that knows a slot if it can.
pub(super) async fn query_node(server: Endpoint, source: Source) -> Result<(View, PubSubMode)> {
    let no_address = || Error::invalid(&["url"], "a cluster node needs a host and a port");
    let address = server.address().ok_or_else(no_address)?;
    let query = |connection| read_view(connection, address.clone(), source);
    let has_joined = |(view, _): &(View, _)| !view.slots.is_empty();
    query_any(&server, Pushes::Ignored, query, has_joined).await
}

async fn read_view(
    connection: ProbeConnection,
    address: Address,
    source: Source,
) -> Result<(View, PubSubMode)> {
    let mut pipeline = slot_map_request();
    // This command succeeds only on servers that support sharded pub/sub.
    pipeline.cmd(&["PUBSUB", "SHARDNUMSUB", "0"]);
    let replies = connection.send_pipeline(&pipeline).await;
    let replies = replies.map_err(|error| discovery_failed(&connection.server, error))?;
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
    Ok((parse_view(&replies, address, source)?, kind))
}
