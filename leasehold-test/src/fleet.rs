//! Several servers among which clients find the master by themselves, and what befalls it.

use std::time::Duration;

use tokio::time::sleep;

use crate::group::LONG_SILENCE;
use crate::{Cluster, Group, Nemesis, Random, Server};

/// How long a master that stood still goes on beside the one that took over from it.
const BESIDE: Duration = Duration::from_secs(1);

/// Servers of one topology.
#[derive(Debug)]
pub enum Fleet {
    /// One master at a time.
    Group(Group),
    /// Several that share the slots.
    Cluster(Cluster),
}

/// A master whose replicas stand still.
#[derive(Debug)]
pub struct Deaf {
    master: usize,
    replicas: Vec<usize>,
}

impl Fleet {
    /// A master and a replica, without sentinels.
    pub async fn pair() -> Self {
        Self::Group(Group::pair().await)
    }

    /// A master with two replicas and three sentinels.
    pub async fn watched() -> Self {
        Self::Group(Group::start().await)
    }

    /// Three masters with a replica each.
    pub async fn cluster() -> Self {
        Self::Cluster(Cluster::start().await)
    }

    /// The URL for a client.
    #[must_use]
    pub fn url(&self) -> String {
        match self {
            Self::Group(group) => group.url(),
            Self::Cluster(cluster) => cluster.url(),
        }
    }

    /// All servers but the sentinels.
    #[must_use]
    pub fn servers(&self) -> &[Server] {
        match self {
            Self::Group(group) => &group.servers,
            Self::Cluster(cluster) => &cluster.servers,
        }
    }

    fn server(&mut self, number: usize) -> &mut Server {
        match self {
            Self::Group(group) => &mut group.servers[number],
            Self::Cluster(cluster) => &mut cluster.servers[number],
        }
    }

    /// Who is a master of something.
    pub async fn masters(&self) -> Vec<usize> {
        match self {
            Self::Group(group) => vec![group.master().await],
            Self::Cluster(cluster) => cluster.masters().await,
        }
    }

    /// Which server is the master for a key.
    pub async fn master_of(&self, key: &str) -> usize {
        match self {
            Self::Group(group) => group.master().await,
            Self::Cluster(cluster) => cluster.master_of(key, None).await,
        }
    }

    /// Lets a fault befall the master of a key. Another one is the master when this returns, if
    /// the fault is one that makes it so, and whoever was killed is there again.
    ///
    /// # Panics
    ///
    /// When it is no fault of several servers.
    pub async fn strike(&mut self, nemesis: Nemesis, key: &str, random: &mut Random) {
        match nemesis {
            Nemesis::CutClients(kind) => self.cut_clients(kind).await,
            Nemesis::KillMaster => {
                let before = self.ready(key).await;
                self.server(before).kill();
                self.takes_over_from(before, key).await;
                self.comes_back(before, key).await;
            }
            Nemesis::StopMaster => {
                let before = self.ready(key).await;
                self.server(before).pause();
                self.takes_over_from(before, key).await;
                sleep(BESIDE).await;
                self.server(before).resume();
                self.bear_silence().await;
                if let Self::Cluster(cluster) = self {
                    cluster.wait_for_new_master(before, key).await;
                }
                if let Self::Group(group) = self
                    && group.sentinels.is_empty()
                {
                    let port = group.servers[1 - before].port().to_string();
                    let follow = ["REPLICAOF", "127.0.0.1", &port];
                    group.servers[before].query::<()>(&follow).await;
                }
            }
            Nemesis::HandOver => {
                let before = self.ready(key).await;
                match self {
                    Self::Group(group) => group.fail_over().await,
                    Self::Cluster(cluster) => {
                        cluster.hand_over(before, key).await;
                        cluster.wait_for_new_master(before, key).await;
                    }
                }
            }
            Nemesis::Forget(time) => {
                let deaf = self.deafen(key).await;
                sleep(time).await;
                self.forget(key, deaf).await;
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
            other => panic!("{other:?} is no fault of several servers"),
        }
    }

    /// The server that is the master for the key, once it has replicas that know all it knows.
    pub(crate) async fn ready(&self, key: &str) -> usize {
        let master = self.master_of(key).await;
        let replicas = match self {
            Self::Group(group) => group.servers.len() - 1,
            Self::Cluster(_) => 1,
        };
        self.servers()[master].is_replicated_to(replicas).await;
        if let Self::Cluster(cluster) = self {
            cluster.wait_for_replica_of(master).await;
        }
        master
    }

    /// Ends all connections of a type at every server.
    async fn cut_clients(&self, kind: &str) {
        let sentinels = match self {
            Self::Group(group) => group.sentinels.as_slice(),
            Self::Cluster(_) => &[],
        };
        for server in self.servers().iter().chain(sentinels) {
            let kill = ["CLIENT", "KILL", "TYPE", kind];
            server.query::<u64>(&kill).await;
        }
    }

    /// Lets the replicas of a key's master hear nothing from now on.
    pub async fn deafen(&self, key: &str) -> Deaf {
        let master = self.ready(key).await;
        let replicas = match self {
            Self::Group(group) => {
                let others = (0..group.servers.len()).filter(|number| *number != master);
                others.collect()
            }
            Self::Cluster(cluster) => cluster.replicas_of(master).await,
        };
        for &replica in &replicas {
            self.servers()[replica].pause();
        }
        let cut = ["CLIENT", "KILL", "TYPE", "replica"];
        self.servers()[master].query::<u64>(&cut).await;
        Deaf { master, replicas }
    }

    /// Kills a master whose replicas have heard nothing for a while, and has one of them take over.
    pub async fn forget(&mut self, key: &str, deaf: Deaf) {
        self.server(deaf.master).kill();
        for replica in deaf.replicas {
            self.servers()[replica].resume();
        }
        self.takes_over_from(deaf.master, key).await;
        self.comes_back(deaf.master, key).await;
    }

    /// From now on nobody is replaced because the machine is busy.
    async fn bear_silence(&self) {
        match self {
            Self::Group(group) => group.replace_after(LONG_SILENCE).await,
            Self::Cluster(cluster) => cluster.replace_after(LONG_SILENCE, None).await,
        }
    }

    async fn takes_over_from(&self, before: usize, key: &str) {
        match self {
            Self::Group(group) => group.takes_over_from(before).await,
            Self::Cluster(cluster) => cluster.has_another_master_than(before, key).await,
        }
    }

    /// Starts a killed server again, as a replica of who took over.
    async fn comes_back(&mut self, killed: usize, key: &str) {
        match self {
            Self::Group(group) => {
                let master = group.master().await;
                let port = group.servers[master].port();
                group.servers[killed].restart_as_replica_of(port).await;
            }
            Self::Cluster(cluster) => cluster.comes_back(killed, key).await,
        }
        self.bear_silence().await;
    }
}
