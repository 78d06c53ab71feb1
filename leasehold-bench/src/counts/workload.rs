//! The workloads that are counted, and the child process that runs one under Valgrind.

use std::net::SocketAddr;
use std::process::Command;

use leasehold::{Client, RedLock, Wire, blocking};
use rslock::LockManager;
use serde::{Deserialize, Serialize};
use tokio::task::spawn_blocking;

use super::features::Feature;
use super::lockstep::Lockstep;
use crate::contender::{Contender, join_all, label_with_tasks};
use crate::minimal::Minimal;
use crate::run::BoxError;
use crate::server::Server;

/// The function that the client calls before and after the counted ops. It is in the C library,
/// because release builds have no symbols.
pub(super) const CLIENT_MARKER: &str = "getppid";
/// The function that the server calls before and after the counted ops.
pub(super) const SERVER_MARKER: &str = "echoCommand";

const WARM_UP_OPS_PER_TASK: usize = 20;
const MAJORITY_SERVERS: usize = 3;
const SOLE_NAME: &str = "lock:count:00000";

#[derive(Clone, Copy, Debug, PartialEq, Deserialize, Serialize)]
pub(super) enum Lock {
    Hash,
    Plain,
    FencedHash,
    FencedPlain,
    Dropped,
    Cluster,
    MinimalHash,
    MinimalPlain,
    Rslock,
    Redissun,
    Async(Feature),
    Blocking(Feature),
    /// All tasks share one name.
    ContendedFair,
    /// Only the first of its servers is counted.
    Majority,
    BlockingMajority,
}

impl Lock {
    pub(super) const ALL: [Self; 10] = [
        Self::Hash,
        Self::Plain,
        Self::FencedHash,
        Self::FencedPlain,
        Self::Dropped,
        Self::Cluster,
        Self::MinimalHash,
        Self::MinimalPlain,
        Self::Rslock,
        Self::Redissun,
    ];

    fn label(self) -> &'static str {
        match self {
            Self::Hash => "`Mutex`, hash format",
            Self::Plain => "`Mutex`, plain format",
            Self::FencedHash => "fenced `Mutex`, hash format",
            Self::FencedPlain => "fenced `Mutex`, plain format",
            Self::Dropped => "`Mutex`, dropped guard",
            Self::Cluster => "`Mutex`, Cluster",
            Self::MinimalHash => "minimal client, hash format",
            Self::MinimalPlain => "minimal client, plain format",
            Self::Rslock => "rslock",
            Self::Redissun => "redissun",
            Self::Async(feature) | Self::Blocking(feature) => feature.label(),
            Self::ContendedFair => "`FairMutex`, one name",
            Self::Majority | Self::BlockingMajority => "`RedLock` of three, one server",
        }
    }

    /// Returns `true` if the page has the lock's rows.
    pub(super) fn is_published(self) -> bool {
        match self {
            Self::Hash | Self::FencedHash | Self::Cluster | Self::Rslock | Self::Redissun => true,
            Self::Async(_) | Self::ContendedFair | Self::Majority => true,
            Self::Plain | Self::FencedPlain | Self::Dropped => false,
            Self::MinimalHash | Self::MinimalPlain => false,
            Self::Blocking(_) | Self::BlockingMajority => false,
        }
    }

    pub(super) fn is_majority(self) -> bool {
        matches!(self, Self::Majority | Self::BlockingMajority)
    }

    fn wire(self) -> Wire {
        match self {
            Self::Plain | Self::FencedPlain | Self::MinimalPlain => Wire::Plain,
            _ => Wire::Redisson,
        }
    }
}

/// Tasks that share one client. Each has its own lock name, unless the lock is contended.
#[derive(Clone, Copy, Debug, PartialEq, Deserialize, Serialize)]
pub(super) struct Workload {
    pub(super) lock: Lock,
    pub(super) tasks: usize,
    /// Excludes the warm-up.
    pub(super) ops_per_task: usize,
}

impl Workload {
    pub(super) const fn one_task(lock: Lock) -> Self {
        Self {
            lock,
            tasks: 1,
            ops_per_task: 500,
        }
    }

    pub(super) const fn many_tasks(lock: Lock) -> Self {
        Self {
            lock,
            tasks: 64,
            ops_per_task: 50,
        }
    }

    /// Returns the workloads of all features. They run without the roster, whose readings depend on the time.
    pub(super) fn features() -> impl Iterator<Item = Self> {
        let features = Feature::ALL.map(|(feature, _)| feature);
        let locks = [Lock::Async, Lock::Blocking]
            .into_iter()
            .flat_map(move |api| features.map(api));
        let contended = Self {
            tasks: 16,
            ..Self::many_tasks(Lock::ContendedFair)
        };
        let locks = locks.chain([Lock::Majority, Lock::BlockingMajority]);
        locks.map(Self::one_task).chain([contended])
    }

    pub(super) fn label(self) -> String {
        match self.lock {
            Lock::Blocking(_) | Lock::BlockingMajority => {
                format!("1 thread, {}", self.lock.label())
            }
            lock => label_with_tasks(self.tasks, lock.label()),
        }
    }

    pub(super) fn ops(self) -> f64 {
        (self.tasks * self.ops_per_task) as f64
    }

    /// Runs the workload in a child process. `command` must start this program.
    pub(super) fn run_in(self, mut command: Command, relay: &Lockstep) -> Result<(), BoxError> {
        command
            .env("TOKIO_WORKER_THREADS", "1")
            .arg("workload")
            .arg(relay.address()?.to_string())
            .arg(serde_json::to_string(&self)?);
        relay.run(&mut command)
    }

