//! The servers of each topology, and the operations that change their roles.

use std::time::Duration;

use leasehold_sim::sim::time::{peek, sleep};

use super::server::Server;
use super::timeline::note;
use super::wire;

/// The address at which clients reach the master of [`Topology::MovingAddress`].
pub(crate) const FLOATING_PORT: u16 = 6379;
pub(super) const SERVICE: &str = "locks";
/// How long servers may take to agree on their roles.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(180);
/// A replica whose offset is still 0 is never promoted, so masters ping theirs often.
pub(super) const CLUSTER_SETTINGS: &str = "cluster-enabled yes
cluster-node-timeout 3000
cluster-replica-validity-factor 0
cluster-allow-replica-migration no
repl-ping-replica-period 1";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Topology {
    Standalone,
    /// A master and a replica, which the URL lists.
    HostList,
    /// A master and a replica behind one address, as on a managed service.
    MovingAddress,
    /// A master, a replica and three sentinels.
    Sentinel,
    /// Three masters with one replica each.
    Cluster,
    /// Three to five independent servers.
    RedLock,
}

#[derive(Clone, Debug)]
pub(crate) struct Deployment {
    pub(crate) topology: Topology,
    /// Each master with its replicas. Their roles can change.
    pub(crate) shards: Vec<Vec<Server>>,
    pub(crate) sentinels: Vec<Server>,
}

impl Topology {
    pub(crate) fn has_replicas(self) -> bool {
        !matches!(self, Self::Standalone | Self::RedLock)
    }
}

impl Deployment {
    pub(crate) async fn start(topology: Topology, settings: &str) -> Self {
        let shard_count = match topology {
            Topology::Cluster => 3,
            Topology::RedLock => fastrand::usize(3..=5),
            _ => 1,
        };
        Self::with_shards(shard_count, topology, settings).await
    }

    /// Starts a deployment without sentinels in which each master has two replicas.
    pub(crate) async fn with_three_nodes(topology: Topology) -> Self {
        let shard_count = if topology == Topology::Cluster { 3 } else { 1 };
        // Both sides of a partition must keep serving the slots that they have.
        Self::with_replicas(2, shard_count, topology, "cluster-require-full-coverage no").await
    }

    pub(crate) async fn with_shards(
        shard_count: usize,
        topology: Topology,
        settings: &str,
    ) -> Self {
        let replicas = topology.has_replicas().into();
        Self::with_replicas(replicas, shard_count, topology, settings).await
    }

    pub(crate) async fn with_replicas(
        replicas: usize,
        shard_count: usize,
        topology: Topology,
        settings: &str,
    ) -> Self {
        let settings = match topology {
            Topology::Cluster => format!("{settings}\n{CLUSTER_SETTINGS}"),
            _ => settings.to_owned(),
        };
        let mut deployment = Self {
            topology,
            shards: vec![],
            sentinels: vec![],
        };
        for _ in 0..shard_count {
            let mut shard = vec![];
            for _ in 0..=replicas {
                shard.push(Server::start(&settings).await);
            }
            deployment.shards.push(shard);
        }
        let first = deployment.shards[0].clone();
        if topology == Topology::Cluster {
            deployment.form_cluster().await;
        } else {
            for replica in &first[1..] {
                follow(*replica, first[0]).await;
            }
        }
        deployment.settle().await;
        match topology {
            Topology::Sentinel => deployment.start_sentinels(first[0]).await,
            Topology::MovingAddress => wire::route(FLOATING_PORT, first[0].port),
            _ => {}
        }
        deployment
    }

    async fn start_sentinels(&mut self, master: Server) {
        let settings = sentinel_settings(master.port);
        for _ in 0..3 {
            self.sentinels.push(Server::start_sentinel(&settings));
            // Sentinels whose timers fire together split every vote.
            sleep(Duration::from_millis(337)).await;
        }
        self.settle().await;
    }

    async fn form_cluster(&self) {
        let masters: Vec<_> = self.shards.iter().map(|shard| shard[0]).collect();
        assign_slots(&masters).await;
        let first = self.shards[0][0].port.to_string();
        for server in &self.servers()[1..] {
            let () = server
                .query(&["CLUSTER", "MEET", "127.0.0.1", &first])
                .await;
        }
        for shard in &self.shards {
            let master = node_id(shard[0]).await;
            let command = ["CLUSTER", "REPLICATE", &master];
            let poll = Poll::start("the cluster nodes know each other");
            for replica in &shard[1..] {
                while replica.try_query::<()>(&command).await.is_err() {
                    poll.wait().await;
                }
            }
        }
    }

    /// Adds a master without slots or a replica to a cluster.
    pub(crate) async fn add_shard(&mut self) -> Server {
        let new = Server::start(CLUSTER_SETTINGS).await;
        let port = self.shards[0][0].port.to_string();
        let () = new.query(&["CLUSTER", "MEET", "127.0.0.1", &port]).await;
        self.shards.push(vec![new]);
        self.settle().await;
        new
    }

