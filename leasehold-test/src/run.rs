//! One run: workers on a store under a fault, and what their history says.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use tempfile::TempDir;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::history::event::{nanos, tell_stalls};
use crate::history::{History, Log, MACHINE, Tail, Verdict, What};
use crate::time::{TEST_TIMEOUT, soon};
use crate::worker::{COUNTS, HEAP, LATCH, POOL, Plan, Worker};
use crate::{Fleet, Nemesis, Proxy, Random, Server, observer, soak};

/// How many processes work.
const WORKERS: u64 = 3;
/// How late anybody may be on a machine that is busy.
const SLACK: Duration = Duration::from_secs(1);
/// The minimum number of holds in a run.
const MIN_HOLDS: usize = 300;
/// The number of new holds that shows that the workers are making progress.
const PROGRESS_HOLDS: usize = 20;
/// How often the workers' logs are read while waiting for progress.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long a worker may take to end.
const PATIENCE: Duration = Duration::from_secs(30);

/// Where the locks of a run are.
#[derive(Debug)]
pub enum Place {
    /// On this machine.
    Local(TempDir),
    /// On a server of its own, to which the workers may get through a proxy.
    Server(Server, Option<Proxy>),
    /// On several servers, one of which is the master.
    Several(Fleet),
}

impl Place {
    fn servers(&self) -> &[Server] {
        match self {
            Self::Local(_) => &[],
            Self::Server(server, _) => std::slice::from_ref(server),
            Self::Several(fleet) => fleet.servers(),
        }
    }
}

/// Workers on a store, with everything that a nemesis needs.
#[derive(Debug)]
pub struct Run {
    /// Of all choices.
    pub random: Random,
    /// The store.
    pub place: Place,
    /// The processes.
    pub workers: Vec<Worker>,
    seed: u64,
    ttl: Duration,
    binary: String,
    dir: PathBuf,
    log: Log,
    /// Has the counters that the locks guard, and no faults.
    resource: Server,
    spawned: u64,
    nemesis: Nemesis,
    /// The number of faults injected so far.
    pub(crate) injected: usize,
    tail: Tail,
}

