//! How the costs of one client grow with the number of masters in a cluster.
//!
//! This scenario needs Redis 7.0 or later, or Valkey. It counts, so it needs no optimized build,
//! and ignores `--rounds` and `--seconds`. Each node announces the port of a proxy, which counts
//! the bytes and adds the delay. The URL has one seed.
//!
//! The first lock uses `replicas(1)` and the grace, with one replica for each master. Its time is
//! divided by the round trip, and rounded down.

use std::net::Ipv4Addr;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use leasehold::Client;
use redis::FromRedisValue;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use crate::figures::figure;
use crate::report::{Report, Target};
use crate::run::BoxError;
use crate::server::{Server, free_port, program};

const SLOTS: usize = 16_384;
/// The time between two refreshes of an idle client in a healthy cluster.
const REFRESH_PERIOD: Duration = Duration::from_millis(5_250);
/// This is long, so that CPU time adds little to the time that is divided by it.
const ROUND_TRIP: Duration = Duration::from_millis(200);
const TTL: Duration = Duration::from_secs(5);
const SETUP_TIMEOUT: Duration = Duration::from_secs(120);

pub(crate) async fn measure(report: &mut Report) -> Result<(), BoxError> {
    let (small, large) = (idle_traffic(3).await?, idle_traffic(30).await?);
    report.table(
        "An idle cluster client",
        "The bytes that one client sends and receives per second. The masters have no replicas.",
        "Cluster",
        &["3 masters", "30 masters", "Ratio"],
    );
    let states = ["Healthy", "One slot migrates", "One master has died"];
    for ((state, small), large) in states.into_iter().zip(small).zip(large) {
        report.row(state, &[small, large, large / small].map(figure));
        let metric = format!("{state}: bytes with 30 masters over 3");
        report.target(&metric, Target::AtMost(15.0), &[large / small]);
    }
    let (small, large) = (first_lock(3).await?, first_lock(10).await?);
    report.table(
        "The first lock in a cluster",
        "Round trips from the start of `connect` until `lock` returns.",
        "Settings",
        &["3 masters", "10 masters"],
    );
    report.row("`replicas(1)` and the grace", &[small, large].map(figure));
    let metric = "Additional round trips to the first lock with 10 masters";
    report.target(metric, Target::AtMost(1.0), &[large - small]);
    Ok(())
}

/// Returns the bytes per second in a healthy cluster, during a migration, and after a master has died.
async fn idle_traffic(masters: usize) -> Result<[f64; 3], BoxError> {
    let link = Arc::default();
    let mut nodes = start_cluster(masters, 0, &link).await?;
    let client = Client::connect(&nodes[0].url()).await?;
    sleep(REFRESH_PERIOD * 3 / 2).await;
    let healthy = link.bytes_per_second(REFRESH_PERIOD * 4).await;

    let (source, target) = (&nodes[0], &nodes[1]);
    for (node, state, other) in [(target, "IMPORTING", source), (source, "MIGRATING", target)] {
        let other = other.id().await?;
        let () = node.cluster(&format!("SETSLOT 0 {state} {other}")).await?;
    }
    sleep(REFRESH_PERIOD).await;
    let migrating = link.bytes_per_second(Duration::from_secs(10)).await;
    for node in [source, target] {
        let () = node.cluster("SETSLOT 0 STABLE").await?;
    }
    sleep(Duration::from_secs(1)).await;

    drop(nodes.pop());
    // After this time, an idle client slows down.
    let failed = link.bytes_per_second(Duration::from_secs(10)).await;
    client.close().await;
    Ok([healthy, migrating, failed])
}

/// Returns the fewest round trips that one of three new clients needs for its first lock.
async fn first_lock(masters: usize) -> Result<f64, BoxError> {
    let link = Arc::default();
    let nodes = start_cluster(masters, masters, &link).await?;
    let lock_once = async || {
        let started = Instant::now();
        let builder = Client::builder().replicas(1).failover_grace(TTL);
        let client = builder.connect(&nodes[0].url()).await?;
        let guard = client.mutex("lock:first").ttl(TTL).lock().await?;
        let elapsed = started.elapsed();
        guard.release().await?;
        client.close().await;
        Ok::<_, BoxError>(elapsed)
    };
    // This waits for the end of the first grace, and loads the scripts.
    lock_once().await?;
    link.is_delayed.store(true, Ordering::Relaxed);
    let mut shortest = Duration::MAX;
    for _ in 0..3 {
        shortest = shortest.min(lock_once().await?);
    }
    Ok(shortest.div_duration_f64(ROUND_TRIP).floor())
}