    /// Returns the servers that store data.
    pub(crate) fn servers(&self) -> Vec<Server> {
        self.shards.concat()
    }

    /// Returns one URL, or one for each server of a RedLock.
    pub(crate) fn urls(&self) -> Vec<String> {
        let list = |servers: &[Server]| {
            let addresses: Vec<_> = servers.iter().map(|server| server.address()).collect();
            addresses.join(",")
        };
        let url = match self.topology {
            Topology::RedLock => return self.servers().into_iter().map(Server::url).collect(),
            Topology::Standalone | Topology::HostList => {
                format!("redis://{}", list(&self.servers()))
            }
            Topology::MovingAddress => format!("redis://127.0.0.1:{FLOATING_PORT}"),
            Topology::Sentinel => format!("redis-sentinel://{}/{SERVICE}", list(&self.sentinels)),
            Topology::Cluster => format!("redis-cluster://{}", list(&self.shards[0])),
        };
        vec![url]
    }

    /// Returns the other nodes of the shard of `server`.
    pub(crate) fn others_in_shard(&self, server: Server) -> Vec<Server> {
        let shard = self.shards.iter().find(|shard| shard.contains(&server));
        let mut others = shard.unwrap().clone();
        others.retain(|other| *other != server);
        others
    }

    /// Returns the master of a settled shard, and one of its replicas.
    pub(crate) async fn roles(&self, shard: usize) -> (Server, Option<Server>) {
        let mut servers = self.shards[shard].clone();
        for _ in 1..servers.len() {
            if !is_master(servers[0]).await {
                servers.rotate_left(1);
            }
        }
        (servers[0], servers.get(1).copied())
    }

    /// Waits until each shard has one master, which its replicas and all monitors know.
    pub(crate) async fn settle(&self) {
        let poll = Poll::start("the servers agree on their roles");
        // A failover may be about to start, so one good result is not enough.
        let mut good_results = 0;
        while good_results < 5 {
            good_results = if self.is_settled().await {
                good_results + 1
            } else {
                0
            };
            poll.wait().await;
        }
    }

    async fn is_settled(&self) -> bool {
        let mut is_settled = true;
        for shard in 0..self.shards.len() {
            let (master, _) = self.roles(shard).await;
            is_settled &= is_master(master).await;
            for replica in self.others_in_shard(master) {
                is_settled &= replica.info("replication", "master_link_status").await == "up";
            }
            let expected = format!(
                "status=ok,address={},slaves={},sentinels=3",
                master.address(),
                self.shards[shard].len() - 1
            );
            for sentinel in &self.sentinels {
                is_settled &= sentinel
                    .info("sentinel", "master0")
                    .await
                    .ends_with(&expected);
                let state: Vec<String> = sentinel.query(&["SENTINEL", "MASTER", SERVICE]).await;
                is_settled &= !state
                    .iter()
                    .any(|field| field.contains("failover_in_progress"));
            }
        }
        if self.topology == Topology::Cluster {
            for server in self.servers() {
                let info: String = server.query(&["CLUSTER", "INFO"]).await;
                let nodes: String = server.query(&["CLUSTER", "NODES"]).await;
                is_settled &= info.contains("cluster_state:ok")
                    && !nodes.contains("fail")
                    && nodes.matches("slave").count() == self.servers().len() - self.shards.len();
            }
        }
        is_settled
    }

    /// Makes `replica` the master, or waits until the sentinels or the cluster have done so. A
    /// cluster may choose another replica of its shard.
    pub(crate) async fn promote(&self, replica: Server) {
        if matches!(self.topology, Topology::HostList | Topology::MovingAddress) {
            self.promote_alone(replica).await;
            return self.gather_replicas(replica).await;
        }
        let poll = Poll::start("a replica is promoted");
        let master_port = async || replica.info("replication", "master_port").await;
        let old = master_port().await;
        while !is_master(replica).await && master_port().await == old {
            poll.wait().await;
        }
    }

    /// Promotes `replica` by hand, and moves the address to it. No other replica follows it.
    pub(crate) async fn promote_alone(&self, replica: Server) {
        let () = replica.query(&["REPLICAOF", "NO", "ONE"]).await;
        wire::route(FLOATING_PORT, replica.port);
    }

    /// Makes the replicas in the shard of `master` follow it.
    async fn gather_replicas(&self, master: Server) {
        for other in self.others_in_shard(master) {
            if other.info("replication", "role").await == "slave" {
                follow(other, master).await;
            }
        }
    }

    /// Starts a master that was killed and replaced, as a replica.
    pub(crate) fn rejoin(&self, old: Server, master: Server) {
        if self.topology == Topology::Cluster {
            old.launch(&[]);
        } else {
            old.launch(&["--replicaof", "127.0.0.1", &master.port.to_string()]);
        }
    }

