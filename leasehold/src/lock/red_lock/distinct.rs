//! Detects members of a RedLock that use the same server.
//!
//! Two members on one database compete for the same key. They never both count toward a quorum,
//! so exclusion does not depend on this check, but an acquisition could wait for itself forever.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::join_all;

use super::node::Node;
use crate::client::Client;
use crate::error::{Error, Result};
use crate::model::Timestamp;
use crate::store::url::StoreUrl;
use crate::store::{Clock, observe};

/// How long a connected server may take to identify itself before the first round.
const CONNECTED_WAIT: Duration = Duration::from_millis(50);
/// How long to wait, once per client, for a server that has not replied by the end of a round.
const STRAGGLER_WAIT: Duration = Duration::from_millis(250);

/// Compares the members by URL and by the identity that their servers report.
pub(super) struct DistinctServers {
    clients: Vec<Client>,
    /// Set once every server has been identified and accepted.
    verified: AtomicBool,
}

impl DistinctServers {
    pub(super) fn new(clients: Vec<Client>) -> Self {
        let verified = AtomicBool::new(false);
        Self { clients, verified }
    }

    /// Checks the URLs and the servers that identify themselves promptly.
    pub(super) async fn check_before_round(&self, nodes: &[Arc<Node>], clock: Clock) -> Result<()> {
        let deadline = |node: &Node| {
            node.is_connected()
                .then(|| clock.now().after(CONNECTED_WAIT))
        };
        self.check(nodes, clock, deadline).await
    }

    /// Checks again, waiting until `deadline` for the servers that have `voted`. This finds any
    /// duplicate that affected the round, regardless of latency.
    pub(super) async fn check_after_round(
        &self,
        nodes: &[Arc<Node>],
        clock: Clock,
        voted: impl Fn(usize) -> bool,
        deadline: Timestamp,
    ) -> Result<()> {
        let deadline = |node: &Node| {
            let awaited = &self.clients[node.number].identity().awaited;
            let is_first_round = !awaited.swap(true, Ordering::Relaxed);
            match voted(node.number) {
                true => Some(deadline),
                false => is_first_round.then(|| clock.now().after(STRAGGLER_WAIT).min(deadline)),
            }
        };
        self.check(nodes, clock, deadline).await
    }

    /// Queries each server for which there is a `deadline`, and compares every pair of members.
    async fn check(
        &self,
        nodes: &[Arc<Node>],
        clock: Clock,
        deadline: impl Fn(&Node) -> Option<Timestamp>,
    ) -> Result<()> {
        if self.verified.load(Ordering::Relaxed) {
            return Ok(());
        }
        let mut queries = Vec::with_capacity(nodes.len());
        for node in nodes {
            queries.push(node.server_id(clock, deadline(node)));
        }
        let ids = join_all(queries).await;
        for (second, id) in ids.iter().enumerate() {
            for (first, other) in ids[..second].iter().enumerate() {
                self.compare(first, second, id.is_some() && id == other)?;
            }
        }
        if ids.iter().all(Option::is_some) {
            self.verified.store(true, Ordering::Relaxed);
        }
        Ok(())
    }

    fn compare(&self, first: usize, second: usize, same_id: bool) -> Result<()> {
        let [a, b] = [first, second].map(|index| self.clients[index].identity().url.as_ref());
        if !same_id && !a.zip(b).is_some_and(|(a, b)| a.shares_server_with(b)) {
            return Ok(());
        }
        let members = format!("RedLock members {} and {}", first + 1, second + 1);
        if a.map(StoreUrl::database) == b.map(StoreUrl::database) {
            return Err(Error::config(format!(
                "{members} are the same server; list each server once"
            )));
        }
        let warned = &self.clients[second].identity().warned;
        if !warned.swap(true, Ordering::Relaxed) {
            observe::config_warning(&format!(
                "{members} are databases of one server and fail together; use independent servers"
            ));
        }
        Ok(())
    }
}
