//! Uncontended throughput and CPU time, compared with rslock, redissun and a minimal client.
//!
//! The tasks share one client. Each has its own lock name, and creates its `Mutex` handle in every
//! op. Separate cores hide the cost of several worker threads, so 64 tasks also run on shared
//! cores. Ratios vary with the processor, so only `counts` has targets for them.
//!
//! `RedLock` uses the plain format, and each task reuses its handle. It shares five servers with
//! rslock, which sync every write to tmpfs.

use leasehold::{Client, RedLock, Wire};
use rslock::LockManager;

use crate::contender::{Contender, label_with_tasks, run_tasks};
use crate::cores;
use crate::figures::{
    RELATIVE_THROUGHPUT, Timing, column, median_cell, ratio_cell, ratios, spread_cell,
};
use crate::minimal::Minimal;
use crate::report::Report;
use crate::run::{BoxError, Run};
use crate::server::Server;

const FORMATS: [(&str, Wire); 2] = [("hash", Wire::Redisson), ("plain", Wire::Plain)];
pub(super) const TASKS: usize = 64;
/// These fit into one batch, so the client and the server do not work in parallel.
const FEW_TASKS: usize = 16;
const REDLOCK_SERVERS: usize = 5;

pub(super) const SHARED_CORES: &str =
    "Each spawned task has its own lock name. Clients and servers share all cores.";
pub(super) const SEPARATE_CORES: &str =
    "Each spawned task has its own lock name. The client and the server have one core each.";

/// A lock implementation, with one contender per task.
pub(super) struct Variant {
    label: String,
    tasks: Vec<Contender>,
}

impl Variant {
    pub(super) fn new(
        run: &Run,
        label: &str,
        tasks: usize,
        lock: impl Fn(String) -> Contender,
    ) -> Self {
        Self {
            label: label_with_tasks(tasks, label),
            tasks: (0..tasks).map(|_| lock(run.unique_name())).collect(),
        }
    }
}

/// The results of one variant in one round.
struct Sample {
    timing: Timing,
    /// In microseconds per op, for all servers together.
    server_cpu: f64,
}

impl Sample {
    fn throughput(&self) -> f64 {
        self.timing.ops_per_second
    }

    fn client_cpu(&self) -> f64 {
        self.timing.cpu / self.timing.ops as f64
    }
}

/// The label and rounds of each variant. The first is Leasehold's, and the baseline for ratios.
pub(super) struct Comparison(Vec<(String, Vec<Sample>)>);

impl Comparison {
    pub(super) async fn measure(
        run: &Run,
        servers: &[Server],
        variants: &mut [Variant],
    ) -> Result<Self, BoxError> {
        let sample = async |variant: &mut Variant| {
            let before = cpu_time(servers).await?;
            let timing = run_tasks(&variant.tasks, run.duration).await?;
            let server_cpu = (cpu_time(servers).await? - before) / timing.ops as f64;
            Ok(Sample { timing, server_cpu })
        };
        let results = run.interleave(variants, sample).await?;
        let labels = variants.iter().map(|variant| variant.label.clone());
        Ok(Self(labels.zip(results).collect()))
    }

    /// Returns the throughput of the variant at `index` in each round, relative to the first.
    pub(super) fn relative_throughput(&self, index: usize) -> Vec<f64> {
        let throughput = |index: usize| column(&self.0[index].1, Sample::throughput);
        ratios(&throughput(index), &throughput(0))
    }

    /// Adds a row for each variant: its throughput, its CPU times and its relative throughput.
    pub(super) fn add_short_rows(&self, report: &mut Report) {
        let (_, baseline) = &self.0[0];
        for (label, rounds) in &self.0 {
            let cells = [
                spread_cell(&column(rounds, Sample::throughput)),
                median_cell(rounds.iter().map(Sample::client_cpu)),
                median_cell(rounds.iter().map(|round| round.server_cpu)),
                ratio_cell(rounds, baseline, Sample::throughput),
            ];
            report.row(label, &cells);
        }
    }

    pub(super) fn add_table(&self, report: &mut Report, title: &str, caption: &str) {
        let more = [
            "Server CPU (µs/op)",
            RELATIVE_THROUGHPUT,
            "Client CPU relative to Leasehold",
        ];
        let columns = [&Timing::COLUMNS[..], &more].concat();
        report.table(title, caption, "Lock", &columns);
        let (_, baseline) = &self.0[0];
        for (label, rounds) in &self.0 {
            let mut cells = Timing::cells(&column(rounds, |round| round.timing));
            cells.push(median_cell(rounds.iter().map(|round| round.server_cpu)));
            cells.push(ratio_cell(rounds, baseline, Sample::throughput));
            cells.push(ratio_cell(rounds, baseline, Sample::client_cpu));
            report.row(label, &cells);
        }
    }
}

