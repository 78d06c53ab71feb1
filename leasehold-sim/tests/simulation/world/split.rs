//! Failovers in a shard of three nodes, whose old master keeps running and keeps one host.

use leasehold_sim::sim::Host;

use super::deployment::{Deployment, Topology, follow};
use super::environment::{isolate_hosts, partition, take_over};
use super::server::Server;
use super::wire::Impairment;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum OldMaster {
    /// It is cut off from both replicas.
    CutOff,
    /// It is frozen during the failover, and resumes later.
    Frozen,
    /// It keeps the other replica for a while. In a cluster, that takes `TAKEOVER` in a partition.
    KeepsReplica,
}

/// A shard with two masters.
pub(crate) struct Split {
    kind: OldMaster,
    old: Server,
    /// A cluster may promote the other replica instead, unless this is a takeover.
    pub(crate) new: Server,
    other: Server,
    is_cluster: bool,
    between_servers: Vec<Impairment>,
    _hosts: Vec<Impairment>,
}

impl Split {
    /// Replaces the master `old`, which only the host `inside` can reach from now on.
    pub(crate) async fn begin(
        deployment: &Deployment,
        kind: OldMaster,
        old: Server,
        (inside, outside): (Host, &[Host]),
    ) -> Self {
        let mut replicas = deployment.others_in_shard(old);
        fastrand::shuffle(&mut replicas);
        let (new, other) = (replicas[0], replicas[1]);
        let is_cluster = deployment.topology == Topology::Cluster;
        let mut old_side = vec![old];
        if kind == OldMaster::KeepsReplica {
            old_side.push(other);
            // With one further shard, each side has a majority of the masters.
            let mut shards = deployment.shards.iter();
            old_side.extend(shards.find(|it| !it.contains(&old)).into_iter().flatten());
        }
        let split = Self {
            kind,
            old,
            new,
            other,
            is_cluster,
            between_servers: match kind {
                OldMaster::Frozen => vec![],
                _ => partition(deployment, &old_side),
            },
            _hosts: isolate_hosts(deployment, &old_side, inside, outside),
        };
        old.set_paused(kind == OldMaster::Frozen);
        match kind {
            OldMaster::KeepsReplica if is_cluster => take_over(new).await,
            OldMaster::KeepsReplica => deployment.promote_alone(new).await,
            _ => deployment.promote(new).await,
        }
        split
    }

    /// Resumes a frozen master, or lets the other replica follow the new one.
    pub(crate) async fn advance(&mut self) {
        self.old.set_paused(false);
        if self.kind == OldMaster::KeepsReplica {
            self.between_servers.clear();
            if !self.is_cluster {
                follow(self.other, self.new).await;
            }
        }
    }

    /// Demotes the old master, and restores all links.
    pub(crate) async fn end(self) {
        if !self.is_cluster {
            follow(self.old, self.new).await;
        }
    }
}
