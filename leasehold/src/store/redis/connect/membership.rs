//! Keeps a cluster's client from using a server that has merely taken over a node's address.

use std::collections::BTreeSet;
use std::fmt::Display;

use crate::error::{Error, Result};
use crate::store::redis::error;
use crate::store::redis::reply::string;
use crate::store::redis::resp::Value;
use crate::store::redis::slots::{NodeIds, is_same_cluster, node_ids};
use crate::sync::Mutex;
use crate::telemetry::log;

/// The nodes of the cluster that a client uses.
#[derive(Default)]
pub(crate) struct Membership(Mutex<Members>);

#[derive(Default)]
struct Members {
    ids: NodeIds,
    /// The foreign servers that have caused a warning since the IDs last changed.
    logged: BTreeSet<String>,
}

impl Membership {
    pub(crate) fn update(&self, ids: &NodeIds) {
        let mut members = self.0.lock();
        if members.ids != *ids {
            members.ids.clone_from(ids);
            members.logged.clear();
        }
    }

    /// Fails, and warns once, unless the `ids` that `server` knows are those of the cluster.
    pub(crate) fn check(&self, server: &impl Display, ids: &NodeIds) -> Result<()> {
        let mut members = self.0.lock();
        if is_same_cluster(&members.ids, ids) {
            return Ok(());
        }
        let error = Error::unavailable(format!(
            "{server} is not part of this client's cluster: it has other node IDs"
        ));
        let is_new = members.logged.insert(server.to_string());
        drop(members);
        if is_new {
            log!(warn, node_unusable, "ignoring a foreign server", error);
        }
        Err(error)
    }

    /// Checks the reply of `server` to `CLUSTER NODES`.
    pub(super) fn check_reply(
        &self,
        server: &impl Display,
        is_cluster_node: bool,
        reply: &Value,
    ) -> Result<()> {
        match reply {
            // Each node has its own ACL, and the slot map needs the permission on only one.
            Value::ServerError(rejection) if is_cluster_node && rejection.code() == "NOPERM" => {
                Ok(())
            }
            // This is transient, because the cluster may replace the node.
            Value::ServerError(rejection) => Err(Error::unavailable(format!(
                "cannot confirm that {server} is part of this client's cluster: {}",
                error::server_message(rejection)
            ))),
            nodes => self.check(server, &node_ids(&string(nodes))),
        }
    }
}
