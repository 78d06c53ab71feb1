//! Uncontended throughput and CPU time, compared with rslock and a minimal client.

use leasehold::{Client, RedLock, Wire};
use rslock::LockManager;

use crate::contender::{Contender, label_with_tasks, run_tasks};
use crate::cores;
use crate::figures::{Timing, column, median_cell, ratios};
use crate::minimal::Minimal;
use crate::report::{Report, Target};
use crate::run::{BoxError, Run};
use crate::server::Server;

const FORMATS: [(&str, Wire); 2] = [("hash", Wire::Redisson), ("plain", Wire::Plain)];
const TASKS: usize = 64;
const REDLOCK_SERVERS: usize = 5;

/// A lock implementation, with one contender per task.
struct Variant {
    label: String,
    tasks: Vec<Contender>,
}

impl Variant {
    fn new(run: &Run, label: &str, tasks: usize, lock: impl Fn(String) -> Contender) -> Self {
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

#[derive(Clone, Copy)]
enum Metric {
    Throughput,
    ClientCpu,
    ServerCpu,
}

impl Metric {
    fn of(self, sample: &Sample) -> f64 {
        match self {
            Self::Throughput => sample.timing.ops_per_second,
            Self::ClientCpu => sample.timing.cpu / sample.timing.ops as f64,
            Self::ServerCpu => sample.server_cpu,
        }
    }

    fn target(self, bound: f64) -> (&'static str, Target) {
        match self {
            Self::Throughput => ("ops/s", Target::AtLeast(bound)),
            Self::ClientCpu => ("client CPU per op", Target::AtMost(bound)),
            Self::ServerCpu => ("server CPU per op", Target::AtMost(bound)),
        }
    }
}

/// The label and rounds of each variant. Leasehold's variants are first, and rslock is last.
struct Comparison(Vec<(String, Vec<Sample>)>);

impl Comparison {
    async fn measure(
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

    fn relative_to_rslock(&self, rounds: &[Sample], metric: Metric) -> Vec<f64> {
        let (_, rslock) = &self.0[self.0.len() - 1];
        let value = |sample: &Sample| metric.of(sample);
        ratios(&column(rounds, value), &column(rslock, value))
    }

    fn add_rows(&self, report: &mut Report) {
        for (label, rounds) in &self.0 {
            let mut cells = Timing::cells(&column(rounds, |round| round.timing));
            cells.push(median_cell(rounds.iter().map(|round| round.server_cpu)));
            for metric in [Metric::Throughput, Metric::ClientCpu] {
                let ratios = self.relative_to_rslock(rounds, metric);
                cells.push(median_cell(ratios.into_iter()));
            }
            report.row(label, &cells);
        }
    }

    /// Adds a target for each of Leasehold's variants, in their order.
    fn add_targets(&self, report: &mut Report, metric: Metric, bounds: &[f64]) {
        for ((label, rounds), &bound) in self.0.iter().zip(bounds) {
            let (name, target) = metric.target(bound);
            let ratios = self.relative_to_rslock(rounds, metric);
            report.target(&format!("{label}: {name} / rslock"), target, &ratios);
        }
    }
}

/// Measures `Mutex` in both key formats, and `RedLock`.
pub(crate) async fn measure(run: &Run, report: &mut Report) -> Result<(), BoxError> {
    let [many, one] = compare_mutexes(run, &run.server).await?;
    let redlock = compare_redlock(run).await?;
    let mut separate = cores::separate(async |server| compare_mutexes(run, server).await).await?;
    for (label, _) in separate.iter_mut().flat_map(|comparison| &mut comparison.0) {
        label.push_str(", separate cores");
    }

    let caption = "Spawned tasks share one client per server. Each task has its own lock name.";
    let more = [
        "Server CPU (µs/op)",
        "Relative ops/s",
        "Relative client CPU",
    ];
    let columns = [&Timing::COLUMNS[..], &more].concat();
    report.table("Throughput compared with rslock", caption, "Lock", &columns);
    for comparison in [&many, &one, &redlock].into_iter().chain(&separate) {
        comparison.add_rows(report);
    }
    separate[0].add_targets(report, Metric::Throughput, &[1.9, 1.9]);
    many.add_targets(report, Metric::Throughput, &[1.12, 1.25]);
    one.add_targets(report, Metric::Throughput, &[0.95, 0.95]);
    many.add_targets(report, Metric::ClientCpu, &[0.5, 0.5]);
    many.add_targets(report, Metric::ServerCpu, &[1.3, 1.0]);
    redlock.add_targets(report, Metric::Throughput, &[1.4]);
    Ok(())
}

/// Compares the mutexes with many tasks, and with one.
async fn compare_mutexes(run: &Run, server: &Server) -> Result<[Comparison; 2], BoxError> {
    let client = Client::connect(server.url()).await?;
    let compare = async |tasks| {
        let mut variants = mutexes(run, server, &client, tasks).await?;
        Comparison::measure(run, std::slice::from_ref(server), &mut variants).await
    };
    let comparisons = [compare(TASKS).await?, compare(1).await?];
    client.close().await;
    Ok(comparisons)
}

/// Returns `Mutex` in each format, the minimal client in each format, and rslock.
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
        let label = format!("minimal client, {format} format");
        let minimal = Minimal::connect(server, wire).await?;
        let lock = |name| Contender::Minimal(minimal.clone(), name);
        variants.push(Variant::new(run, &label, tasks, lock));
    }
    let manager = LockManager::new(vec![server.url()]);
    let lock = |name| Contender::Rslock(manager.clone(), name);
    variants.push(Variant::new(run, "rslock", tasks, lock));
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
