//! A Redis Cluster, with or without replicas.

use std::time::Duration;

use super::port::CLUSTER_BUS_OFFSET;
use crate::group::{FAILOVER_TIMEOUT, LONG_DOWN_AFTER, SHORT_DOWN_AFTER, multi_host_url};
use crate::{Server, eventually};

const SLOTS: usize = 16_384;

/// A running Redis Cluster.
#[derive(Debug)]
pub struct Cluster {
    /// The initial masters, followed by their replicas in the same order.
    pub servers: Vec<Server>,
}

impl Cluster {
    /// Starts three masters with one replica each.
    pub async fn start() -> Self {
        Self::start_with(3, &[]).await
    }

    /// Starts `masters` masters with one replica each, passing `args` to every server.
    ///
    /// # Panics
    ///
    /// If a server does not start, or the servers do not discover each other.
    pub async fn start_with(masters: usize, args: &[&str]) -> Self {
        Self::launch(masters, masters, args, false).await
    }

    /// Starts `masters` masters without replicas, passing `args` to every server.
    ///
    /// # Panics
    ///
    /// See [`Cluster::start_with`].
    pub async fn without_replicas(masters: usize, args: &[&str]) -> Self {
        Self::launch(masters, 0, args, false).await
    }

    /// Starts `masters` masters that get the `replicas` in turn, passing `args` to every server.
    ///
    /// # Panics
    ///
    /// See [`Cluster::start_with`].
    pub async fn with_replicas(masters: usize, replicas: usize, args: &[&str]) -> Self {
        Self::launch(masters, replicas, args, false).await
    }

    /// Starts one master with two replicas, passing `args` to every server.
    ///
    /// # Panics
    ///
    /// See [`Cluster::start_with`].
    pub async fn trio(args: &[&str]) -> Self {
        Self::launch(1, 2, args, false).await
    }

    /// Starts servers whose wall clocks can be [shifted](Server::shift_clock). The first `replicas`
    /// masters have a replica.
    ///
    /// # Panics
    ///
    /// See [`Cluster::start_with`] and [`Server::start_with_clock`].
    pub async fn with_clocks(masters: usize, replicas: usize, args: &[&str]) -> Self {
        Self::launch(masters, replicas, args, true).await
    }

    /// Starts a cluster whose masters get the `replicas` in turn.
    async fn launch(masters: usize, replicas: usize, args: &[&str], with_clock: bool) -> Self {
        let defaults = [
            "--cluster-enabled",
            "yes",
            "--cluster-node-timeout",
            "1000",
            // Without this, Redis 7.0 aborts on a MEET whose sender has already disconnected.
            "--cluster-announce-ip",
            "127.0.0.1",
            // A replica stays eligible for promotion however long the election takes.
            "--cluster-replica-validity-factor",
            "0",
            "--cluster-require-full-coverage",
            "no",
            "--repl-diskless-sync-delay",
            "0",
        ];
        let mut servers = vec![];
        for index in 0..masters + replicas {
            let server = Server::launch(&[&defaults, args].concat(), with_clock).await;
            if index < masters {
                let range = [index, index + 1].map(|part| part * SLOTS / masters);
                let slots: Vec<_> = (range[0]..range[1]).map(|slot| slot.to_string()).collect();
                let mut add = vec!["CLUSTER", "ADDSLOTS"];
                add.extend(slots.iter().map(String::as_str));
                server.query::<()>(&add).await;
            }
            // A replica that shares its master's epoch can lose a takeover.
            let epoch = (index + 1).to_string();
            let set = ["CLUSTER", "SET-CONFIG-EPOCH", &epoch];
            server.query::<()>(&set).await;
            servers.push(server);
        }
        let cluster = Self { servers };
        cluster.meet().await;
        for index in 0..replicas {
            let master = &cluster.servers[index % masters];
            let id: String = master.query(&["CLUSTER", "MYID"]).await;
            let replicate = ["CLUSTER", "REPLICATE", &id];
            cluster.servers[masters + index]
                .query::<()>(&replicate)
                .await;
        }
        cluster
            .wait_for_all_nodes("every replica has its master", |nodes| {
                nodes.lines().filter(|line| line.contains("slave")).count() == replicas
            })
            .await;
        for server in &cluster.servers[masters..] {
            eventually("the replica is in sync", async || {
                let info: String = server.query(&["INFO", "replication"]).await;
                info.contains("master_link_status:up")
            })
            .await;
        }
        for server in &cluster.servers {
            eventually("the cluster is up", async || {
                let info: String = server.query(&["CLUSTER", "INFO"]).await;
                info.contains("cluster_state:ok")
            })
            .await;
        }
        cluster.set_node_timeout(LONG_DOWN_AFTER, None).await;
        cluster
    }