    /// Starts a planned failover. The servers may refuse or abort it.
    pub(crate) async fn switch_over(&self, master: Server, replica: Server) {
        let result: Result<(), _> = match self.topology {
            Topology::Sentinel => {
                self.sentinels[0]
                    .try_query(&["SENTINEL", "FAILOVER", SERVICE])
                    .await
            }
            Topology::Cluster => replica.try_query(&["CLUSTER", "FAILOVER"]).await,
            _ => master.try_query(&["FAILOVER"]).await,
        };
        note!("planned failover to :{}: {result:?}", replica.port);
        // `FAILOVER` leaves a third node behind the old master.
        if self.topology == Topology::HostList && self.shards[0].len() > 2 {
            self.settle().await;
            self.gather_replicas(self.roles(0).await.0).await;
        }
    }

    /// Returns the master that owns the slot of `key`, and the other masters.
    pub(crate) async fn masters_by_owner(&self, key: &str) -> (Server, Vec<Server>) {
        let mut owner = None;
        let mut others = vec![];
        for shard in 0..self.shards.len() {
            let (master, _) = self.roles(shard).await;
            match master.try_query::<()>(&["EXISTS", key]).await {
                Ok(()) => owner = Some(master),
                Err(_) => others.push(master),
            }
        }
        (owner.expect("no master serves the slot"), others)
    }

    /// Moves the slot of `key` to another master, with a `pause` after each of the first keys.
    pub(crate) async fn migrate(&self, key: &str, pause: Duration) {
        let (source, mut others) = self.masters_by_owner(key).await;
        fastrand::shuffle(&mut others);
        let target = others[0];
        let slot: String = source.query(&["CLUSTER", "KEYSLOT", key]).await;
        note!(
            "slot {slot} of {key} migrates from :{} to :{}",
            source.port,
            target.port
        );
        let source_id = node_id(source).await;
        let target_id = node_id(target).await;
        let () = target
            .query(&["CLUSTER", "SETSLOT", &slot, "IMPORTING", &source_id])
            .await;
        let () = source
            .query(&["CLUSTER", "SETSLOT", &slot, "MIGRATING", &target_id])
            .await;
        let port = target.port.to_string();
        for count in ["1"; 3].into_iter().chain(std::iter::repeat("500")) {
            sleep(pause).await;
            let keys: Vec<String> = source
                .query(&["CLUSTER", "GETKEYSINSLOT", &slot, count])
                .await;
            if keys.is_empty() {
                break;
            }
            let mut command = vec![
                "MIGRATE",
                "127.0.0.1",
                &port,
                "",
                "0",
                "4000",
                "REPLACE",
                "KEYS",
            ];
            command.extend(keys.iter().map(String::as_str));
            let () = source.query(&command).await;
        }
        others.insert(1, source);
        for master in others {
            let () = master
                .query(&["CLUSTER", "SETSLOT", &slot, "NODE", &target_id])
                .await;
        }
        note!("slot {slot} has migrated");
    }
}

pub(super) fn sentinel_settings(master_port: u16) -> String {
    format!(
        "sentinel monitor {SERVICE} 127.0.0.1 {master_port} 2
         sentinel down-after-milliseconds {SERVICE} 3000
         sentinel failover-timeout {SERVICE} 6000"
    )
}

/// Gives each master an equal share of the slots.
pub(super) async fn assign_slots(masters: &[Server]) {
    let slots: Vec<_> = (0..16384).map(|slot: u16| slot.to_string()).collect();
    let slots: Vec<_> = slots.iter().map(String::as_str).collect();
    let shares = slots.chunks(slots.len().div_ceil(masters.len()));
    for (master, share) in masters.iter().zip(shares) {
        let () = master
            .query(&[&["CLUSTER", "ADDSLOTS"], share].concat())
            .await;
    }
}

/// Makes `replica` replicate `master`.
pub(crate) async fn follow(replica: Server, master: Server) {
    let port = master.port.to_string();
    let () = replica.query(&["REPLICAOF", "127.0.0.1", &port]).await;
}

async fn is_master(server: Server) -> bool {
    server.info("replication", "role").await == "master"
}

pub(super) async fn node_id(server: Server) -> String {
    server.query(&["CLUSTER", "MYID"]).await
}

/// Paces a loop that waits for the servers, and fails if they take too long.
struct Poll {
    condition: &'static str,
    deadline: Duration,
}

impl Poll {
    fn start(condition: &'static str) -> Self {
        let deadline = peek() + SETTLE_TIMEOUT;
        Self {
            condition,
            deadline,
        }
    }

    async fn wait(&self) {
        assert!(
            peek() < self.deadline,
            "timed out waiting until {}",
            self.condition
        );
        sleep(Duration::from_millis(500)).await;
    }
}