/// Returns the masters, followed by one replica for each of the first `replicas` of them.
async fn start_cluster(
    masters: usize,
    replicas: usize,
    link: &Arc<Link>,
) -> Result<Vec<Node>, BoxError> {
    let mut nodes = vec![];
    for epoch in 1..=masters + replicas {
        let node = Node::start(link).await?;
        let () = node.cluster(&format!("SET-CONFIG-EPOCH {epoch}")).await?;
        nodes.push(node);
    }
    for (index, node) in nodes.iter().enumerate() {
        if index < masters {
            let (first, last) = (index * SLOTS / masters, (index + 1) * SLOTS / masters - 1);
            let add = format!("ADDSLOTSRANGE {first} {last}");
            let () = node.cluster(&add).await?;
        }
        for other in &nodes[..index] {
            let meet = format!("MEET 127.0.0.1 {} {}", other.port, other.bus_port);
            let () = node.cluster(&meet).await?;
        }
    }
    wait_for_all(&nodes, async |node| {
        let known: String = node.cluster("NODES").await?;
        Ok(known.matches("master").count() == nodes.len() && !known.contains("handshake"))
    })
    .await?;
    for (replica, master) in nodes[masters..].iter().zip(&nodes) {
        let master = master.id().await?;
        let () = replica.cluster(&format!("REPLICATE {master}")).await?;
    }
    wait_for_all(&nodes, async |node| {
        let known: String = node.cluster("NODES").await?;
        let state: String = node.cluster("INFO").await?;
        let replication = node.server.info("replication").await?;
        Ok(known.matches("slave").count() == replicas
            && state.contains("cluster_state:ok")
            && !replication.contains("master_link_status:down"))
    })
    .await?;
    Ok(nodes)
}

async fn wait_for_all(
    nodes: &[Node],
    is_ready: impl AsyncFn(&Node) -> Result<bool, BoxError>,
) -> Result<(), BoxError> {
    let deadline = Instant::now() + SETUP_TIMEOUT;
    for node in nodes {
        while !is_ready(node).await? {
            if Instant::now() > deadline {
                return Err(format!("the cluster was not ready within {SETUP_TIMEOUT:?}").into());
            }
            sleep(Duration::from_millis(100)).await;
        }
    }
    Ok(())
}

/// A cluster node that announces the port of a proxy, which clients and replicas therefore use.
struct Node {
    server: Server,
    port: u16,
    bus_port: u16,
    _proxy: JoinSet<()>,
}

impl Node {
    async fn start(link: &Arc<Link>) -> Result<Self, BoxError> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let (port, bus_port) = (listener.local_addr()?.port(), free_port()?);
        let options = format!(
            "--cluster-enabled yes --cluster-port {bus_port} --cluster-announce-ip 127.0.0.1 \
             --cluster-announce-port {port} --cluster-announce-bus-port {bus_port} \
             --repl-diskless-sync-delay 0"
        );
        let mut command = Command::new(program());
        command.args(options.split_whitespace());
        let server = Server::start_with(command).await?;
        let upstream = redis::parse_redis_url(server.url()).and_then(|url| url.port());
        let upstream = upstream.ok_or("the server's URL has no port")?;
        let mut proxy = JoinSet::new();
        proxy.spawn(Arc::clone(link).serve(listener, upstream));
        Ok(Self {
            server,
            port,
            bus_port,
            _proxy: proxy,
        })
    }

    fn url(&self) -> String {
        format!("redis-cluster://127.0.0.1:{}", self.port)
    }

    async fn id(&self) -> Result<String, BoxError> {
        self.cluster("MYID").await
    }

    /// Runs a subcommand of `CLUSTER`, without passing the proxy.
    async fn cluster<T: FromRedisValue>(&self, words: &str) -> Result<T, BoxError> {
        let mut command = redis::cmd("CLUSTER");
        command.arg(Vec::from_iter(words.split(' ')));
        Ok(command.query_async(&mut self.server.connection()).await?)
    }
}

/// What the proxies of one cluster share.
#[derive(Default)]
struct Link {
    bytes: AtomicUsize,
    is_delayed: AtomicBool,
}

impl Link {
    async fn bytes_per_second(&self, duration: Duration) -> f64 {
        self.bytes.store(0, Ordering::Relaxed);
        sleep(duration).await;
        self.bytes.load(Ordering::Relaxed) as f64 / duration.as_secs_f64()
    }

    fn round_trip(&self) -> Duration {
        ROUND_TRIP * u32::from(self.is_delayed.load(Ordering::Relaxed))
    }

    async fn serve(self: Arc<Self>, listener: TcpListener, upstream: u16) {
        let mut connections = JoinSet::new();
        while let Ok((client, _)) = listener.accept().await {
            connections.spawn(Arc::clone(&self).forward(client, upstream));
        }
    }

    async fn forward(self: Arc<Self>, client: TcpStream, upstream: u16) -> std::io::Result<()> {
        // TCP's handshake takes one round trip.
        sleep(self.round_trip()).await;
        let server = TcpStream::connect((Ipv4Addr::LOCALHOST, upstream)).await?;
        client.set_nodelay(true)?;
        server.set_nodelay(true)?;
        let (from_client, to_client) = client.into_split();
        let (from_server, to_server) = server.into_split();
        tokio::join!(
            self.copy(from_client, to_server),
            self.copy(from_server, to_client)
        );
        Ok(())
    }

    /// Reads and writes concurrently, so that the delay of one chunk does not add to the next.
    async fn copy(&self, mut from: OwnedReadHalf, mut to: OwnedWriteHalf) {
        let (sender, mut chunks) = mpsc::unbounded_channel();
        let read = async move {
            let mut buffer = vec![0; 64 * 1024];
            while let Ok(length @ 1..) = from.read(&mut buffer).await {
                self.bytes.fetch_add(length, Ordering::Relaxed);
                let due = Instant::now() + self.round_trip() / 2;
                let _ = sender.send((due, buffer[..length].to_vec()));
            }
        };
        let write = async move {
            while let Some((due, chunk)) = chunks.recv().await {
                sleep_until(due).await;
                if to.write_all(&chunk).await.is_err() {
                    break;
                }
            }
        };
        tokio::join!(read, write);
    }
}
