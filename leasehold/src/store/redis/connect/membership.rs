//! Keeps a cluster's client from using a server that has merely taken over a node's address.

use std::collections::BTreeSet;
use std::fmt::Display;

use crate::error::{Error, Refusal, Result};
use crate::store::redis::error;
use crate::store::redis::reply::string;
use crate::store::redis::resp::Value;
use crate::store::redis::slots::{NodeIds, node_ids};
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

    /// Fails, and warns once, unless the `ids` that `server` knows include one of the cluster's.
    pub(crate) fn check(&self, server: &impl Display, ids: &NodeIds) -> Result<()> {
        let mut members = self.0.lock();
        if !members.ids.is_disjoint(ids) {
            return Ok(());
        }
        let error = Error::unavailable(format!(
            "{server} is not part of this client's cluster: it knows none of its node IDs"
        ));
        let is_new = members.logged.insert(server.to_string());
        drop(members);
        if is_new {
            log!(warn, node_unusable, "ignoring a foreign server", error);
        }
        Err(error)
    }

    /// Checks the reply of `server` to `CLUSTER NODES`.
    pub(super) fn check_reply(&self, server: &impl Display, reply: &Value) -> Result<()> {
        if let Value::ServerError(rejection) = reply {
            match error::classify(rejection, "").error {
                // Locks need this permission on only one node.
                Error::Refused(Refusal::Permission(_)) => return Ok(()),
                error if error.is_retryable() => return Err(error),
                // The server is no cluster node, and so knows no ID.
                _ => {}
            }
        }
        self.check(server, &node_ids(&string(reply)))
    }
}