    /// Introduces the servers to each other, and waits until all handshakes are complete.
    async fn meet(&self) {
        eventually("all nodes have discovered each other", async || {
            let mut complete = true;
            for server in &self.servers {
                let nodes: String = server.query(&["CLUSTER", "NODES"]).await;
                complete &= !nodes.contains("handshake");
                // Redis abandons a handshake after the node timeout and does not repeat it.
                for other in self
                    .servers
                    .iter()
                    .filter(|other| other.port() != server.port())
                {
                    let port = other.secure_port();
                    if !nodes.contains(&format!("@{}", port + CLUSTER_BUS_OFFSET)) {
                        complete = false;
                        let meet = ["CLUSTER", "MEET", "127.0.0.1", &port.to_string()];
                        server.query::<()>(&meet).await;
                    }
                }
            }
            if !complete {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            complete
        })
        .await;
    }

    /// Sets `cluster-node-timeout` on every server except the unresponsive one.
    pub async fn set_node_timeout(&self, millis: &str, unresponsive: Option<usize>) {
        let set = ["CONFIG", "SET", "cluster-node-timeout", millis];
        for (index, server) in self.servers.iter().enumerate() {
            if Some(index) != unresponsive {
                server.query::<()>(&set).await;
            }
        }
    }

    /// Restarts a killed server, and waits until every node knows the new master.
    pub(crate) async fn rejoin(&mut self, killed: usize, key: &str) {
        self.servers[killed].restart().await;
        self.wait_for_new_master(killed, key).await;
    }

    /// Waits until no server reports `old` as the master for `key`.
    pub async fn wait_for_new_master(&self, old: usize, key: &str) {
        eventually("all nodes know the new master", async || {
            self.all_report(key, |master| master != old).await
        })
        .await;
    }

    /// Starts a single-node cluster that owns all slots.
    pub async fn single_node(args: &[&str]) -> Server {
        let server = Server::start_with(&[&["--cluster-enabled", "yes"], args].concat()).await;
        let slots: Vec<_> = (0..SLOTS).map(|slot| slot.to_string()).collect();
        let add = ["CLUSTER", "ADDSLOTS"].into_iter();
        let add: Vec<_> = add.chain(slots.iter().map(String::as_str)).collect();
        server.query::<()>(&add).await;
        // A master reports this no earlier than two seconds after it starts.
        eventually("the cluster is up", async || {
            let info: String = server.query(&["CLUSTER", "INFO"]).await;
            info.contains("cluster_state:ok")
        })
        .await;
        server
    }

    async fn wait_for_all_nodes(&self, what: &str, predicate: impl Fn(&str) -> bool) {
        eventually(what, async || {
            for server in &self.servers {
                let nodes: String = server.query(&["CLUSTER", "NODES"]).await;
                if !predicate(&nodes) {
                    return false;
                }
            }
            true
        })
        .await;
    }

    /// Returns the URL that clients connect to, with two seed nodes.
    #[must_use]
    pub fn url(&self) -> String {
        multi_host_url("-cluster", &self.servers[..2])
    }

    /// Returns the index of the master for `key`, as reported by a server other than `except`.
    ///
    /// # Panics
    ///
    /// If no server owns the slot.
    pub async fn master_of(&self, key: &str, except: Option<usize>) -> usize {
        let master = self.owner_of(key, except).await;
        master.expect("no server owns the slot")
    }

    /// During a failover, a server can briefly know no owner.
    async fn owner_of(&self, key: &str, except: Option<usize>) -> Option<usize> {
        let node = (0..self.servers.len()).find(|index| Some(*index) != except);
        let node = node.expect("no other server to query");
        self.master_reported_by(&self.servers[node], key).await
    }

    /// Returns `true` if `predicate` accepts the master that each server reports for `key`.
    async fn all_report(&self, key: &str, predicate: impl Fn(usize) -> bool) -> bool {
        for server in &self.servers {
            if !self
                .master_reported_by(server, key)
                .await
                .is_some_and(&predicate)
            {
                return false;
            }
        }
        true
    }

    async fn master_reported_by(&self, node: &Server, key: &str) -> Option<usize> {
        let slot: u64 = node.query(&["CLUSTER", "KEYSLOT", key]).await;
        let ranges: Vec<redis::Value> = node.query(&["CLUSTER", "SLOTS"]).await;
        let port = ranges.into_iter().find_map(|range| {
            let redis::Value::Array(fields) = range else {
                return None;
            };
            let integer = |value: &redis::Value| redis::from_redis_value::<u64>(value.clone()).ok();
            let (first, last) = (integer(&fields[0])?, integer(&fields[1])?);
            let redis::Value::Array(master) = &fields[2] else {
                return None;
            };
            (first..=last)
                .contains(&slot)
                .then(|| integer(&master[1]))?
        })?;
        let found = self
            .servers
            .iter()
            .position(|server| u64::from(server.port()) == port);
        Some(found.expect("the master is an unknown server"))
    }

    /// Waits until the cluster has replaced the unresponsive master for `key`. Lowers the node
    /// timeout to 500 ms and leaves it there.
    ///
    /// # Panics
    ///
    /// If the failover times out.
    pub async fn wait_for_failover(&self, old: usize, key: &str) {
        self.set_node_timeout(SHORT_DOWN_AFTER, Some(old)).await;
        self.wait_for_master_change(old, key).await;
    }

    async fn wait_for_master_change(&self, old: usize, key: &str) {
        let moved = async {
            while self
                .owner_of(key, Some(old))
                .await
                .is_none_or(|owner| owner == old)
            {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        let moved = tokio::time::timeout(FAILOVER_TIMEOUT, moved).await;
        moved.expect("timed out waiting for a cluster failover");
    }

    /// Promotes a replica of `master` with `CLUSTER FAILOVER`, which loses no writes.
    pub async fn fail_over(&self, master: usize, key: &str) {
        let replicas = self.replicas_of(master).await;
        let replica = replicas.first().expect("the master has no replica");
        self.servers[*replica]
            .query::<()>(&["CLUSTER", "FAILOVER"])
            .await;
        self.wait_for_master_change(master, key).await;
    }

    /// Waits until every server knows a replica of `master`. Masters vote only for a known replica.
    pub(crate) async fn wait_for_replica_of(&self, master: usize) {
        let id: String = self.servers[master].query(&["CLUSTER", "MYID"]).await;
        self.wait_for_all_nodes("all servers know the replica", |nodes| {
            nodes
                .lines()
                .any(|line| line.split(' ').nth(3) == Some(&id))
        })
        .await;
    }

    /// Returns the indices of the replicas that `master` reports.
    pub async fn replicas_of(&self, master: usize) -> Vec<usize> {
        let node = &self.servers[master];
        let id: String = node.query(&["CLUSTER", "MYID"]).await;
        let nodes: String = node.query(&["CLUSTER", "NODES"]).await;
        let is_replica = |line: &&str| line.split(' ').nth(3) == Some(&id);
        self.indices_of(nodes.lines().filter(is_replica))
    }

    /// Returns the indices of the servers that own slots.
    pub async fn masters(&self) -> Vec<usize> {
        let nodes: String = self.servers[0].query(&["CLUSTER", "NODES"]).await;
        let has_slots = |line: &&str| line.split(' ').nth(8).is_some();
        self.indices_of(nodes.lines().filter(has_slots))
    }

    fn indices_of<'a>(&self, lines: impl Iterator<Item = &'a str>) -> Vec<usize> {
        let is_in = |line: &str, server: &Server| line.contains(&format!(":{}@", server.port()));
        let found = lines.filter_map(|line| self.servers.iter().position(|one| is_in(line, one)));
        found.collect()
    }

    /// Moves the slot of `key`, with all its keys, to another master.
    pub async fn move_slot(&self, key: &str, to: usize) {
        let from = self.master_of(key, None).await;
        if from != to {
            self.begin_migration(key, from, to).await;
            self.finish_migration(key, from, to).await;
        }
    }

    async fn set_slot(&self, key: &str, at: usize, state: &str, node_index: usize) {
        let slot: u64 = self.servers[at].query(&["CLUSTER", "KEYSLOT", key]).await;
        let id: String = self.servers[node_index].query(&["CLUSTER", "MYID"]).await;
        let set = ["CLUSTER", "SETSLOT", &slot.to_string(), state, &id];
        self.servers[at].query::<()>(&set).await;
    }

    /// Makes `master` redirect the slot of `key` to `other`, which does not own it.
    pub async fn misassign_slot(&self, key: &str, master: usize, other: usize) {
        self.set_slot(key, master, "NODE", other).await;
    }

    /// Marks the slot of `key` as migrating and moves all its keys. New keys go to the target.
    pub async fn begin_migration(&self, key: &str, from: usize, to: usize) {
        self.mark_migrating(key, from, to).await;
        let source = &self.servers[from];
        let slot: u64 = source.query(&["CLUSTER", "KEYSLOT", key]).await;
        let slot = slot.to_string();
        loop {
            let list = ["CLUSTER", "GETKEYSINSLOT", &slot, "100"];
            let keys: Vec<String> = source.query(&list).await;
            if keys.is_empty() {
                return;
            }
            self.migrate(&keys, from, to).await;
        }
    }

    /// Marks the slot of `key` as migrating, without moving any key.
    pub async fn mark_migrating(&self, key: &str, from: usize, to: usize) {
        self.set_slot(key, to, "IMPORTING", from).await;
        self.set_slot(key, from, "MIGRATING", to).await;
    }

    /// Moves some keys of a migrating slot.
    pub async fn migrate(&self, keys: &[String], from: usize, to: usize) {
        let port = self.servers[to].secure_port().to_string();
        let mut migrate = vec!["MIGRATE", "127.0.0.1", &port, "", "0", "5000", "KEYS"];
        migrate.extend(keys.iter().map(String::as_str));
        self.servers[from].query::<String>(&migrate).await;
    }

    /// Completes the migration, and waits until every node knows the new owner.
    pub async fn finish_migration(&self, key: &str, from: usize, to: usize) {
        self.set_slot(key, to, "NODE", to).await;
        self.set_slot(key, from, "NODE", to).await;
        eventually("all nodes know the slot's new owner", async || {
            self.all_report(key, |master| master == to).await
        })
        .await;
    }
}
