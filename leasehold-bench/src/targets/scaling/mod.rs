//! The growth of CPU time when a workload becomes ten times as large.
//!
//! Each workload runs at two sizes on each store, with a new client each time. The result is the
//! CPU time of the client plus that of the server. The target applies to the case with the largest
//! ratio, except a fair queue on the local store, which is a known limit.
//!
//! The local store needs one file descriptor per hold, so the hard limit should be at least 2,048.

mod multi_lock;
pub(crate) mod replies;
mod workload;

use std::time::Duration;

use leasehold::Client;
use tokio::time::{sleep, timeout};

use self::workload::{KINDS, Kind, WARM_UP_SIZE, Workload};
use crate::figures::{Spread, column, figure, median_cell};
use crate::process;
use crate::report::{Report, Target};
use crate::run::{BoxError, Run, select};

const FACTOR: u32 = 10;
const MAX_RATIO: f64 = 15.0;
const MAX_ROUNDS: u32 = 3;
/// The time after which a run counts as failed.
const TIMEOUT: Duration = Duration::from_secs(60);

const WORKLOADS: [(&str, Workload); 5] = [
    ("concurrent readers", Workload::Readers),
    ("canceled fair waiters", Workload::CanceledFairWaiters),
    ("multi-lock members", Workload::Members),
    ("`Semaphore` ops", Workload::SemaphoreOps),
    ("adoptions", Workload::Adoptions),
];

type Shape = fn(Kind) -> Workload;

/// The workloads that run for each kind of lock.
const SHAPES: [(&str, Shape); 3] = [
    ("holds", Workload::Holds),
    ("waiters on one lock", Workload::WaitersOnOneLock),
    ("locks with one waiter", Workload::WaitersOnOwnLocks),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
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
    /// The label without the store.
    name: String,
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
    let for_each_kind = SHAPES.into_iter().flat_map(|(shape, workload)| {
        KINDS.map(|(name, kind)| (format!("{shape}, {name}"), workload(kind)))
    });
    let workloads = WORKLOADS.map(|(name, workload)| (name.to_owned(), workload));
    let cases = workloads
        .into_iter()
        .chain(for_each_kind)
        .flat_map(|(name, workload)| {
            STORES.map(|(store_name, store)| Case {
                label: format!("{name}, {store_name}"),
                name: name.clone(),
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

    add_table(report, &cases);
    let median = |case: &&Case| Spread::of(&case.ratios()).map_or(f64::INFINITY, |all| all.median);
    let linear = cases.iter().filter(|case| !case.is_known_limit());
    if let Some(worst) = linear.max_by(|a, b| median(a).total_cmp(&median(b))) {
        let metric = format!("CPU for {FACTOR} × the size (worst case: {})", worst.label);
        report.target(&metric, Target::AtMost(MAX_RATIO), &worst.ratios());
    }
    if cases.iter().any(|case| case.workload == Workload::Members) {
        multi_lock::measure(run, report).await?;
    }
    if filter.is_empty() {
        replies::measure(run, report).await?;
    }
    Ok(())
}

fn add_table(report: &mut Report, cases: &[Case]) {
    let caption = format!(
        "The ratio of the CPU time for {FACTOR} times the size, of the client and the server \
         together. In parentheses are the larger size, and its CPU time in ms."
    );
    let columns = ["In-memory store", "Local store", "Redis"];
    report.table("CPU time by size", &caption, "Workload", &columns);
    for row in cases.chunk_by(|a, b| a.workload == b.workload) {
        let cells = STORES.map(|(_, store)| {
            let case = row.iter().find(|case| case.store == store);
            case.map_or_else(|| "–".to_owned(), Case::cell)
        });
        report.row(&row[0].name, &cells);
    }
    if cases.iter().any(Case::is_known_limit) {
        report.note("The fair queue on the local store is a known limit.");
    }
    for case in cases {
        if let Some(error) = &case.error {
            report.note(&format!("The run with {} failed: {error}", case.label));
        }
    }
}

/// Returns the CPU time of this process in microseconds.
async fn client_cpu_time() -> f64 {
    // The process's CPU clock lags for threads that are running, so let the workers park.
    sleep(Duration::from_millis(5)).await;
    process::cpu_time()
}

impl Case {
    /// Returns the size of the small run.
    fn size(&self) -> u32 {
        match (self.workload, self.store) {
            (_, Store::Local) => 50,
            (Workload::Members, _) => 20_000,
            _ => 1_000,
        }
    }

    /// The local store rewrites the whole queue of a fair lock for each waiter that it serves.
    fn is_known_limit(&self) -> bool {
        (self.workload, self.store) == (Workload::WaitersOnOneLock(Kind::Fair), Store::Local)
    }

    fn cell(&self) -> String {
        format!(
            "{} ({}: {})",
            median_cell(self.ratios().into_iter()),
            figure((self.size() * FACTOR).into()),
            median_cell(self.rounds.iter().map(|(_, large)| *large))
        )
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
            let client = client_cpu_time().await;
            match self.store {
                Store::Redis => Ok(run.server.cpu_time().await? + client),
                _ => Ok::<_, BoxError>(client),
            }
        };
        let spawn = |size| {
            let workload = self.workload.run(client.clone(), run.unique_name(), size);
            tokio::spawn(timeout(TIMEOUT, workload))
        };
        // One-time costs such as loading scripts would inflate the small run and lower the ratio.
        spawn(WARM_UP_SIZE).await???;
        let before = total().await?;
        spawn(size).await???;
        let cpu = total().await? - before;
        client.close().await;
        Ok(cpu / 1e3)
    }
}
