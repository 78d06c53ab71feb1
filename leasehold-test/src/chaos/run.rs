//! A chaos run: starts workers on a store, injects faults, and checks the history.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use leasehold::OptionalExtension;
use tempfile::TempDir;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::observer;
use crate::history::event::{nanos, record_stalls};
use crate::history::{EventKind, History, Log, MACHINE, Tail, Verdict};
use crate::time::{TEST_TIMEOUT, eventually_within};
use crate::worker::{COUNTS, LATCH, PERMITS, Plan, SEMAPHORE, Worker};
use crate::{Deployment, Nemesis, Proxy, Random, Server, soak};

/// The number of worker processes.
const WORKERS: u64 = 3;
/// The scheduling delay tolerated on a busy machine.
const SLACK: Duration = Duration::from_secs(1);
/// The minimum number of holds in a run.
const MIN_HOLDS: usize = 300;
/// The number of new holds that shows that the workers are making progress.
const PROGRESS_HOLDS: usize = 20;
/// How often the workers' logs are read while waiting for progress.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The hang guard for connecting, making progress and stopping a worker.
const STEP_TIMEOUT: Duration = Duration::from_secs(30);
/// The key that the failover grace keeps on each master. In a cluster, a hash tag follows it.
const ERA_MARKER: &str = "leasehold:era";

/// The store that a run uses.
#[derive(Debug)]
pub enum Store {
    /// The local store.
    Local(TempDir),
    /// A single server, optionally behind a proxy.
    Server(Server, Option<Proxy>),
    /// A replicated deployment.
    Replicated(Deployment),
}

impl Store {
    /// Returns the URL that clients connect to.
    #[must_use]
    pub fn url(&self) -> String {
        match self {
            Self::Local(dir) => format!("local:{}", dir.path().join("locks").display()),
            Self::Server(_, Some(proxy)) => proxy.url(),
            Self::Server(server, None) => server.url(),
            Self::Replicated(deployment) => deployment.url(),
        }
    }

    fn servers(&self) -> &[Server] {
        match self {
            Self::Local(_) => &[],
            Self::Server(server, _) => std::slice::from_ref(server),
            Self::Replicated(deployment) => deployment.servers(),
        }
    }
}

/// The `failover_grace` of the workers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protection {
    /// They have no setting.
    Default,
    /// They turn the protection off.
    Off,
    /// They have this longest lease.
    Grace(Duration),
}

/// The workers and the store of one chaos run.
#[derive(Debug)]
pub struct Run {
    /// The source of all random choices.
    pub random: Random,
    /// The store.
    pub store: Store,
    /// The worker processes.
    pub workers: Vec<Worker>,
    seed: u64,
    ttl: Duration,
    protection: Protection,
    replicas: u32,
    binary: String,
    dir: PathBuf,
    log: Log,
    /// A fault-free server with the counters that the locks protect.
    resource: Server,
    spawned: u64,
    nemesis: Nemesis,
    /// The number of faults injected so far.
    pub(crate) injected: usize,
    tail: Tail,
}

impl Run {
    /// Starts the workers. `binary` is `env!("CARGO_BIN_EXE_worker")`, and `dir` is recreated.
    ///
    /// # Panics
    ///
    /// If a process cannot be started.
    pub async fn start(
        binary: &str,
        dir: &Path,
        store: Store,
        ttl: Duration,
        nemesis: Nemesis,
    ) -> Self {
        Self::start_with(binary, dir, store, ttl, nemesis, Protection::Default, 0).await
    }

