//! The nodes of one shard, and how to add one.

use std::collections::HashSet;

use super::probe::ServerInfo;
use crate::model::finding::priced;
use crate::store::redis::reply::replica_field;

pub(super) struct Shard<'a> {
    pub(super) master: &'a ServerInfo,
    /// The master, and the replicas that were checked. A failover can make any of them the master.
    pub(super) nodes: Vec<&'a ServerInfo>,
}

impl<'a> Shard<'a> {
    /// Returns the shard of `master`, which is one of `all`.
    pub(super) fn of(master: &'a ServerInfo, all: &[&'a ServerInfo]) -> Self {
        let id = master.field("master_replid");
        let nodes = all
            .iter()
            .copied()
            .filter(|node| node.field("master_replid") == id);
        Self {
            master,
            nodes: nodes.collect(),
        }
    }

    /// Counts the nodes that follow any other one, even if they are still syncing.
    pub(super) fn replicas(&self) -> usize {
        count_replicas(&self.nodes)
    }

    /// Counts those of them that follow the master itself.
    pub(super) fn direct_replicas(&self) -> usize {
        count_replicas(&[self.master])
    }

    /// Returns the entries of all that can acknowledge a write, also after a failover.
    pub(super) fn links(&self) -> Vec<&'a str> {
        self.nodes.iter().flat_map(|node| node.links()).collect()
    }

    /// Returns the fix for a master that needs `count` replicas in sync. `which` names the last one.
    pub(super) fn add_replica_fix(&self, count: usize, which: &str) -> String {
        if self.replicas() >= count {
            return "add no replica, because the shard has enough; make sure that each follows the \
                    master itself, and wait until they are in sync"
                .to_owned();
        }
        let command = if self.master.is_cluster_node() {
            "CLUSTER REPLICATE with the master's node ID on an empty node of the cluster"
        } else {
            "REPLICAOF on an empty server, and saving that in its configuration"
        };
        priced(
            &format!(
                "restart any replica that is down, or add {which} by running {command}; start \
                 that node with the master's users and settings, except addresses and file paths, \
                 and with any credentials that it needs to log in to the master"
            ),
            "one more server, whose own data is replaced by a copy of the master's",
        )
    }
}

fn count_replicas(servers: &[&ServerInfo]) -> usize {
    let entries = servers.iter().flat_map(|server| server.replica_entries());
    let address = |entry| Some((replica_field(entry, "ip")?, replica_field(entry, "port")?));
    entries.filter_map(address).collect::<HashSet<_>>().len()
}

/// Returns `true` for a cluster node that is not known to forbid replica migration.
pub(super) fn allows_migration(node: &ServerInfo) -> bool {
    node.is_cluster_node() && node.setting("cluster-allow-replica-migration") != Some("no")
}
