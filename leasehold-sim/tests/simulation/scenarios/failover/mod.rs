//! Clients with the default settings whose master is replaced, or loses a replica.

mod crashes;
mod data;
mod partitions;
mod planned;
mod releases;
mod replicas;
mod slow_links;

use std::time::Duration;

use leasehold_sim::sim::Host;
use leasehold_sim::sim::time::{now, sleep};
use leasehold_sim::{Client, ClientBuilder, MutexGuard};

use super::support::{App, is_busy, secs};
use crate::world::deployment::{Deployment, Topology};
use crate::world::link::{Effect, Scope};
use crate::world::server::Server;
use crate::world::wire::{self, Impairment};

/// The longest pause if every client follows the failover.
const USUAL_PAUSE: Duration = secs(4);
/// The longest pause if one does not.
const LONG_PAUSE: Duration = secs(45);

/// These locks are in one slot.
const LOCK: &str = "lock:{x}";
const FREE_LOCK: &str = "lock:{x}:free";

/// Defines a test for each topology, with one replica and with two.
macro_rules! on_topologies {
    ($test:ident: $($name:ident = $topology:ident),+) => {
        mod $test {
            use crate::world::deployment::Topology;
            use crate::world::runner::simulate;
            $(
                mod $name {
                    #[test]
                    fn with_one_replica() {
                        super::simulate(super::super::$test(super::Topology::$topology, 1));
                    }

                    #[test]
                    fn with_two_replicas() {
                        super::simulate(super::super::$test(super::Topology::$topology, 2));
                    }
                }
            )+
        }
    };
    ($test:ident) => {
        on_topologies!($test: sentinel = Sentinel, cluster = Cluster, host_list = HostList, endpoint = MovingAddress);
    };
}
use on_topologies;

/// A deployment, and the shard of [`LOCK`].
struct Shard {
    servers: Deployment,
    master: Server,
    replicas: Vec<Server>,
}

impl Shard {
    async fn start(topology: Topology, replicas: usize) -> Self {
        let shards = if topology == Topology::Cluster { 3 } else { 1 };
        let settings = "cluster-require-full-coverage no";
        let shard =
            Self::of(Deployment::with_replicas(replicas, shards, topology, settings).await).await;
        // The first use of a server has a pause of its own.
        let first = shard.connect().await;
        time_to_lock(&first).await;
        sleep(secs(2)).await;
        first.client.close().await;
        shard
    }

    async fn of(servers: Deployment) -> Self {
        let (master, _) = servers.masters_by_owner(LOCK).await;
        let replicas = servers.others_in_shard(master);
        Self {
            servers,
            master,
            replicas,
        }
    }

    async fn connect(&self) -> App {
        self.connect_with(Client::builder()).await
    }

    async fn connect_with(&self, builder: ClientBuilder) -> App {
        App::connect(builder, &self.servers.urls()[0]).await
    }

    /// Retries while the URL leads to no master, or to two.
    async fn try_connect(&self) -> App {
        let (host, url) = (Host::start(), self.servers.urls().remove(0));
        let client = host.spawn(async move {
            loop {
                match Client::connect(&url).await {
                    Ok(client) => return client,
                    Err(error) => assert!(error.is_retryable(), "{error}"),
                }
                sleep(secs(1) / 10).await;
            }
        });
        let client = client.await.unwrap();
        App { host, client }
    }

    fn impair_replication(&self, effect: Effect) -> Vec<Impairment> {
        let impair = |it: &Server| wire::impair(Scope::Between(self.master.port, it.port), effect);
        self.replicas.iter().map(impair).collect()
    }

    /// Keeps a cluster master that is cut off running for as long as it does by default.
    async fn use_default_node_timeout(&self) {
        self.master
            .set_config("cluster-node-timeout", "15000")
            .await;
    }

    /// Returns the number of fields in the roster of a master outside a cluster.
    async fn roster_fields(&self) -> u32 {
        self.master.query(&["HLEN", "leasehold:roster"]).await
    }

    /// Kills the master, and waits until a replica has replaced it.
    async fn crash(&self) {
        self.master.kill();
        self.servers.promote(self.replicas[0]).await;
    }

    /// Ends every process, so that a test can start another deployment.
    fn stop(self, apps: &[&App]) {
        apps.iter().for_each(|app| wire::kill(app.host));
        let all = [self.servers.servers(), self.servers.sentinels].concat();
        all.into_iter().for_each(Server::kill);
    }
}

async fn lock(app: &App, name: &str) -> MutexGuard {
    let mutex = app.client.mutex(name).outage(LONG_PAUSE);
    mutex.lock().await.unwrap()
}

/// Returns how long it takes to acquire a lock that nobody else uses.
async fn time_to_lock(app: &App) -> Duration {
    let started = now();
    let guard = lock(app, FREE_LOCK).await;
    let elapsed = now() - started;
    guard.release().await.unwrap();
    elapsed
}

/// Makes `app` an active client of the shard until the guard is dropped.
async fn activate(app: &App) -> MutexGuard {
    lock(app, &format!("{LOCK}:{}", app.host)).await
}

#[track_caller]
fn assert_at_most(time: Duration, limit: Duration) {
    assert!(time <= limit, "{time:?} exceeds {limit:?}");
}