    /// Like [`start`](Self::start), with the workers' `failover_grace` and `replicas`.
    ///
    /// # Panics
    ///
    /// If a process cannot be started.
    pub async fn start_with(
        binary: &str,
        dir: &Path,
        store: Store,
        ttl: Duration,
        nemesis: Nemesis,
        protection: Protection,
        replicas: u32,
    ) -> Self {
        let cell = dir.file_name().unwrap_or_default();
        let cell = cell.to_string_lossy();
        let seed = Random::seeded(&cell).seed();
        let _ = std::fs::remove_dir_all(dir);
        std::fs::create_dir_all(dir).expect("failed to write the history");
        let log = Log::new(dir, "nemesis");
        let parameters = EventKind::Run {
            seed,
            ttl: nanos(nemesis.recovery_time(ttl)),
            slack: nanos(SLACK),
        };
        log.record("", 0, parameters);
        // Mix in the name, so that one seed gives each cell a different workload.
        let mix = |seed, byte| Random::fixed(seed ^ u64::from(byte)).number();
        let mut random = Random::fixed(cell.bytes().fold(seed, mix));
        let seed = random.number();
        let mut run = Self {
            random,
            store,
            workers: vec![],
            seed,
            ttl,
            protection,
            replicas,
            binary: binary.to_owned(),
            dir: dir.to_owned(),
            log,
            resource: Server::start().await,
            spawned: 0,
            nemesis,
            injected: 0,
            tail: Tail::default(),
        };
        run.set_counts().await;
        for _ in 0..WORKERS {
            run.spawn();
        }
        run
    }

    /// Connects a client, retrying until a master is available.
    pub(crate) async fn client(&self) -> leasehold::Client {
        let mut client = None;
        eventually_within(STEP_TIMEOUT, "the store accepts connections", async || {
            client = leasehold::Client::connect(&self.url()).await.ok();
            client.is_some()
        })
        .await;
        client.expect("no client after connecting")
    }

    /// Initializes the semaphore and the latch, and records the initial counts.
    async fn set_counts(&self) {
        let client = self.client().await;
        let permits = client
            .counting_semaphore(SEMAPHORE.0)
            .try_set_permits(SEMAPHORE.1)
            .await;
        let latch = client.latch(LATCH.0).try_set(LATCH.1).await;
        let set = permits.expect("semaphore setup failed") && latch.expect("latch setup failed");
        assert!(set, "the store is not empty");
        client.close().await;
        for (lock, delta) in [
            (SEMAPHORE.0, SEMAPHORE.1.into()),
            (LATCH.0, LATCH.1.cast_signed()),
            (PERMITS.0, PERMITS.1.cast_signed()),
        ] {
            let acknowledged = true;
            self.log.record(
                lock,
                0,
                EventKind::Updated {
                    delta,
                    acknowledged,
                },
            );
        }
    }

    /// Records an acknowledged count-down of the latch by the nemesis.
    pub(crate) fn record_count_down(&self) {
        let (delta, acknowledged) = (-1, true);
        self.log.record(
            LATCH.0,
            0,
            EventKind::Updated {
                delta,
                acknowledged,
            },
        );
    }

    /// Records the final counts, and whether all leased permits can be acquired.
    async fn read_counts(&self) {
        let client = self.client().await;
        let permits = client
            .counting_semaphore(SEMAPHORE.0)
            .available_permits()
            .await;
        let latch = client.latch(LATCH.0).count().await;
        let pool = client.permit_semaphore(PERMITS.0);
        let _ = pool.try_set_permits(PERMITS.1).await;
        let all = u16::try_from(PERMITS.1).expect("count out of range");
        let all = pool
            .try_acquire_many_for(all, self.recovery())
            .await
            .optional();
        let acquired = all
            .expect("permit acquire failed")
            .map_or(0, |_all| PERMITS.1);
        client.close().await;
        let latch = latch.expect("failed to read the latch");
        for (lock, count) in [
            (SEMAPHORE.0, permits.expect("failed to read the semaphore")),
            (LATCH.0, latch.cast_signed()),
            (PERMITS.0, acquired.cast_signed()),
        ] {
            self.log.record(lock, 0, EventKind::FinalCount { count });
        }
    }

    /// Starts one more worker.
    pub fn spawn(&mut self) {
        self.spawn_with(self.url(), vec![]);
    }

