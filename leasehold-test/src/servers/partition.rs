//! A network partition that separates a master and some of its clients from all others.
//!
//! The master moves to another port, which only a proxy knows. The clients on its side connect
//! through that proxy, and through one for each sentinel or other cluster node. They also log in as
//! their own user, so that the master can close every other connection.

use redis::aio::MultiplexedConnection;

use super::port::CLUSTER_BUS_OFFSET;
use crate::group::SERVICE;
use crate::proxy::{Direction, Flow};
use crate::server::query;
use crate::{Group, Port, Proxy, Server, eventually};

/// The name and the password of the user on the master's side.
const USER: &str = "inside";

/// The master's side of a partition. It needs a server that can change its port: Redis 7 or later.
///
/// A cluster must have one shard, and run Valkey with the `DEBUG` command.
#[derive(Debug)]
pub struct Partition {
    /// The master's index in its group.
    master: usize,
    public_port: u16,
    hidden_port: Port,
    /// A connection to the master that outlasts the change of its port.
    control: MultiplexedConnection,
    master_proxy: Proxy,
    sentinel_proxies: Vec<Proxy>,
    /// The port and the proxy of each other node, if the servers form a cluster.
    node_proxies: Vec<(u16, Proxy)>,
}

impl Partition {
    /// Starts the proxies for the current master of `group`. Nothing is cut off yet.
    pub async fn prepare(group: &Group) -> Self {
        let password = format!(">{USER}");
        for server in &group.servers {
            let user = ["ACL", "SETUSER", USER, "on", &password, "~*", "&*", "+@all"];
            server.query::<()>(&user).await;
        }
        let master = group.master().await;
        let public_port = group.servers[master].port();
        let mut control = group.servers[master].connection().await;
        query::<()>(&mut control, &["AUTH", USER, USER]).await;
        let mut sentinel_proxies = vec![];
        for sentinel in &group.sentinels {
            sentinel_proxies.push(Proxy::start(sentinel.port()).await);
        }
        let mut node_proxies = vec![];
        let info: String = query(&mut control, &["INFO", "cluster"]).await;
        if info.contains("cluster_enabled:1") {
            // The master would otherwise derive both from its hidden port.
            for (setting, port) in [
                ("cluster-announce-port", public_port),
                (
                    "cluster-announce-bus-port",
                    public_port + CLUSTER_BUS_OFFSET,
                ),
            ] {
                let announce = ["CONFIG", "SET", setting, &port.to_string()];
                query::<()>(&mut control, &announce).await;
            }
            let ports = group.servers.iter().map(Server::port);
            for port in ports.filter(|port| *port != public_port) {
                node_proxies.push((port, Proxy::start(port).await));
            }
        }
        Self {
            master,
            public_port,
            hidden_port: Port::reserve(),
            control,
            master_proxy: Proxy::start(public_port).await,
            sentinel_proxies,
            node_proxies,
        }
    }

    /// Returns the URL of a client on the master's side.
    #[must_use]
    pub fn url(&self) -> String {
        if self.sentinel_proxies.is_empty() {
            return format!(
                "redis://{USER}:{USER}@{}",
                address(self.master_proxy.port())
            );
        }
        let sentinels = self.sentinel_proxies.iter().map(Proxy::port).map(address);
        let sentinels = sentinels.collect::<Vec<_>>().join(",");
        format!("redis-sentinel://{USER}:{USER}@{sentinels}/{SERVICE}")
    }

    /// Returns the `map_addresses` of a client on the master's side.
    #[must_use]
    pub fn addresses(&self) -> Vec<(String, String)> {
        let nodes = self.node_proxies.iter().map(|(port, proxy)| (*port, proxy));
        let all = nodes.chain([(self.public_port, &self.master_proxy)]);
        Vec::from_iter(all.map(|(port, proxy)| (address(port), address(proxy.port()))))
    }

