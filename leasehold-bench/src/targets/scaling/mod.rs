//! The growth of CPU time when a workload becomes ten times as large.

use std::time::Duration;

use leasehold::{Client, FairMutex, ReadGuard};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::contender::join_all;
use crate::figures::{Spread, column, figure, median_cell, spread_cell};
use crate::process;
use crate::report::{Report, Target};
use crate::run::{BoxError, Run, select};

const FACTOR: u32 = 10;
const MAX_RATIO: f64 = 15.0;
const MAX_ROUNDS: u32 = 5;
/// The time after which a run counts as failed.
const TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Workload {
    Readers,
    FairWaiters,
    Members,
    SemaphoreOps,
}

const WORKLOADS: [(&str, Workload); 4] = [
    ("concurrent readers", Workload::Readers),
    ("canceled fair waiters", Workload::FairWaiters),
    ("multi-lock members", Workload::Members),
    ("`Semaphore` ops", Workload::SemaphoreOps),
];

#[derive(Clone, Copy, Debug)]
enum Store {
    Memory,
    Local,
    Redis,
}

const STORES: [(&str, Store); 3] = [
    ("in-memory store", Store::Memory),
    ("local store", Store::Local),
    ("Redis", Store::Redis),
];

/// One workload on one store.
struct Case {
    label: String,
    workload: Workload,
    store: Store,
    /// The CPU time of the small and the large run in each round, in milliseconds.
    rounds: Vec<(f64, f64)>,
    error: Option<BoxError>,
}

/// Measures the cases whose label contains `filter`. A case that fails misses its target.
pub(crate) async fn measure(run: &Run, report: &mut Report, filter: &str) -> Result<(), BoxError> {
    // The local store needs one descriptor per hold.
    process::raise_descriptor_limit()?;
    let cases = WORKLOADS.into_iter().flat_map(|(name, workload)| {
        STORES.map(|(store_name, store)| Case {
            label: format!("{name}, {store_name}"),
            workload,
            store,
            rounds: vec![],
            error: None,
        })
    });
    let mut cases = select(cases, |case| &case.label, filter)?;
    for _ in 0..run.rounds.min(MAX_ROUNDS) {
        for case in cases.iter_mut().filter(|case| case.error.is_none()) {
            case.error = case.add_round(run).await.err();
        }
    }

    let caption = "CPU time of the client and the server together, at two sizes of a workload.";
    let columns = ["Sizes", "Small (ms)", "Large (ms)", "Ratio (min–max)"];
    report.table("Scaling", caption, "Workload", &columns);
    for case in &cases {
        let sizes = [case.size(), case.size() * FACTOR].map(|size| figure(size.into()));
        let cells = [
            sizes.join(" / "),
            median_cell(case.rounds.iter().map(|(small, _)| *small)),
            median_cell(case.rounds.iter().map(|(_, large)| *large)),
            spread_cell(&case.ratios()),
        ];
        report.row(&case.label, &cells);
    }
    for case in &cases {
        if let Some(error) = &case.error {
            report.note(&format!("The run with {} failed: {error}", case.label));
        }
    }
    let median = |case: &Case| Spread::of(&case.ratios()).map_or(f64::INFINITY, |all| all.median);
    for stores in cases.chunk_by(|a, b| a.workload == b.workload) {
        if let Some(worst) = stores.iter().max_by(|a, b| median(a).total_cmp(&median(b))) {
            let metric = format!("CPU for {FACTOR} × the {} (worst store)", worst.label);
            report.target(&metric, Target::AtMost(MAX_RATIO), &worst.ratios());
        }
    }
    Ok(())
}

impl Case {
    /// Returns the size of the small run.
    fn size(&self) -> u32 {
        match (self.workload, self.store) {
            (Workload::Members, _) => 100,
            (_, Store::Local) => 50,
            _ => 500,
        }
    }

    /// Returns the ratio in each round, or nothing if a run failed.
    fn ratios(&self) -> Vec<f64> {
        match self.error {
            Some(_) => vec![],
            None => column(&self.rounds, |(small, large)| large / small),
        }
    }

    async fn add_round(&mut self, run: &Run) -> Result<(), BoxError> {
        let small = self.cpu_time(run, self.size()).await?;
        let large = self.cpu_time(run, self.size() * FACTOR).await?;
        self.rounds.push((small, large));
        Ok(())
    }

    /// Runs the workload on a new client and returns its CPU time in milliseconds.
    async fn cpu_time(&self, run: &Run, size: u32) -> Result<f64, BoxError> {
        let directory = tempfile::tempdir()?;
        let client = match self.store {
            Store::Memory => Client::memory(),
            Store::Local => {
                let path = directory.path().join("locks");
                Client::connect(&format!("local:{}", path.display())).await?
            }
            Store::Redis => Client::connect(run.server.url()).await?,
        };
        let total = async || {
            // The process's CPU clock lags for threads that are running, so let the workers park.
            sleep(Duration::from_millis(5)).await;
            match self.store {
                Store::Redis => Ok(run.server.cpu_time().await? + process::cpu_time()),
                _ => Ok::<_, BoxError>(process::cpu_time()),
            }
        };
        let spawn = |size| {
            let workload = self.workload.run(client.clone(), run.unique_name(), size);
            tokio::spawn(timeout(TIMEOUT, workload))
        };
        // One-time costs such as loading scripts would inflate the small run and lower the ratio.
        spawn(2).await???;
        let before = total().await?;
        spawn(size).await???;
        let cpu = total().await? - before;
        client.close().await;
        Ok(cpu / 1e3)
    }
}

impl Workload {
    async fn run(self, client: Client, name: String, size: u32) -> Result<(), BoxError> {
        match self {
            Self::Readers => {
                let read = |_| {
                    let lock = client.rw_lock(&name);
                    async move { lock.read().await }
                };
                let guards = join_all((0..size).map(read).collect()).await?;
                join_all(guards.into_iter().map(ReadGuard::release).collect()).await?;
            }
            Self::FairWaiters => {
                let mutex = client.fair_mutex(&name);
                let guard = mutex.lock().await?;
                let wait = |_| {
                    let mutex = mutex.clone();
                    async move { mutex.lock().await }
                };
                let mut waiters: JoinSet<_> = (0..size).map(wait).collect();
                await_queue_length(&mutex, size.into()).await?;
                waiters.shutdown().await;
                await_queue_length(&mutex, 0).await?;
                guard.release().await?;
            }
            Self::Members => {
                let names = (0..size).map(|member| format!("{name}:{member}"));
                client.multi_lock(names).lock().await?.release().await?;
            }
            Self::SemaphoreOps => {
                let semaphore = client.semaphore(&name);
                semaphore.try_set_permits(1).await?;
                for _ in 0..size {
                    semaphore.acquire().await?;
                    semaphore.release().await?;
                }
                semaphore.delete().await?;
            }
        }
        Ok(())
    }
}

/// Polls until the queue has `length` waiters. Polls are rare because their CPU time is counted.
async fn await_queue_length(mutex: &FairMutex, length: u64) -> Result<(), BoxError> {
    let mut interval = Duration::from_millis(25);
    loop {
        sleep(interval).await;
        if mutex.status().await?.map(|status| status.waiting) == Some(length) {
            return Ok(());
        }
        interval = (interval * 2).min(Duration::from_millis(400));
    }
}