    /// Starts one more worker, with its own URL and `map_addresses`.
    pub fn spawn_with(&mut self, url: String, addresses: Vec<(String, String)>) {
        self.spawned += 1;
        let name = format!("worker-{}", self.spawned);
        let worker = name.clone();
        self.log.record("", 0, EventKind::Started { worker });
        let (url, failover_grace) = match self.protection {
            Protection::Default => (url, None),
            Protection::Off => (url + "?failover_grace=off", None),
            Protection::Grace(longest_lease) => (url, Some(longest_lease)),
        };
        let plan = Plan {
            name,
            url,
            resource: self.resource.url(),
            history: self.dir.clone(),
            seed: self.seed.wrapping_add(self.spawned),
            tasks: self.random.between(2, 12),
            threads: 1 + usize::from(self.spawned.is_multiple_of(2)),
            ttl: self.ttl,
            outlasts: self.nemesis != Nemesis::NoFault,
            failover_grace,
            replicas: self.replicas,
            addresses,
        };
        self.workers.push(Worker::spawn(&self.binary, plan));
    }

    /// Returns the URL that the workers connect to.
    #[must_use]
    pub fn url(&self) -> String {
        self.store.url()
    }

    /// Records the start or end of a fault.
    pub fn record_fault(&self, name: &str, victim: &str, begins: bool) {
        let (name, victim) = (name.to_owned(), victim.to_owned());
        self.log.record(
            "",
            0,
            EventKind::Fault {
                name,
                victim,
                begins,
            },
        );
    }

    /// Injects faults, lets the workers recover and exit, and checks the history.
    ///
    /// Injection continues until the run has its minimum number of faults, `SOAK` seconds have
    /// passed, and `goal` is true of the holds that have ended. The workers then continue until the
    /// run has its minimum number of holds.
    ///
    /// # Panics
    ///
    /// If the workers stop making progress, the goal is not reached within [`TEST_TIMEOUT`], or the
    /// server is gone at the end.
    pub async fn execute(self, goal: fn(&History) -> bool) -> Verdict {
        self.execute_with(async |run| run.inject_faults(goal).await)
            .await
    }

    /// Like [`execute`](Self::execute), but `faults` injects the faults instead of the nemesis.
    ///
    /// # Panics
    ///
    /// If `faults` fails, the workers stop making progress, or the server is gone at the end.
    pub async fn execute_with(
        mut self,
        faults: impl AsyncFnOnce(&mut Self) -> Result<(), &'static str>,
    ) -> Verdict {
        let mut observing = JoinSet::new();
        let machine = Arc::new(Log::new(&self.dir, MACHINE));
        record_stalls(&machine);
        for (number, server) in self.store.servers().iter().enumerate() {
            let log = Log::new(&self.dir, &format!("observer-{number}"));
            observing.spawn(observer::observe(server.url(), log));
        }
        let outcome = match faults(&mut self).await {
            Ok(()) => self.wait_for_recovery().await,
            failed => failed,
        };
        let mut ending = JoinSet::new();
        for worker in std::mem::take(&mut self.workers) {
            ending.spawn(worker.stop(STEP_TIMEOUT));
        }
        ending.join_all().await;
        observing.shutdown().await;
        drop(machine);
        self.read_counts().await;
        if let Store::Server(_, Some(proxy)) = &self.store {
            // The proxy keeps half-open connections after their clients have exited.
            proxy.disconnect_all();
        }
        let left = self.leftovers().await;
        self.log.record("", 0, EventKind::Leftovers { left });
        let verdict = Verdict::of(&History::read(&self.dir));
        if let Err(reason) = outcome {
            panic!(
                "{reason}; the history is in {}\n{verdict}",
                self.dir.display()
            );
        }
        verdict
    }

