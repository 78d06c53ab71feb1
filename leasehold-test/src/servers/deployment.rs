//! Multi-server deployments in which clients discover the master, and faults on that master.

use std::time::Duration;

use tokio::time::sleep;

use crate::group::LONG_DOWN_AFTER;
use crate::{Cluster, Group, Nemesis, Random, Server};

/// How long a paused master stays paused after the failover.
const PAUSE_AFTER_FAILOVER: Duration = Duration::from_secs(1);

/// A replicated deployment of any topology.
#[derive(Debug)]
pub enum Deployment {
    /// One master with replicas, and optionally sentinels.
    Group(Group),
    /// A Redis Cluster.
    Cluster(Cluster),
}

/// A master whose replicas are paused and disconnected.
#[derive(Debug)]
pub struct StaleReplicas {
    master: usize,
    replicas: Vec<usize>,
}

impl Deployment {
    /// Starts a master and a replica, without sentinels.
    pub async fn pair() -> Self {
        Self::Group(Group::pair().await)
    }

    /// Starts a master with two replicas and three sentinels.
    pub async fn sentinel() -> Self {
        Self::Group(Group::start().await)
    }

    /// Starts a cluster of three masters with one replica each.
    pub async fn cluster() -> Self {
        Self::Cluster(Cluster::start().await)
    }

    /// Returns the URL that clients connect to.
    #[must_use]
    pub fn url(&self) -> String {
        match self {
            Self::Group(group) => group.url(),
            Self::Cluster(cluster) => cluster.url(),
        }
    }

    /// Returns all servers except the sentinels.
    #[must_use]
    pub fn servers(&self) -> &[Server] {
        match self {
            Self::Group(group) => &group.servers,
            Self::Cluster(cluster) => &cluster.servers,
        }
    }

    /// Returns the server with this index.
    pub fn server(&mut self, index: usize) -> &mut Server {
        match self {
            Self::Group(group) => &mut group.servers[index],
            Self::Cluster(cluster) => &mut cluster.servers[index],
        }
    }

    /// Returns the indices of the current masters.
    pub async fn masters(&self) -> Vec<usize> {
        match self {
            Self::Group(group) => vec![group.master().await],
            Self::Cluster(cluster) => cluster.masters().await,
        }
    }

    /// Returns the index of the master for `key`.
    pub async fn master_of(&self, key: &str) -> usize {
        match self {
            Self::Group(group) => group.master().await,
            Self::Cluster(cluster) => cluster.master_of(key, None).await,
        }
    }

    /// Injects a fault on the master for `key`. On return, any failover is complete and any killed
    /// server has been restarted.
    ///
    /// # Panics
    ///
    /// If the fault does not apply to this deployment.
    pub async fn inject(&mut self, nemesis: Nemesis, key: &str, random: &mut Random) {
        match nemesis {
            Nemesis::KillClients(kind) => self.kill_clients(kind).await,
            Nemesis::KillMaster => {
                let old = self.synced_master(key).await;
                self.server(old).kill();
                self.replace_master(old, key).await;
                self.rejoin(old, key).await;
            }
            Nemesis::PauseMaster => {
                let old = self.synced_master(key).await;
                self.server(old).pause();
                self.replace_master(old, key).await;
                sleep(PAUSE_AFTER_FAILOVER).await;
                self.server(old).resume();
                self.restore_timeouts().await;
                if let Self::Cluster(cluster) = self {
                    cluster.wait_for_new_master(old, key).await;
                }
                if let Self::Group(group) = self
                    && group.sentinels.is_empty()
                {
                    let port = group.servers[1 - old].port().to_string();
                    let replica_of = ["REPLICAOF", "127.0.0.1", &port];
                    group.servers[old].query::<()>(&replica_of).await;
                }
            }
            Nemesis::ManualFailover => {
                let old = self.synced_master(key).await;
                match self {
                    Self::Group(group) => group.fail_over().await,
                    Self::Cluster(cluster) => {
                        cluster.fail_over(old, key).await;
                        cluster.wait_for_new_master(old, key).await;
                    }
                }
            }
            Nemesis::LossyFailover(time) => {
                let stale = self.stop_replication(key).await;
                sleep(time).await;
                self.fail_over_to_stale(key, stale).await;
            }
            Nemesis::MoveSlot => match self {
                Self::Group(_) => panic!("only a cluster has slots"),
                Self::Cluster(cluster) => {
                    let owner = cluster.master_of(key, None).await;
                    let mut masters = cluster.masters().await;
                    masters.retain(|master| *master != owner);
                    cluster.move_slot(key, *random.one_of(&masters)).await;
                }
            },
            other => panic!("{other:?} does not apply to a multi-server deployment"),
        }
    }

    /// Waits until the replicas of the master for `key` are in sync, and returns its index.
    pub(crate) async fn synced_master(&self, key: &str) -> usize {
        let master = self.master_of(key).await;
        let replicas = match self {
            Self::Group(group) => group.servers.len() - 1,
            Self::Cluster(_) => 1,
        };
        self.servers()[master].wait_for_replicas(replicas).await;
        if let Self::Cluster(cluster) = self {
            cluster.wait_for_replica_of(master).await;
        }
        master
    }

    /// Kills all connections of one type on every server.
    async fn kill_clients(&self, kind: &str) {
        let sentinels = match self {
            Self::Group(group) => group.sentinels.as_slice(),
            Self::Cluster(_) => &[],
        };
        for server in self.servers().iter().chain(sentinels) {
            let kill = ["CLIENT", "KILL", "TYPE", kind];
            server.query::<u64>(&kill).await;
        }
    }

    /// Stops replication from the master for `key` by pausing and disconnecting its replicas.
    pub async fn stop_replication(&self, key: &str) -> StaleReplicas {
        let master = self.synced_master(key).await;
        let replicas = match self {
            Self::Group(group) => {
                let others = (0..group.servers.len()).filter(|index| *index != master);
                others.collect()
            }
            Self::Cluster(cluster) => cluster.replicas_of(master).await,
        };
        for &replica in &replicas {
            self.servers()[replica].pause();
        }
        let kill = ["CLIENT", "KILL", "TYPE", "replica"];
        self.servers()[master].query::<u64>(&kill).await;
        StaleReplicas { master, replicas }
    }

    /// Kills the master and fails over to one of its stale replicas, which loses the writes since
    /// replication stopped.
    pub async fn fail_over_to_stale(&mut self, key: &str, stale: StaleReplicas) {
        self.server(stale.master).kill();
        for replica in stale.replicas {
            self.servers()[replica].resume();
        }
        self.replace_master(stale.master, key).await;
        self.rejoin(stale.master, key).await;
    }

    /// Restores the long failure detection timeout, so that a busy machine causes no failover.
    async fn restore_timeouts(&self) {
        match self {
            Self::Group(group) => group.set_down_after(LONG_DOWN_AFTER).await,
            Self::Cluster(cluster) => cluster.set_node_timeout(LONG_DOWN_AFTER, None).await,
        }
    }

    async fn replace_master(&self, old: usize, key: &str) {
        match self {
            Self::Group(group) => group.replace_master(old).await,
            Self::Cluster(cluster) => cluster.wait_for_failover(old, key).await,
        }
    }

    /// Restarts a killed server as a replica of the new master.
    async fn rejoin(&mut self, killed: usize, key: &str) {
        match self {
            Self::Group(group) => {
                let master = group.master().await;
                let port = group.servers[master].port();
                group.servers[killed].restart_as_replica_of(port).await;
            }
            Self::Cluster(cluster) => cluster.rejoin(killed, key).await,
        }
        self.restore_timeouts().await;
    }
}
