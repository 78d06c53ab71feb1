//! The Redis deployments that the cases run on.
#![allow(clippy::panic, reason = "test helpers fail by panicking")]

use std::slice;

use leasehold_test::{Cluster, Group, Server};

/// The failure detection timeout after a failover, in ms, so that a stall cannot cause another.
const DOWN_AFTER: &str = "60000";

/// The servers of a test.
#[derive(Debug)]
pub(crate) enum Topology {
    Standalone(Server),
    Sentinel(Group),
    Cluster(Cluster),
}

impl Topology {
    /// Returns its name in the table.
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Standalone(_) => "server",
            Self::Sentinel(_) => "sentinel",
            Self::Cluster(_) => "cluster",
        }
    }

    pub(crate) fn url(&self) -> String {
        match self {
            Self::Standalone(server) => server.url(),
            Self::Sentinel(group) => group.url(),
            Self::Cluster(cluster) => cluster.url(),
        }
    }

    /// Returns all data nodes, including replicas.
    pub(crate) fn servers(&self) -> &[Server] {
        match self {
            Self::Standalone(server) => slice::from_ref(server),
            Self::Sentinel(group) => &group.servers,
            Self::Cluster(cluster) => &cluster.servers,
        }
    }

    /// Returns the index of the master for `key`.
    pub(crate) async fn master_of(&self, key: &str) -> usize {
        match self {
            Self::Standalone(_) => 0,
            Self::Sentinel(group) => group.master().await,
            Self::Cluster(cluster) => cluster.master_of(key, None).await,
        }
    }

    /// Counts the subscribers of a lock's channel.
    pub(crate) async fn subscribers(&self, channel: &str) -> u64 {
        let master = self.master_of(channel).await;
        self.servers()[master].subscribers(channel).await
    }

    /// Kills the master for `key` once its replicas have caught up. Returns the new master's index.
    pub(crate) async fn fail_over(&mut self, key: &str) -> usize {
        let before = self.master_of(key).await;
        // A cluster master has one replica, and a Sentinel master has two.
        let replicas = match self {
            Self::Cluster(_) => 1,
            _ => 2,
        };
        self.servers()[before].wait_for_replicas(replicas).await;
        match self {
            Self::Standalone(_) => panic!("a standalone server cannot fail over"),
            Self::Sentinel(group) => {
                group.servers[before].kill();
                group.wait_for_failover(before).await;
                let set = [
                    "SENTINEL",
                    "SET",
                    "locks",
                    "down-after-milliseconds",
                    DOWN_AFTER,
                ];
                for sentinel in &group.sentinels {
                    sentinel.query::<()>(&set).await;
                }
                group.master().await
            }
            Self::Cluster(cluster) => {
                cluster.servers[before].kill();
                cluster.wait_for_failover(before, key).await;
                let set = ["CONFIG", "SET", "cluster-node-timeout", DOWN_AFTER];
                for (number, server) in cluster.servers.iter().enumerate() {
                    if number != before {
                        server.query::<()>(&set).await;
                    }
                }
                cluster.master_of(key, Some(before)).await
            }
        }
    }
}