    async fn inject_faults(&mut self, goal: fn(&History) -> bool) -> Result<(), &'static str> {
        let workers = self.workers.len();
        self.wait_for(|tail| tail.holders.len() == workers).await?;
        let soak_end = Instant::now() + soak(Duration::ZERO);
        let min_faults = self.nemesis.min_faults(&self.store);
        while self.injected < min_faults
            || Instant::now() < soak_end
            || !goal(&self.tail.completed_holds())
        {
            if Instant::now() > soak_end + TEST_TIMEOUT {
                return Err("timed out before the run reached its goal");
            }
            // A long pause after every tenth fault exposes workers that do not recover.
            if self.injected > 0 && self.injected.is_multiple_of(10) {
                sleep(self.recovery()).await;
            }
            // Every other fault hits active workers. The rest may hit them during recovery.
            if self.injected.is_multiple_of(2) {
                self.wait_for_progress().await?;
            }
            sleep(self.random.up_to(Duration::from_millis(600))).await;
            if self.injected < min_faults || Instant::now() < soak_end {
                self.nemesis.inject(self).await;
            } else {
                self.nemesis.provoke_violation(self).await;
            }
            self.injected += 1;
            self.read_logs();
        }
        Ok(())
    }

    async fn wait_for_recovery(&mut self) -> Result<(), &'static str> {
        sleep(self.recovery()).await;
        loop {
            self.wait_for_progress().await?;
            if self.tail.holds >= MIN_HOLDS {
                return Ok(());
            }
        }
    }

    async fn wait_for_progress(&mut self) -> Result<(), &'static str> {
        self.read_logs();
        let target = self.tail.holds + PROGRESS_HOLDS;
        self.wait_for(|tail| tail.holds >= target).await
    }

    async fn wait_for(&mut self, condition: impl Fn(&Tail) -> bool) -> Result<(), &'static str> {
        let deadline = Instant::now() + STEP_TIMEOUT;
        while !condition(&self.tail) {
            if Instant::now() > deadline {
                return Err("the workers stopped acquiring locks");
            }
            sleep(POLL_INTERVAL).await;
            self.read_logs();
        }
        Ok(())
    }

    fn read_logs(&mut self) {
        for worker in &self.workers {
            self.tail.read(&self.dir, &worker.plan.name);
        }
    }

    /// Returns the recovery time, plus a period in which the checkers excuse nothing.
    fn recovery(&self) -> Duration {
        self.nemesis.recovery_time(self.ttl) + SLACK * 2
    }

    /// Returns what remains in the store after all leases have expired.
    async fn leftovers(&self) -> Vec<String> {
        let expiry = Instant::now() + self.ttl + SLACK;
        loop {
            // Only a scan that starts after the expiry can report a leak, however long it takes.
            let expired = Instant::now() > expiry;
            let mut left = vec![];
            match &self.store {
                Store::Local(_) => left = held_locks(&self.url()).await,
                Store::Server(server, _) => left = server_leftovers(server).await,
                // Replicas only mirror their masters.
                Store::Replicated(deployment) => {
                    for master in deployment.masters().await {
                        left.extend(server_leftovers(&deployment.servers()[master]).await);
                    }
                }
            }
            if matches!(self.protection, Protection::Grace(_)) {
                left.retain(|key| !key.starts_with(ERA_MARKER));
            }
            if left.is_empty() || expired {
                return left;
            }
            sleep(Duration::from_millis(50)).await;
        }
    }
}

/// Returns Leasehold's keys, channels and connections on a server, except for those that are meant
/// to remain: counts, token counters and idempotency keys.
async fn server_leftovers(server: &Server) -> Vec<String> {
    let mut left = server.keys().await;
    let kept = ["redisson_lock_token:", "leasehold_once:"];
    let is_expected =
        |key: &str| COUNTS.contains(&key) || kept.iter().any(|kept| key.starts_with(kept));
    left.retain(|key| !is_expected(key));
    left.extend(server.channels().await);
    // The sentinels' own channel.
    left.retain(|name| name != "__sentinel__:hello");
    let clients: String = server.query(&["CLIENT", "LIST"]).await;
    let ours = clients
        .lines()
        .filter(|line| line.contains("name=leasehold"));
    left.extend(ours.map(str::to_owned));
    left
}

/// Returns the names of the held locks in a local store.
async fn held_locks(url: &str) -> Vec<String> {
    let client = leasehold::Client::connect(url).await;
    let client = client.expect("failed to open the local store");
    let list = client
        .list("*")
        .await
        .expect("failed to read the directory");
    let names = list.into_iter().map(|status| status.name);
    names
        .filter(|name| !COUNTS.contains(&name.as_str()))
        .collect()
}
