//! A cluster: masters that share the slots, each with a replica.

use std::time::Duration;

use crate::group::{FAILOVER_TIMEOUT, LONG_SILENCE, SHORT_SILENCE, several};
use crate::port::CLUSTER_BUS_OFFSET;
use crate::{Server, eventually};

const SLOTS: usize = 16_384;

/// The servers of one cluster: first the masters, then as many replicas in the same order.
#[derive(Debug)]
pub struct Cluster {
    /// All of them.
    pub servers: Vec<Server>,
}

impl Cluster {
    /// Three masters with a replica each.
    pub async fn start() -> Self {
        Self::start_with(3, &[]).await
    }

    /// So many masters with a replica each, and further arguments for all.
    ///
    /// # Panics
    ///
    /// When one of them does not start, or they do not find each other.
    pub async fn start_with(masters: usize, args: &[&str]) -> Self {
        let usual = [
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
        for number in 0..2 * masters {
            let server = Server::start_with(&[&usual, args].concat()).await;
            if number < masters {
                let range = [number, number + 1].map(|part| part * SLOTS / masters);
                let slots: Vec<_> = (range[0]..range[1]).map(|slot| slot.to_string()).collect();
                let mut add = vec!["CLUSTER", "ADDSLOTS"];
                add.extend(slots.iter().map(String::as_str));
                server.query::<()>(&add).await;
                let epoch = (number + 1).to_string();
                let set = ["CLUSTER", "SET-CONFIG-EPOCH", &epoch];
                server.query::<()>(&set).await;
            }
            servers.push(server);
        }
        let cluster = Self { servers };
        cluster.meet().await;
        for number in 0..masters {
            let id: String = cluster.servers[number].query(&["CLUSTER", "MYID"]).await;
            let replicate = ["CLUSTER", "REPLICATE", &id];
            cluster.servers[masters + number]
                .query::<()>(&replicate)
                .await;
        }
        cluster
            .agrees("every master has its replica", |nodes| {
                nodes.lines().filter(|line| line.contains("slave")).count() == masters
            })
            .await;
        for server in &cluster.servers[masters..] {
            eventually("the replica is in step", async || {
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
        cluster.replace_after(LONG_SILENCE, None).await;
        cluster
    }

    /// Introduces the servers to each other, and waits until all handshakes are complete.
    async fn meet(&self) {
        eventually("all know of each other", async || {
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

    /// After how many milliseconds of silence the others take a server for dead. One that is
    /// silent is not told.
    pub(crate) async fn replace_after(&self, millis: &str, silent: Option<usize>) {
        let set = ["CONFIG", "SET", "cluster-node-timeout", millis];
        for (number, server) in self.servers.iter().enumerate() {
            if Some(number) != silent {
                server.query::<()>(&set).await;
            }
        }
    }

    /// Starts a killed server again, and returns once all know who took over from it.
    pub(crate) async fn comes_back(&mut self, killed: usize, key: &str) {
        self.servers[killed].restart().await;
        self.wait_for_new_master(killed, key).await;
    }

    /// Waits until no server reports `old` as the master for `key`.
    pub async fn wait_for_new_master(&self, old: usize, key: &str) {
        eventually("all know who took over", async || {
            self.all_say(key, |master| master != old).await
        })
        .await;
    }

    /// A server that has all slots, by itself.
    pub async fn of_one(args: &[&str]) -> Server {
        let server = Server::start_with(&[&["--cluster-enabled", "yes"], args].concat()).await;
        let slots: Vec<_> = (0..SLOTS).map(|slot| slot.to_string()).collect();
        let add = ["CLUSTER", "ADDSLOTS"].into_iter();
        let add: Vec<_> = add.chain(slots.iter().map(String::as_str)).collect();
        server.query::<()>(&add).await;
        // A master says so two seconds after its start only.
        eventually("the cluster is up", async || {
            let info: String = server.query(&["CLUSTER", "INFO"]).await;
            info.contains("cluster_state:ok")
        })
        .await;
        server
    }

    async fn agrees(&self, what: &str, is_so: impl Fn(&str) -> bool) {
        eventually(what, async || {
            for server in &self.servers {
                let nodes: String = server.query(&["CLUSTER", "NODES"]).await;
                if !is_so(&nodes) {
                    return false;
                }
            }
            true
        })
        .await;
    }

    /// The URL for a client; two of the masters stand in it.
    #[must_use]
    pub fn url(&self) -> String {
        several("-cluster", &self.servers[..2])
    }

    /// Which server is the master for a key, as another one than `but` says it.
    ///
    /// # Panics
    ///
    /// When nobody has its slot.
    pub async fn master_of(&self, key: &str, but: Option<usize>) -> usize {
        let asked = (0..self.servers.len()).find(|number| Some(*number) != but);
        let asked = asked.expect("there are several");
        self.master_as_said_by(&self.servers[asked], key).await
    }

    /// Whether that is so of the master for a key, as each server names it.
    async fn all_say(&self, key: &str, is_so: impl Fn(usize) -> bool) -> bool {
        for server in &self.servers {
            if !is_so(self.master_as_said_by(server, key).await) {
                return false;
            }
        }
        true
    }

    async fn master_as_said_by(&self, asked: &Server, key: &str) -> usize {
        let slot: u64 = asked.query(&["CLUSTER", "KEYSLOT", key]).await;
        let ranges: Vec<redis::Value> = asked.query(&["CLUSTER", "SLOTS"]).await;
        let port = ranges.into_iter().find_map(|range| {
            let redis::Value::Array(fields) = range else {
                return None;
            };
            let number = |value: &redis::Value| redis::from_redis_value::<u64>(value.clone()).ok();
            let (first, last) = (number(&fields[0])?, number(&fields[1])?);
            let redis::Value::Array(master) = &fields[2] else {
                return None;
            };
            (first..=last).contains(&slot).then(|| number(&master[1]))?
        });
        let port = port.expect("somebody has the slot");
        let found = self
            .servers
            .iter()
            .position(|server| u64::from(server.port()) == port);
        found.expect("it is one of the servers")
    }

    /// Returns once the others have replaced the master for a key, which is silent. From then on
    /// they replace whoever is silent for half a second.
    ///
    /// # Panics
    ///
    /// When they do not.
    pub async fn has_another_master_than(&self, before: usize, key: &str) {
        self.replace_after(SHORT_SILENCE, Some(before)).await;
        self.is_moved_from(before, key).await;
    }

    async fn is_moved_from(&self, before: usize, key: &str) {
        let moved = async {
            while self.master_of(key, Some(before)).await == before {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        let moved = tokio::time::timeout(FAILOVER_TIMEOUT, moved).await;
        moved.expect("the cluster chooses another master");
    }

    /// Has a replica of a master take its place, after it has heard all that the master knows.
    pub async fn hand_over(&self, master: usize, key: &str) {
        let replicas = self.replicas_of(master).await;
        let replica = replicas.first().expect("the master has a replica");
        self.servers[*replica]
            .query::<()>(&["CLUSTER", "FAILOVER"])
            .await;
        self.is_moved_from(master, key).await;
    }

    /// Waits until every server knows a replica of `master`. Masters vote only for a known replica.
    pub(crate) async fn wait_for_replica_of(&self, master: usize) {
        let id: String = self.servers[master].query(&["CLUSTER", "MYID"]).await;
        self.agrees("all servers know the replica", |nodes| {
            nodes
                .lines()
                .any(|line| line.split(' ').nth(3) == Some(&id))
        })
        .await;
    }

    /// The replicas of a server, as it says itself.
    pub async fn replicas_of(&self, master: usize) -> Vec<usize> {
        let asked = &self.servers[master];
        let id: String = asked.query(&["CLUSTER", "MYID"]).await;
        let nodes: String = asked.query(&["CLUSTER", "NODES"]).await;
        let is_its = |line: &&str| line.split(' ').nth(3) == Some(&id);
        self.named_in(nodes.lines().filter(is_its))
    }

    /// Who has slots.
    pub async fn masters(&self) -> Vec<usize> {
        let nodes: String = self.servers[0].query(&["CLUSTER", "NODES"]).await;
        let has_slots = |line: &&str| line.split(' ').nth(8).is_some();
        self.named_in(nodes.lines().filter(has_slots))
    }

    fn named_in<'a>(&self, lines: impl Iterator<Item = &'a str>) -> Vec<usize> {
        let is_in = |line: &str, server: &Server| line.contains(&format!(":{}@", server.port()));
        let found = lines.filter_map(|line| self.servers.iter().position(|one| is_in(line, one)));
        found.collect()
    }

    /// Moves the slot of a key, with all that is in it, to another master.
    pub async fn move_slot(&self, key: &str, to: usize) {
        let from = self.master_of(key, None).await;
        if from != to {
            self.begin_move(key, from, to).await;
            self.end_move(key, from, to).await;
        }
    }

    async fn set_slot(&self, key: &str, at: usize, how: &str, who: usize) {
        let slot: u64 = self.servers[at].query(&["CLUSTER", "KEYSLOT", key]).await;
        let id: String = self.servers[who].query(&["CLUSTER", "MYID"]).await;
        let set = ["CLUSTER", "SETSLOT", &slot.to_string(), how, &id];
        self.servers[at].query::<()>(&set).await;
    }

    /// Has a master say that another one has the slot of a key, which that one denies.
    pub async fn disown(&self, key: &str, master: usize, other: usize) {
        self.set_slot(key, master, "NODE", other).await;
    }

    /// Opens the slot of a key, and moves all that is in it: what is new goes to the other master.
    pub async fn begin_move(&self, key: &str, from: usize, to: usize) {
        self.open_slot(key, from, to).await;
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
    pub async fn open_slot(&self, key: &str, from: usize, to: usize) {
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

    /// Closes the slot again, and returns once all know who has it.
    pub async fn end_move(&self, key: &str, from: usize, to: usize) {
        self.set_slot(key, to, "NODE", to).await;
        self.set_slot(key, from, "NODE", to).await;
        eventually("all know that it has moved", async || {
            self.all_say(key, |master| master == to).await
        })
        .await;
    }
}
