//! Where two libraries meet.
#![allow(clippy::panic, reason = "the helpers of tests fail as tests do")]

use std::slice;

use leasehold_test::{Cluster, Group, Server};

/// The failure detection timeout after a failover, in ms, so that a stall cannot cause another.
const DOWN_AFTER: &str = "60000";

/// The servers of a test.
#[derive(Debug)]
pub(crate) enum Topology {
    One(Server),
    Sentinel(Group),
    Cluster(Cluster),
}

impl Topology {
    /// Its word in the table.
    pub(crate) fn word(&self) -> &'static str {
        match self {
            Self::One(_) => "server",
            Self::Sentinel(_) => "sentinel",
            Self::Cluster(_) => "cluster",
        }
    }

    pub(crate) fn url(&self) -> String {
        match self {
            Self::One(server) => server.url(),
            Self::Sentinel(group) => group.url(),
            Self::Cluster(cluster) => cluster.url(),
        }
    }

    /// All that may have keys.
    pub(crate) fn servers(&self) -> &[Server] {
        match self {
            Self::One(server) => slice::from_ref(server),
            Self::Sentinel(group) => &group.servers,
            Self::Cluster(cluster) => &cluster.servers,
        }
    }

    /// Which of them is the master for a key.
    pub(crate) async fn master_of(&self, key: &str) -> usize {
        match self {
            Self::One(_) => 0,
            Self::Sentinel(group) => group.master().await,
            Self::Cluster(cluster) => cluster.master_of(key, None).await,
        }
    }

    /// How many connections listen to a channel of the locks.
    pub(crate) async fn subscribers(&self, channel: &str) -> u64 {
        let master = self.master_of(channel).await;
        self.servers()[master].subscribers(channel).await
    }

    /// Kills the master for a key once its replicas have all that it has. Which server is the
    /// master then.
    pub(crate) async fn fail_over(&mut self, key: &str) -> usize {
        let before = self.master_of(key).await;
        // One of a cluster's, two of a group's.
        let replicas = match self {
            Self::Cluster(_) => 1,
            _ => 2,
        };
        self.servers()[before].is_replicated_to(replicas).await;
        match self {
            Self::One(_) => panic!("nobody takes over from a server that is alone"),
            Self::Sentinel(group) => {
                group.servers[before].kill();
                group.has_another_master_than(before).await;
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
                cluster.has_another_master_than(before, key).await;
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
