//! Detects members of a RedLock that use the same server.
//!
//! Two members on one database compete for the same key. They never both count toward a quorum,
//! so exclusion does not depend on this check, but an acquisition could wait for itself forever.

use std::sync::atomic::Ordering;
use std::time::Duration;

use super::node::{Node, Nodes};
use crate::error::{Error, Result};
use crate::model::Timestamp;
use crate::store::Clock;
use crate::store::join::join_all;
use crate::store::url::StoreUrl;
use crate::telemetry;

/// How long a connected server may take to identify itself before the first round.
const CONNECTED_TIMEOUT: Duration = Duration::from_millis(50);
/// How long to wait, once per client, for a server that has not replied by the end of a round.
const STRAGGLER_TIMEOUT: Duration = Duration::from_millis(250);

/// Checks the URLs and the servers that identify themselves promptly.
pub(super) async fn check_before_round(nodes: &Nodes) -> Result<()> {
    let deadline = |node: &Node| {
        let is_connected = node.engine.shared.store.is_connected();
        is_connected.then(|| nodes.clock.now().after(CONNECTED_TIMEOUT))
    };
    check(nodes, deadline).await
}

/// Checks again, waiting until `deadline` for the servers that have `voted`. This finds any
/// duplicate that affected the round, regardless of latency.
pub(super) async fn check_after_round(
    nodes: &Nodes,
    voted: &[bool],
    deadline: Timestamp,
) -> Result<()> {
    let deadline = |node: &Node| {
        let awaited = &node.engine.store_identity.awaited;
        let is_first_round = !awaited.swap(true, Ordering::Relaxed);
        if voted[node.index] {
            return Some(deadline);
        }
        is_first_round.then(|| nodes.clock.now().after(STRAGGLER_TIMEOUT).min(deadline))
    };
    check(nodes, deadline).await
}

/// Queries each server for which there is a `deadline`, and compares every pair of members.
async fn check(nodes: &Nodes, deadline: impl Fn(&Node) -> Option<Timestamp>) -> Result<()> {
    if nodes.verified_distinct.load(Ordering::Relaxed) {
        return Ok(());
    }
    let mut queries = vec![];
    for node in &nodes.all {
        queries.push(server_id(node, nodes.clock, deadline(node)));
    }
    let ids = join_all(queries).await;
    for (second, id) in nodes.all.iter().zip(&ids) {
        for (first, other) in nodes.all[..second.index].iter().zip(&ids) {
            compare(first, second, id.is_some() && id == other)?;
        }
    }
    if ids.iter().all(Option::is_some) {
        nodes.verified_distinct.store(true, Ordering::Relaxed);
    }
    Ok(())
}

/// Identifies the server. Without a `deadline`, it returns only a cached identity.
async fn server_id(node: &Node, clock: Clock, deadline: Option<Timestamp>) -> Option<u64> {
    let store = &node.engine.shared.store;
    let Some(deadline) = deadline else {
        return store.connections()?.cached_epoch()?.server_id;
    };
    let epoch = store.epoch(&node.request.name, deadline);
    clock.timeout_at(deadline, epoch).await?.server_id
}

fn compare(first: &Node, second: &Node, same_id: bool) -> Result<()> {
    let [a, b] = [first, second].map(|node| node.engine.store_identity.url.as_ref());
    if !same_id && !a.zip(b).is_some_and(|(a, b)| a.shares_server_with(b)) {
        return Ok(());
    }
    let members = format!(
        "RedLock members {} and {}",
        first.index + 1,
        second.index + 1
    );
    if a.map(StoreUrl::database) == b.map(StoreUrl::database) {
        return Err(Error::invalid(
            &["url"],
            format!("{members} are the same server; list each server once"),
        ));
    }
    let warned = &second.engine.store_identity.warned;
    if !warned.swap(true, Ordering::Relaxed) {
        telemetry::config_warning(&format!(
            "{members} are databases of one server and fail together; use independent servers"
        ));
    }
    Ok(())
}