impl Run {
    /// Starts the workers; `binary` is `env!("CARGO_BIN_EXE_worker")`, `dir` is made anew.
    ///
    /// # Panics
    ///
    /// When something cannot be started.
    pub async fn start(
        binary: &str,
        dir: &Path,
        place: Place,
        ttl: Duration,
        nemesis: Nemesis,
    ) -> Self {
        let cell = dir.file_name().unwrap_or_default();
        let cell = cell.to_string_lossy();
        let seed = Random::seeded(&cell).seed();
        let _ = std::fs::remove_dir_all(dir);
        std::fs::create_dir_all(dir).expect("a history can be written");
        let log = Log::new(dir, "nemesis");
        let about = What::Run {
            seed,
            ttl: nanos(nemesis.recovery_time(ttl)),
            slack: nanos(SLACK),
        };
        log.tell("", 0, about);
        // Mix in the name, so that one seed gives each cell a different workload.
        let mix = |seed, byte| Random::fixed(seed ^ u64::from(byte)).number();
        let mut random = Random::fixed(cell.bytes().fold(seed, mix));
        let seed = random.number();
        let mut run = Self {
            random,
            place,
            workers: vec![],
            seed,
            ttl,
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

    /// A client, once there is a master that takes one.
    pub(crate) async fn client(&self) -> leasehold::Client {
        let mut client = None;
        soon(PATIENCE, "the store is there", async || {
            client = leasehold::Client::connect(&self.url()).await.ok();
            client.is_some()
        })
        .await;
        client.expect("it was made")
    }

    /// Puts the counts there that the workers change.
    async fn set_counts(&self) {
        let client = self.client().await;
        let permits = client.semaphore(HEAP.0).try_set_permits(HEAP.1).await;
        let latch = client.latch(LATCH.0).try_set(LATCH.1).await;
        let set = permits.expect("it can be set") && latch.expect("it can be set");
        assert!(set, "the store is new");
        client.close().await;
        for (lock, step) in [
            (HEAP.0, HEAP.1.into()),
            (LATCH.0, LATCH.1.cast_signed()),
            (POOL.0, POOL.1.cast_signed()),
        ] {
            let answered = true;
            self.log.tell(lock, 0, What::Changed { step, answered });
        }
    }

    /// Records an acknowledged count-down of the latch by the nemesis.
    pub(crate) fn record_count_down(&self) {
        let (step, answered) = (-1, true);
        self.log.tell(LATCH.0, 0, What::Changed { step, answered });
    }

    /// Tells what has become of them, and how many permits with leases can be had.
    async fn read_counts(&self) {
        let client = self.client().await;
        let heap = client.semaphore(HEAP.0).available_permits().await;
        let latch = client.latch(LATCH.0).count().await;
        let pool = client.permit_semaphore(POOL.0);
        let _ = pool.try_set_permits(POOL.1).await;
        let all = u16::try_from(POOL.1).expect("they are few");
        let all = pool.try_acquire_many_for(all, self.recovery()).await;
        let had = all.expect("the store answers").map_or(0, |_all| POOL.1);
        client.close().await;
        let latch = latch.expect("the store answers");
        for (lock, count) in [
            (HEAP.0, heap.expect("the store answers")),
            (LATCH.0, latch.cast_signed()),
            (POOL.0, had.cast_signed()),
        ] {
            self.log.tell(lock, 0, What::Counted { count });
        }
    }

    /// Starts one more worker.
    pub fn spawn(&mut self) {
        self.spawned += 1;
        let name = format!("worker-{}", self.spawned);
        let worker = name.clone();
        self.log.tell("", 0, What::Started { worker });
        let plan = Plan {
            name,
            url: self.url(),
            resource: self.resource.url(),
            history: self.dir.clone(),
            seed: self.seed.wrapping_add(self.spawned),
            tasks: self.random.between(2, 12),
            threads: 1 + usize::from(self.spawned.is_multiple_of(2)),
            ttl: self.ttl,
            outlasts: self.nemesis != Nemesis::Nothing,
        };
        self.workers.push(Worker::spawn(&self.binary, plan));
    }

    /// Where the locks are.
    #[must_use]
    pub fn url(&self) -> String {
        match &self.place {
            Place::Local(dir) => format!("local:{}", dir.path().join("locks").display()),
            Place::Server(_, Some(proxy)) => proxy.url(),
            Place::Server(server, None) => server.url(),
            Place::Several(fleet) => fleet.url(),
        }
    }

    /// Tells that a fault begins or ends.
    pub fn tell(&self, name: &str, victim: &str, begins: bool) {
        let (name, victim) = (name.to_owned(), victim.to_owned());
        self.log.tell(
            "",
            0,
            What::Fault {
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
    pub async fn judge(mut self, goal: fn(&History) -> bool) -> Verdict {
        let mut observing = JoinSet::new();
        let machine = Arc::new(Log::new(&self.dir, MACHINE));
        tell_stalls(&machine);
        for (number, server) in self.place.servers().iter().enumerate() {
            let log = Log::new(&self.dir, &format!("observer-{number}"));
            observing.spawn(observer::observe(server.url(), log));
        }
        let outcome = self.inject_faults(goal).await;
        let mut ending = JoinSet::new();
        for worker in std::mem::take(&mut self.workers) {
            ending.spawn(worker.end(PATIENCE));
        }
        ending.join_all().await;
        observing.shutdown().await;
        drop(machine);
        self.read_counts().await;
        if let Place::Server(_, Some(proxy)) = &self.place {
            // It keeps connections whose clients are gone.
            proxy.cut_all();
        }
        let left = self.left().await;
        self.log.tell("", 0, What::Rest { left });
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
        let min_faults = self.nemesis.min_faults(&self.place);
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
                self.nemesis.strike(self).await;
            } else {
                self.nemesis.provoke_violation(self).await;
            }
            self.injected += 1;
            self.read_logs();
        }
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
        let deadline = Instant::now() + PATIENCE;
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

    /// Time for all to recover, and some more in which nothing excuses them.
    fn recovery(&self) -> Duration {
        self.nemesis.recovery_time(self.ttl) + SLACK * 2
    }

    /// What is left once all leases have run out.
    async fn left(&self) -> Vec<String> {
        let expiry = Instant::now() + self.ttl + SLACK;
        loop {
            // Only a scan that starts after the expiry can report a leak, however long it takes.
            let expired = Instant::now() > expiry;
            let mut left = vec![];
            match &self.place {
                Place::Local(_) => left = held(&self.url()).await,
                Place::Server(server, _) => left = remains(server).await,
                // What replicas have is what their masters had.
                Place::Several(fleet) => {
                    for master in fleet.masters().await {
                        left.extend(remains(&fleet.servers()[master]).await);
                    }
                }
            }
            if left.is_empty() || expired {
                return left;
            }
            sleep(Duration::from_millis(50)).await;
        }
    }
}

/// Keys, channels and connections of ours at a server, but for the counters of tokens and what is
/// remembered of requests for a minute.
async fn remains(server: &Server) -> Vec<String> {
    let mut left = server.keys().await;
    let kept = ["redisson_lock_token:", "leasehold_once:"];
    let stays = |key: &str| COUNTS.contains(&key) || kept.iter().any(|kept| key.starts_with(kept));
    left.retain(|key| !stays(key));
    left.extend(server.channels().await);
    // That of the sentinels.
    left.retain(|name| name != "__sentinel__:hello");
    let clients: String = server.query(&["CLIENT", "LIST"]).await;
    let ours = clients
        .lines()
        .filter(|line| line.contains("name=leasehold"));
    left.extend(ours.map(str::to_owned));
    left
}

/// The locks that are held on this machine.
async fn held(url: &str) -> Vec<String> {
    let client = leasehold::Client::connect(url).await;
    let client = client.expect("the directory is sound");
    let list = client.list("*").await.expect("the directory can be read");
    let names = list.into_iter().map(|status| status.name);
    names
        .filter(|name| !COUNTS.contains(&name.as_str()))
        .collect()
}
