//! Uncontended throughput and server CPU time, relative to rslock.

use leasehold::{Client, Wire};

use crate::contender::{Contender, run_tasks};
use crate::figures::{Timing, column, median_cell, ratios};
use crate::report::{Report, Target};
use crate::run::{BoxError, Run};

/// The key formats. rslock is the variant after these.
const FORMATS: [(&str, Wire); 2] = [("hash", Wire::Redisson), ("plain", Wire::Plain)];

/// A number of tasks and its targets, in the order of [`FORMATS`].
struct Case {
    label: &'static str,
    tasks: usize,
    min_throughput: [f64; 2],
    max_server_cpu: Option<[f64; 2]>,
}

const CASES: [Case; 2] = [
    Case {
        label: "64 tasks",
        tasks: 64,
        min_throughput: [1.0, 1.2],
        max_server_cpu: Some([1.3, 1.0]),
    },
    Case {
        label: "1 task",
        tasks: 1,
        min_throughput: [0.9, 0.95],
        max_server_cpu: None,
    },
];

/// The results of one variant in one round.
struct Sample {
    timing: Timing,
    /// In microseconds per op.
    server_cpu: f64,
}

/// Compares both key formats with rslock.
pub(crate) async fn measure(run: &Run, report: &mut Report) -> Result<(), BoxError> {
    let client = Client::connect(run.server.url()).await?;
    let manager = rslock::LockManager::new(vec![run.server.url()]);
    let mut all = vec![];
    for case in &CASES {
        let names = || (0..case.tasks).map(|_| run.unique_name());
        let mut variants: Vec<Vec<_>> = vec![];
        for (_, wire) in FORMATS {
            let mutex = |name| Contender::Mutex(client.clone(), name, wire);
            variants.push(names().map(mutex).collect());
        }
        let rslock = |name| Contender::Rslock(manager.clone(), name);
        variants.push(names().map(rslock).collect());
        let results = run
            .interleave(&mut variants, async |contenders| {
                let before = run.server.cpu_time().await?;
                let timing = run_tasks(contenders, run.duration).await?;
                let server_cpu = (run.server.cpu_time().await? - before) / timing.ops as f64;
                Ok(Sample { timing, server_cpu })
            })
            .await?;
        all.push(results);
    }
    client.close().await;

    let caption = "Spawned tasks share one client. Each task has its own lock name and creates the \
                   handle in each op.";
    let columns = [&Timing::COLUMNS[..], &["Server CPU (µs/op)"]].concat();
    report.table("Throughput compared with rslock", caption, "Lock", &columns);
    for (case, results) in CASES.iter().zip(&all) {
        add_results(report, case, results);
    }
    Ok(())
}

fn add_results(report: &mut Report, case: &Case, results: &[Vec<Sample>]) {
    let labels = FORMATS.map(|(format, _)| format!("`Mutex`, {format} format"));
    let labels = labels.iter().map(String::as_str).chain(["rslock"]);
    for (label, rounds) in labels.zip(results) {
        let mut cells = Timing::cells(&column(rounds, |round| round.timing));
        cells.push(median_cell(rounds.iter().map(|round| round.server_cpu)));
        report.row(&format!("{}, {label}", case.label), &cells);
    }
    let mut compare = |name, bounds: [Target; 2], value: fn(&Sample) -> f64| {
        let baseline = column(&results[FORMATS.len()], value);
        for (((format, _), bound), rounds) in FORMATS.iter().zip(bounds).zip(results) {
            let metric = format!("{}, {format} format: {name} / rslock", case.label);
            report.target(&metric, bound, &ratios(&column(rounds, value), &baseline));
        }
    };
    let bounds = case.min_throughput.map(Target::AtLeast);
    compare("ops/s", bounds, |round| round.timing.ops_per_second);
    if let Some(bounds) = case.max_server_cpu {
        let bounds = bounds.map(Target::AtMost);
        compare("server CPU per op", bounds, |round| round.server_cpu);
    }
}
