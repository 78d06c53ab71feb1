//! A single master, reached through a configurable topology.

use std::ops::{Deref, DerefMut};

use crate::server::SENTINEL;
use crate::{Cluster, Server};

/// A master, and the replica or sentinel that its topology needs.
#[derive(Debug)]
pub struct TestServer {
    server: Server,
    /// The replica or the sentinel.
    companion: Option<Server>,
    topology: String,
}

impl TestServer {
    /// Starts a server in the topology that `LEASEHOLD_TOPOLOGY` names: a single-node `cluster`, a
    /// master with a replica (`replicas`), or a master with a `sentinel`. The default is
    /// standalone.
    ///
    /// # Panics
    ///
    /// If the setup fails.
    pub async fn start() -> Self {
        Self::start_with(&[]).await
    }

    /// Like [`start`](Self::start), with arguments for the master.
    ///
    /// # Panics
    ///
    /// If the setup fails.
    pub async fn start_with(args: &[&str]) -> Self {
        let topology = std::env::var("LEASEHOLD_TOPOLOGY").unwrap_or_default();
        let (server, companion) = match topology.as_str() {
            "" => (Server::start_with(args).await, None),
            "cluster" => {
                let server = Cluster::single_node(args).await;
                server.open_era("{0}").await;
                (server, None)
            }
            "replicas" => {
                let server = Server::start_with(args).await;
                let replica_of = ["--replicaof", "127.0.0.1", &server.port().to_string()];
                let replica = Server::start_with(&replica_of).await;
                (server, Some(replica))
            }
            "sentinel" => {
                let server = Server::start_with(args).await;
                let sentinel = Server::start_with(&[SENTINEL]).await;
                let port = server.port().to_string();
                let monitor = ["SENTINEL", "MONITOR", "locks", "127.0.0.1", &port, "1"];
                sentinel.query::<()>(&monitor).await;
                (server, Some(sentinel))
            }
            other => panic!("unknown topology {other:?}"),
        };
        Self {
            server,
            companion,
            topology,
        }
    }

    /// Returns the URL that clients connect to.
    #[must_use]
    pub fn url(&self) -> String {
        let url = self.server.url();
        let other = self.companion.as_ref().map_or(0, Server::port);
        match self.topology.as_str() {
            "cluster" => url.replace("redis:", "redis-cluster:"),
            // List the replica first, to catch a client that assumes the first host is the master.
            "replicas" => url.replace("//", &format!("//127.0.0.1:{other},")),
            "sentinel" => format!("redis-sentinel://127.0.0.1:{other}/locks"),
            _ => url,
        }
    }
}

impl Deref for TestServer {
    type Target = Server;

    fn deref(&self) -> &Server {
        &self.server
    }
}

impl DerefMut for TestServer {
    fn deref_mut(&mut self) -> &mut Server {
        &mut self.server
    }
}