    /// Returns the proxy through which the clients on the master's side reach it.
    #[must_use]
    pub fn master_proxy(&self) -> &Proxy {
        &self.master_proxy
    }

    /// Cuts the master off from its replicas, the sentinels, and the clients of the other side.
    pub async fn cut_off_master(&mut self) {
        self.set_cluster_flow(Flow::Stopped).await;
        self.move_master(self.hidden_port.number()).await;
        query::<u64>(&mut self.control, &["CLIENT", "KILL", "USER", "default"]).await;
    }

    /// Lets `replica` follow the master that is cut off.
    pub async fn keep_replica(&self, replica: &Server) {
        let login = ["CONFIG", "SET", "masteruser", USER, "masterauth", USER];
        replica.query::<()>(&login).await;
        let port = self.hidden_port.number().to_string();
        replica
            .query::<()>(&["REPLICAOF", "127.0.0.1", &port])
            .await;
        eventually("the replica is connected", async || {
            let info: String = replica.query(&["INFO", "replication"]).await;
            info.contains("master_link_status:up")
        })
        .await;
    }

    /// Cuts the clients on the master's side off from the sentinels, and waits for a failover.
    pub async fn fail_over(&self, group: &Group) {
        self.set_sentinel_flow(Flow::Stopped);
        group.wait_for_failover(self.master).await;
        group.restore_down_after().await;
    }

    /// Ends the partition, and makes the old master a replica of the new one.
    pub async fn heal(&mut self, group: &Group) {
        let new = &group.servers[group.master().await];
        if !self.node_proxies.is_empty() {
            return self.rejoin_cluster(&group.servers[self.master], new).await;
        }
        let demote = ["REPLICAOF", "127.0.0.1", &new.port().to_string()];
        query::<()>(&mut self.control, &demote).await;
        self.move_master(self.public_port).await;
        if self.sentinel_proxies.is_empty() {
            self.master_proxy.set_upstream(new.port());
        }
        self.set_sentinel_flow(Flow::Immediate);
    }

    /// Sets how traffic flows between the clients on the master's side and the sentinels.
    pub fn set_sentinel_flow(&self, flow: Flow) {
        for proxy in &self.sentinel_proxies {
            proxy.set_flow(Direction::Requests, flow);
            proxy.set_flow(Direction::Replies, flow);
        }
    }

    /// Lets the `old` master hear from the `new` one, and waits until it has demoted itself.
    async fn rejoin_cluster(&mut self, old: &Server, new: &Server) {
        self.move_master(self.public_port).await;
        self.set_cluster_flow(Flow::Immediate).await;
        // A node repeats an unanswered ping only on a new link. It would not replace this link by
        // itself while published messages arrive from the new master.
        let id: String = new.query(&["CLUSTER", "MYID"]).await;
        let close_link = ["DEBUG", "CLUSTERLINK", "KILL", "TO", &id];
        old.query::<()>(&close_link).await;
        eventually("the old master is a replica", async || {
            !old.is_master().await
        })
        .await;
    }

    /// Sets whether the master and its clients hear from the other nodes of a cluster.
    async fn set_cluster_flow(&mut self, flow: Flow) {
        if self.node_proxies.is_empty() {
            return;
        }
        let dropped = if flow == Flow::Stopped { "-2" } else { "-1" };
        let filter = ["DEBUG", "DROP-CLUSTER-PACKET-FILTER", dropped];
        query::<()>(&mut self.control, &filter).await;
        for (_, proxy) in &self.node_proxies {
            proxy.set_flow(Direction::Requests, flow);
            proxy.set_flow(Direction::Replies, flow);
        }
    }

    async fn move_master(&mut self, port: u16) {
        let set = ["CONFIG", "SET", "port", &port.to_string()];
        query::<()>(&mut self.control, &set).await;
        self.master_proxy.set_upstream(port);
    }
}

fn address(port: u16) -> String {
    format!("127.0.0.1:{port}")
}
