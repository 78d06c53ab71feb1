//! Keeps a cluster's client from using a server that has merely taken over a node's address.

use std::collections::BTreeSet;
use std::sync::Arc;

use tokio::sync::Notify;

use crate::error::{Error, Result};
use crate::store::redis::address::Address;
use crate::store::redis::error;
use crate::store::redis::reply::string;
use crate::store::redis::resp::Value;
use crate::store::redis::slots::{Myself, PreferredEndpoints, Slots};
use crate::sync::Mutex;
use crate::telemetry::log;

/// Which masters the handshake of a command connection accepts.
#[derive(Clone)]
pub(crate) enum Expected {
    AnyMaster,
    /// For a `redis:` URL, which may also move to another deployment.
    NoReplacedMasterOf(Arc<Membership>),
    /// For an address that the cluster has announced. This also excludes a replaced master.
    NodeOf(Arc<Membership>),
}

impl Expected {
    pub(crate) fn is_node(&self) -> bool {
        matches!(self, Self::NodeOf(_))
    }

    /// Checks the reply of `server` to `CLUSTER NODES`.
    pub(super) fn check(
        &self,
        server: &Address,
        is_cluster_node: bool,
        reply: &Value,
    ) -> Result<()> {
        let (Self::NoReplacedMasterOf(cluster) | Self::NodeOf(cluster)) = self else {
            return Ok(());
        };
        if let Value::ServerError(rejection) = reply {
            // Each node has its own ACL, and the slot map needs the permission on only one.
            if !self.is_node() || (is_cluster_node && rejection.code() == "NOPERM") {
                return Ok(());
            }
            // This is transient, because the cluster may replace the node.
            return Err(Error::unavailable(format!(
                "cannot confirm that {server} is part of this client's cluster: {}",
                error::server_message(rejection)
            )));
        }
        let nodes = string(reply);
        let slots = Slots::parse(&nodes, &PreferredEndpoints::new(), server);
        if self.is_node() {
            cluster.check(server, &slots)?;
            let mut members = cluster.members.lock();
            if members.known.is_behind(&slots) {
                members.is_behind = true;
                cluster.stale.notify_one();
            }
        }
        let has_not_joined = slots.is_empty() && !cluster.members.lock().known.is_empty();
        if is_cluster_node && has_not_joined && !self.is_node() {
            return Err(Error::unavailable(format!(
                "{server} leads to a node that has not joined a cluster"
            )));
        }
        let myself = Myself::parse(&nodes, &PreferredEndpoints::new(), server);
        // With several shards, a master that is cut off stops accepting writes.
        if slots.is_one_shard() && slots.is_outdated(&cluster.members.lock().known, &myself) {
            return Err(Error::unavailable(format!(
                "{server} leads to a node that has missed a failover"
            )));
        }
        Ok(())
    }
}

/// The nodes of the cluster that a client uses.
pub(crate) struct Membership {
    members: Mutex<Members>,
    /// Notified when the handshake with a node shows a newer slot map.
    stale: Arc<Notify>,
}

#[derive(Default)]
struct Members {
    known: Slots,
    is_behind: bool,
    /// The foreign servers that have caused a warning since the node IDs last changed.
    logged: BTreeSet<Address>,
}

impl Membership {
    pub(crate) fn new(stale: Arc<Notify>) -> Self {
        let members = Mutex::default();
        Self { members, stale }
    }

    /// Returns `true` if a handshake has shown a newer slot map since the last update.
    pub(crate) fn is_behind(&self) -> bool {
        self.members.lock().is_behind
    }

    pub(crate) fn update(&self, slots: &Slots) {
        let mut members = self.members.lock();
        if members.known.node_ids != slots.node_ids {
            members.logged.clear();
        }
        members.known.clone_from(slots);
        members.is_behind = false;
    }

    /// Fails, and warns once, unless the `slots` that `server` knows are those of the cluster.
    pub(crate) fn check(&self, server: &Address, slots: &Slots) -> Result<()> {
        let mut members = self.members.lock();
        if members.known.is_same_cluster(slots) {
            return Ok(());
        }
        let error = Error::unavailable(format!(
            "{server} is not part of this client's cluster: it has other node IDs"
        ));
        let is_new = members.logged.insert(server.clone());
        drop(members);
        if is_new {
            log!(warn, node_unusable, "ignoring a foreign server", error);
        }
        Err(error)
    }
}
