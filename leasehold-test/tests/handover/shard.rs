//! A master with its replicas, whose clients have a failover grace.

use std::collections::BTreeMap;
use std::time::Duration;

use leasehold::{Client, ClientBuilder};
use leasehold_test::group::SERVICE;
use leasehold_test::{Cluster, Group, Server, eventually};

use crate::script::{Script, address};

/// No test waits for this long, so a caller that gets its lock has met no grace.
pub(crate) const GRACE: Duration = Duration::from_secs(600);

/// A ping after the promotion would cost the grace in the tests that stop the script, or deny it `CONFIG`.
pub(crate) const NO_PINGS: [&str; 4] = [
    "--repl-ping-replica-period",
    "3600",
    "--repl-timeout",
    "7200",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Topology {
    Sentinel,
    Cluster,
    Endpoint,
}

pub(crate) struct Shard {
    pub(crate) topology: Topology,
    /// The first is the initial master.
    pub(crate) nodes: Vec<Server>,
    pub(crate) sentinels: Vec<Server>,
    pub(crate) url: String,
    pub(crate) settings: ClientBuilder,
}

impl Shard {
    /// Starts the servers, with an era whose grace is over. Sentinels promote the first replica.
    pub(crate) async fn start(topology: Topology, replicas: usize) -> Self {
        let shard = Self::start_without_era(topology, replicas).await;
        if let (Topology::Sentinel, Some(second)) = (topology, shard.nodes.get(2)) {
            set(second, "replica-priority", "200").await;
            shard.wait_for_priority("200").await;
        }
        shard.start_old_era().await;
        shard
    }

    pub(crate) async fn start_without_era(topology: Topology, replicas: usize) -> Self {
        let of_group = |group: Group| (group.url(), group.servers, group.sentinels);
        let (url, nodes, sentinels) = match topology {
            Topology::Sentinel => {
                let settings = [("failover-timeout", "60000")];
                of_group(Group::with_replicas(replicas, &NO_PINGS, &settings).await)
            }
            Topology::Endpoint => of_group(Group::without_sentinels(replicas, &NO_PINGS).await),
            Topology::Cluster => {
                let cluster = Cluster::with_replicas(1, replicas, &NO_PINGS).await;
                (cluster.url(), cluster.servers, vec![])
            }
        };
        wait_for_replicas(&nodes[0], replicas).await;
        let is_three_nodes = topology != Topology::Sentinel && replicas == 2;
        Self {
            topology,
            nodes,
            sentinels,
            url,
            settings: settings().replicas(is_three_nodes.into()),
        }
    }

    /// Waits until the first sentinel knows a replica with this priority.
    pub(crate) async fn wait_for_priority(&self, priority: &str) {
        let leader = &self.sentinels[0];
        // A sentinel that has forgotten the replicas reads their `INFO` at once.
        leader.query::<()>(&["SENTINEL", "RESET", SERVICE]).await;
        eventually("the leader knows the priority", async || {
            let replicas = replicas_known_to(leader).await;
            replicas.iter().any(|it| it["slave-priority"] == priority)
        })
        .await;
        eventually("the leader knows the other sentinels", async || {
            let others: Vec<redis::Value> = leader.query(&["SENTINEL", "SENTINELS", SERVICE]).await;
            others.len() == 2
        })
        .await;
    }

    pub(crate) async fn start_old_era(&self) {
        let replicas = self.nodes.len() - 1;
        start_old_era(self.settings.clone(), &self.url, &self.nodes[0], replicas).await;
    }

    pub(crate) fn node_urls(&self) -> Vec<String> {
        self.nodes.iter().map(Server::url).collect()
    }

    pub(crate) async fn client(&self) -> Client {
        self.settings.clone().connect(&self.url).await.unwrap()
    }

    pub(crate) fn script(&self) -> Script {
        self.script_on(0)
    }

    pub(crate) fn script_on(&self, node: usize) -> Script {
        let mut script = Script::new(&self.nodes[node], self.nodes.len() - 1);
        if self.topology == Topology::Sentinel {
            let sentinels: Vec<_> = self.sentinels.iter().map(address).collect();
            script.args.extend([sentinels.join(" "), SERVICE.into()]);
        }
        script
    }

    /// Returns the indices of the running nodes that are masters.
    pub(crate) async fn masters(&self) -> Vec<usize> {
        let mut masters = vec![];
        for (index, node) in self.nodes.iter().enumerate() {
            if node.is_master().await {
                masters.push(index);
            }
        }
        masters
    }

    /// Returns `true` if a new client finds the master in its grace.
    pub(crate) async fn is_in_grace(&self) -> bool {
        let client = self.client().await;
        let mutex = client.mutex("lock:probe");
        let mut is_in_grace = None;
        eventually("the master replies", async || {
            is_in_grace = match mutex.try_lock().await {
                Ok(_) => Some(false),
                Err(error) => error.grace_remaining().map(|_| true),
            };
            is_in_grace.is_some()
        })
        .await;
        client.close().await;
        is_in_grace.unwrap()
    }
}

pub(crate) fn settings() -> ClientBuilder {
    Client::builder().failover_grace(GRACE)
}

/// Makes a client write its marker.
pub(crate) async fn start_era(settings: ClientBuilder, url: &str) {
    let client = settings.connect(url).await.unwrap();
    eventually("the grace has started", async || {
        // The name is in the first half of the slots.
        let result = client.mutex("{b}").try_lock().await;
        result.is_err_and(|error| error.grace_remaining().is_some())
    })
    .await;
    client.close().await;
}

/// Starts an era whose grace is over, and waits until the replicas have its marker.
pub(crate) async fn start_old_era(
    settings: ClientBuilder,
    url: &str,
    master: &Server,
    replicas: usize,
) {
    start_era(settings, url).await;
    backdate_markers(master).await;
    wait_for_replicas(master, replicas).await;
}

/// Moves the start of each era in database 0 an hour back.
pub(crate) async fn backdate_markers(master: &Server) {
    for key in master
        .query::<Vec<String>>(&["KEYS", "*leasehold:era*"])
        .await
    {
        let fields: BTreeMap<String, String> = master.query(&["HGETALL", &key]).await;
        for (scope, value) in fields {
            if let Some((start, cause)) = value.split_once(' ') {
                let value = format!("{} {cause}", start.parse::<u64>().unwrap() - 3_600_000);
                master.query::<()>(&["HSET", &key, &scope, &value]).await;
            }
        }
    }
}

/// Waits until this many replicas have acknowledged all of the master's writes so far.
pub(crate) async fn wait_for_replicas(master: &Server, replicas: usize) {
    let written: u64 = info(master, "master_repl_offset").await.parse().unwrap();
    eventually("the replicas have caught up", async || {
        let info: String = master.query(&["INFO", "replication"]).await;
        let offsets = info.split(",state=online,offset=").skip(1);
        let offsets = offsets.map(|rest| rest.split(',').next().unwrap().parse::<u64>().unwrap());
        offsets.filter(|&offset| offset >= written).count() == replicas
    })
    .await;
}

/// Applies the manual's remedy if Redis has left `replica` on the predecessor of a cluster's `master`.
pub(crate) async fn repoint_if_stranded(replica: &Server, master: &Server) {
    let id: String = master.query(&["CLUSTER", "MYID"]).await;
    eventually("the replica knows the new master", async || {
        let nodes: String = replica.query(&["CLUSTER", "NODES"]).await;
        let is_master = |line: &str| line.starts_with(&id) && line.contains(" master ");
        nodes.lines().any(is_master)
    })
    .await;
    if info(replica, "master_port").await != master.secure_port().to_string() {
        replica.query::<()>(&["CLUSTER", "REPLICATE", &id]).await;
    }
}

pub(crate) async fn replicas_known_to(sentinel: &Server) -> Vec<BTreeMap<String, String>> {
    sentinel.query(&["SENTINEL", "REPLICAS", SERVICE]).await
}

pub(crate) async fn info(server: &Server, field: &str) -> String {
    let info: String = server.query(&["INFO"]).await;
    let mut values = info.lines().filter_map(|line| line.split_once(':'));
    let (_, value) = values.find(|(name, _)| *name == field).unwrap();
    value.to_owned()
}

pub(crate) async fn set(server: &Server, setting: &str, value: &str) {
    server.query::<()>(&["CONFIG", "SET", setting, value]).await;
}

pub(crate) async fn ping_period(server: &Server) -> String {
    let get = ["CONFIG", "GET", "repl-ping-replica-period"];
    server.query::<(String, String)>(&get).await.1
}

pub(crate) async fn follow(replica: &Server, master: &Server) {
    let port = master.secure_port().to_string();
    replica
        .query::<()>(&["REPLICAOF", "127.0.0.1", &port])
        .await;
}

pub(crate) async fn promote(replica: &Server) {
    replica.query::<()>(&["REPLICAOF", "NO", "ONE"]).await;
}