    async fn run(self, address: SocketAddr) -> Result<(), BoxError> {
        let mut servers = vec![Server::at(format!("redis://{address}/")).await?];
        while self.lock.is_majority() && servers.len() < MAJORITY_SERVERS {
            servers.push(Server::start_durable().await?);
        }
        let (ops, server) = (self.connect(&servers).await?, &servers[0]);
        ops.run(WARM_UP_OPS_PER_TASK).await?;
        call_server_marker(server).await?;
        call_client_marker();
        ops.run(self.ops_per_task).await?;
        call_client_marker();
        call_server_marker(server).await
    }

    async fn connect(self, servers: &[Server]) -> Result<Ops, BoxError> {
        let server = &servers[0];
        let (url, wire) = (server.url(), self.lock.wire());
        let bare = format!("{url}?failover_grace=off");
        Ok(Ops::Contenders(match self.lock {
            Lock::Hash | Lock::Plain => {
                let client = Client::connect(url).await?;
                self.contenders(|name| Contender::Mutex(client.clone(), name, wire))
            }
            Lock::FencedHash | Lock::FencedPlain => {
                let client = Client::connect(url).await?;
                self.contenders(|name| Contender::Fenced(client.clone(), name, wire))
            }
            Lock::Dropped => {
                let client = Client::connect(url).await?;
                self.contenders(|name| Contender::Dropped(client.clone(), name, wire))
            }
            Lock::Cluster => {
                let client = Client::connect(&url.replace("redis:", "redis-cluster:")).await?;
                self.contenders(|name| Contender::Mutex(client.clone(), name, wire))
            }
            Lock::MinimalHash | Lock::MinimalPlain => {
                let client = Minimal::connect(server, wire).await?;
                self.contenders(|name| Contender::Minimal(client.clone(), name))
            }
            Lock::Rslock => {
                let manager = LockManager::new(vec![url]);
                self.contenders(|name| Contender::Rslock(manager.clone(), name))
            }
            Lock::Redissun => self.contenders(Contender::redissun(url).await?),
            Lock::Majority | Lock::BlockingMajority => return self.connect_majority(servers).await,
            Lock::ContendedFair => {
                let client = Client::connect(&bare).await?;
                self.contenders(|_| Contender::Fair(client.fair_mutex(SOLE_NAME)))
            }
            Lock::Async(feature) => return Ok(Ops::Async(feature, Client::connect(&bare).await?)),
            Lock::Blocking(feature) => {
                let client = spawn_blocking(move || blocking::Client::connect(&bare)).await??;
                return Ok(Ops::Blocking(feature, client));
            }
        }))
    }

    async fn connect_majority(self, servers: &[Server]) -> Result<Ops, BoxError> {
        let urls = Vec::from_iter(
            servers
                .iter()
                .map(|it| format!("{}?failover_grace=off", it.url())),
        );
        Ok(if self.lock == Lock::Majority {
            let mut clients = vec![];
            for url in &urls {
                clients.push(Client::connect(url).await?);
            }
            let lock = RedLock::new(&clients, SOLE_NAME);
            Ops::Contenders(vec![Contender::RedLock(lock)])
        } else {
            let connect = move || {
                urls.iter()
                    .map(|it| blocking::Client::connect(it))
                    .collect()
            };
            let clients: Result<Vec<_>, _> = spawn_blocking(connect).await?;
            Ops::BlockingMajority(blocking::RedLock::new(&clients?, SOLE_NAME))
        })
    }

    /// Gives each task a lock name of 16 bytes.
    fn contenders(self, lock: impl Fn(String) -> Contender) -> Vec<Contender> {
        let names = (0..self.tasks).map(|task| format!("lock:count:{task:05}"));
        names.map(lock).collect()
    }
}

/// Runs a workload, given as JSON, as the child process.
pub(crate) async fn run(address: SocketAddr, workload: &str) -> Result<(), BoxError> {
    let workload: Workload = serde_json::from_str(workload)?;
    // If the main thread spawned the tasks, it would race with the worker.
    tokio::spawn(workload.run(address)).await?
}

/// A connected workload.
enum Ops {
    /// One for each task.
    Contenders(Vec<Contender>),
    Async(Feature, Client),
    Blocking(Feature, blocking::Client),
    BlockingMajority(blocking::RedLock),
}

impl Ops {
    async fn run(&self, ops_per_task: usize) -> Result<(), BoxError> {
        match self {
            Self::Contenders(contenders) => {
                let spawn = |contender: &Contender| {
                    let mut ops = 0..ops_per_task;
                    contender.clone().run_while(move || ops.next().is_some())
                };
                join_all(contenders.iter().map(spawn).collect()).await?;
            }
            Self::Async(feature, client) => {
                for _ in 0..ops_per_task {
                    feature.run(client, SOLE_NAME).await?;
                }
            }
            Self::Blocking(feature, client) => {
                let (feature, client) = (*feature, client.clone());
                let op = move |_| feature.run_blocking(&client, SOLE_NAME);
                spawn_blocking(move || (0..ops_per_task).try_for_each(op)).await??;
            }
            Self::BlockingMajority(lock) => {
                let lock = lock.clone();
                let op = move |_| lock.lock()?.release();
                spawn_blocking(move || (0..ops_per_task).try_for_each(op)).await??;
            }
        }
        Ok(())
    }
}

fn call_client_marker() {
    std::hint::black_box(std::os::unix::process::parent_id());
}

async fn call_server_marker(server: &Server) -> Result<(), BoxError> {
    server.execute(&["ECHO", "marker"]).await
}
