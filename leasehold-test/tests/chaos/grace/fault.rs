//! The faults that the failover grace covers. Each loses every write after a known point.

use std::time::Duration;

use leasehold_test::deployment::StaleReplicas;
use leasehold_test::run::Store;
use leasehold_test::worker::FENCED;
use leasehold_test::{Cluster, Deployment, Group, Partition, Server};

/// A key that shows whether a restarted server has loaded its snapshot.
const SAVED: &str = "saved";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Fault {
    EmptyRestart,
    RestartFromSnapshot,
    Flush,
    SentinelCrash,
    /// `SENTINEL FAILOVER`, after which the old master accepts writes for several seconds.
    ForcedFailover,
    /// A Sentinel master keeps running, and only some clients can reach it.
    Partition,
    /// The master of [`FENCED`] crashes.
    ClusterCrash,
    /// In a shard of three nodes without sentinels, the master is cut off with some clients.
    LiveMaster,
    /// That master has both replicas until it freezes, and resumes after the grace.
    FrozenMaster,
    /// It keeps one replica until a grace has passed since the promotion of the other.
    LateReplica,
    /// That master is a cluster node, and a replica replaces it with `CLUSTER FAILOVER TAKEOVER`.
    Takeover,
    /// Like `Partition`, but the clients wait for a replica too.
    PartitionWithWait,
}

impl Fault {
    fn has_three_nodes(self) -> bool {
        matches!(
            self,
            Self::LiveMaster | Self::FrozenMaster | Self::LateReplica | Self::Takeover
        )
    }

    /// Returns the clients' `replicas`.
    pub(super) fn replicas(self) -> u32 {
        (self.has_three_nodes() || self == Self::PartitionWithWait).into()
    }
}

/// Injects one fault.
pub(super) struct Injector {
    pub(super) fault: Fault,
    pub(super) partition: Option<Partition>,
    stale_replicas: Option<StaleReplicas>,
}

impl Injector {
    /// Starts the servers that `fault` needs.
    pub(super) async fn start(fault: Fault) -> (Self, Store) {
        let store = match fault {
            Fault::EmptyRestart | Fault::RestartFromSnapshot | Fault::Flush => {
                Store::Server(Server::start().await, None)
            }
            Fault::SentinelCrash
            | Fault::ForcedFailover
            | Fault::Partition
            | Fault::PartitionWithWait => Store::Replicated(Deployment::sentinel().await),
            Fault::ClusterCrash => Store::Replicated(Deployment::cluster().await),
            Fault::LiveMaster | Fault::FrozenMaster | Fault::LateReplica | Fault::Takeover => {
                let mut group = start_three_nodes(fault).await;
                group.servers[0].wait_for_replicas(2).await;
                // Of two masters, the group then finds the new one.
                group.servers.reverse();
                Store::Replicated(Deployment::Group(group))
            }
        };
        let mut partition = None;
        if fault == Fault::Partition || fault.replicas() > 0 {
            partition = Some(Partition::prepare(group(&store)).await);
        }
        let injector = Self {
            fault,
            partition,
            stale_replicas: None,
        };
        (injector, store)
    }

    /// Makes sure that [`inject`](Self::inject) loses the writes from now on.
    pub(super) async fn stop_saving(&mut self, store: &Store) {
        let master = master(store).await;
        if matches!(self.fault, Fault::ForcedFailover | Fault::Partition) {
            master.wait_for_replicas(2).await;
        }
        match (self.fault, store, &mut self.partition) {
            (Fault::RestartFromSnapshot, ..) => {
                master.query::<()>(&["SET", SAVED, "1"]).await;
                master.query::<()>(&["SAVE"]).await;
            }
            (Fault::SentinelCrash | Fault::ClusterCrash, Store::Replicated(deployment), _) => {
                self.stale_replicas = Some(deployment.stop_replication(FENCED).await);
            }
            (Fault::ForcedFailover, ..) => {
                // A sentinel promotes only a replica that replies, so the replicas keep running.
                let deny = ["ACL", "SETUSER", "default", "-psync", "-sync"];
                master.query::<()>(&deny).await;
                let kill = ["CLIENT", "KILL", "TYPE", "replica"];
                master.query::<u64>(&kill).await;
            }
            (Fault::Partition, _, Some(partition)) => partition.cut_off_master().await,
            _ => {}
        }
    }

    /// Injects the fault, and returns once there is a master again.
    pub(super) async fn inject(&mut self, store: &mut Store) {
        match (self.fault, &mut *store, &mut self.partition) {
            (fault, _, Some(partition)) if fault.has_three_nodes() => {
                split(fault, group(store), partition).await;
            }
            (Fault::Flush, Store::Server(server, _), _) => server.query(&["FLUSHALL"]).await,
            (_, Store::Server(server, _), _) => {
                server.restart().await;
                let has_snapshot: bool = server.query(&["DEL", SAVED]).await;
                assert_eq!(has_snapshot, self.fault == Fault::RestartFromSnapshot);
            }
            (Fault::SentinelCrash | Fault::ClusterCrash, Store::Replicated(deployment), _) => {
                let stale = self.stale_replicas.take().unwrap();
                deployment.fail_over_to_stale(FENCED, stale).await;
            }
            (fault, _, Some(partition)) => {
                if fault == Fault::PartitionWithWait {
                    partition.cut_off_master().await;
                }
                partition.fail_over(group(store)).await;
            }
            _ => group(store).fail_over().await,
        }
    }

    /// Lets a late replica follow the new master, or resumes a frozen one, after `delay`.
    pub(super) async fn advance(&self, store: &Store, delay: Duration) {
        if matches!(self.fault, Fault::FrozenMaster | Fault::LateReplica) {
            tokio::time::sleep(delay).await;
            let [new, other, old] = nodes(group(store));
            old.resume();
            follow(other, new).await;
        }
    }
}

async fn start_three_nodes(fault: Fault) -> Group {
    if fault != Fault::Takeover {
        return Group::trio().await;
    }
    let Cluster { servers } = Cluster::trio(&["--enable-debug-command", "yes"]).await;
    let sentinels = vec![];
    Group { servers, sentinels }
}

/// Returns the new master of a shard with three nodes, the other replica, and the old master.
fn nodes(group: &Group) -> [&Server; 3] {
    [0, 1, 2].map(|index| &group.servers[index])
}

async fn split(fault: Fault, group: &Group, partition: &mut Partition) {
    let [new, other, old] = nodes(group);
    partition.cut_off_master().await;
    if fault == Fault::Takeover {
        return new.query(&["CLUSTER", "FAILOVER", "TAKEOVER"]).await;
    }
    if fault != Fault::LiveMaster {
        partition.keep_replica(other).await;
    }
    if fault == Fault::FrozenMaster {
        partition.keep_replica(new).await;
        old.pause();
    }
    new.query::<()>(&["REPLICAOF", "NO", "ONE"]).await;
    if fault != Fault::LateReplica {
        follow(other, new).await;
    }
}

async fn follow(replica: &Server, master: &Server) {
    let port = master.port().to_string();
    replica
        .query::<()>(&["REPLICAOF", "127.0.0.1", &port])
        .await;
}

/// Returns the current master of [`FENCED`].
pub(super) async fn master(store: &Store) -> &Server {
    match store {
        Store::Server(server, _) => server,
        Store::Replicated(deployment) => &deployment.servers()[deployment.master_of(FENCED).await],
        Store::Local(_) => panic!("the local store has no master"),
    }
}

pub(super) fn group(store: &Store) -> &Group {
    match store {
        Store::Replicated(Deployment::Group(group)) => group,
        _ => panic!("the store is no replication group"),
    }
}