/// Measures `Mutex` in both key formats, and `RedLock`.
pub(crate) async fn measure(run: &Run, report: &mut Report) -> Result<(), BoxError> {
    let shared = compare_mutexes(run, &run.server, TASKS).await?;
    let separate =
        cores::separate(async |server| compare_mutexes(run, server, TASKS).await).await?;
    let few = cores::separate(async |server| compare_few_tasks(run, server).await).await?;
    let one = cores::separate(async |server| compare_mutexes(run, server, 1).await).await?;
    let redlock = compare_redlock(run).await?;

    separate.add_table(report, "Throughput on separate cores", SEPARATE_CORES);
    few.add_table(report, "Throughput of few tasks", SEPARATE_CORES);
    redlock.add_table(report, "RedLock throughput", SHARED_CORES);
    shared.add_table(report, "Throughput on shared cores", SHARED_CORES);
    one.add_table(report, "Throughput of one task", SEPARATE_CORES);
    Ok(())
}

async fn compare_mutexes(run: &Run, server: &Server, tasks: usize) -> Result<Comparison, BoxError> {
    let client = Client::connect(server.url()).await?;
    let mut variants = mutexes(run, server, &client, tasks).await?;
    let comparison = Comparison::measure(run, std::slice::from_ref(server), &mut variants).await;
    client.close().await;
    comparison
}

async fn compare_few_tasks(run: &Run, server: &Server) -> Result<Comparison, BoxError> {
    let client = Client::connect(server.url()).await?;
    let manager = LockManager::new(vec![server.url()]);
    let mutex = |name: String| Contender::mutex(&client, &name);
    let rslock = |name| Contender::Rslock(manager.clone(), name);
    let redissun = Contender::redissun(server.url()).await?;
    let mut variants = [
        Variant::new(run, "`Mutex`", FEW_TASKS, mutex),
        Variant::new(run, "rslock", FEW_TASKS, rslock),
        Variant::new(run, "redissun", FEW_TASKS, redissun),
    ];
    let comparison = Comparison::measure(run, std::slice::from_ref(server), &mut variants).await;
    client.close().await;
    comparison
}

/// Returns `Mutex`, a fenced `Mutex` and the minimal client in each format, rslock and redissun.
async fn mutexes(
    run: &Run,
    server: &Server,
    client: &Client,
    tasks: usize,
) -> Result<Vec<Variant>, BoxError> {
    let mut variants = vec![];
    for (format, wire) in FORMATS {
        let label = format!("`Mutex`, {format} format");
        let lock = |name| Contender::Mutex(client.clone(), name, wire);
        variants.push(Variant::new(run, &label, tasks, lock));
    }
    for (format, wire) in FORMATS {
        let label = format!("fenced `Mutex`, {format} format");
        let lock = |name| Contender::Fenced(client.clone(), name, wire);
        variants.push(Variant::new(run, &label, tasks, lock));
    }
    for (format, wire) in FORMATS {
        let label = format!("minimal client, {format} format");
        let minimal = Minimal::connect(server, wire).await?;
        let lock = |name| Contender::Minimal(minimal.clone(), name);
        variants.push(Variant::new(run, &label, tasks, lock));
    }
    let manager = LockManager::new(vec![server.url()]);
    let lock = |name| Contender::Rslock(manager.clone(), name);
    variants.push(Variant::new(run, "rslock", tasks, lock));
    let redissun = Contender::redissun(server.url()).await?;
    variants.push(Variant::new(run, "redissun", tasks, redissun));
    Ok(variants)
}

async fn compare_redlock(run: &Run) -> Result<Comparison, BoxError> {
    let (mut servers, mut clients) = (vec![], vec![]);
    for _ in 0..REDLOCK_SERVERS {
        let server = Server::start_durable().await?;
        clients.push(Client::connect(server.url()).await?);
        servers.push(server);
    }
    let manager = LockManager::new(servers.iter().map(Server::url).collect());
    let redlock =
        |name: String| Contender::RedLock(RedLock::new(&clients, &name).wire(Wire::Plain));
    let rslock = |name| Contender::Rslock(manager.clone(), name);
    let label = |lock| format!("{lock}, {REDLOCK_SERVERS} servers");
    let mut variants = [
        Variant::new(run, &label("`RedLock`"), TASKS, redlock),
        Variant::new(run, &label("rslock"), TASKS, rslock),
    ];
    let comparison = Comparison::measure(run, &servers, &mut variants).await;
    for client in clients {
        client.close().await;
    }
    comparison
}

async fn cpu_time(servers: &[Server]) -> Result<f64, BoxError> {
    let mut total = 0.0;
    for server in servers {
        total += server.cpu_time().await?;
    }
    Ok(total)
}
