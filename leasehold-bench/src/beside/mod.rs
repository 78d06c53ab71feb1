//! Compares lock libraries on one server. Each library runs in its own driver processes.

mod contention;
pub(crate) mod crash;
mod data_loss;
mod driver;
mod library;
mod ours;
mod peer;
mod renewal;

use std::path::Path;

use crate::chart::{self, Panel};
use crate::cores;
use crate::figures::{
    Latency, RELATIVE_THROUGHPUT, Spread, column, median_cell, pooled_cells, ratio_cell,
    spread_cell,
};
use crate::report::Report;
use crate::run::{BoxError, Run};
use contention::{Contention, Kind};
use library::{FENCED, LEASEHOLD, LIBRARIES, REDISSON};
use peer::{Bench, Load, Peer};

pub(crate) use ours::drive;

/// The threads or tasks whose requests fit into one of Leasehold's batches.
const FEW: u32 = 16;
/// The threads or tasks of the largest workload.
const MANY: u32 = 64;

/// Runs the same workloads on every library. `folder` contains the non-Rust drivers.
pub(crate) async fn measure(run: &Run, report: &mut Report, folder: &Path) -> Result<(), BoxError> {
    let [alone, few] = few_workers(run, report, folder).await?;

    let bench = Bench::new(run, folder);
    let mut peers = start_peers(&bench).await?;
    let caption = "64 threads or spawned tasks share one client. Each has its own lock.";
    let many = loads(&bench, &mut peers, MANY, report, "64 workers", caption).await?;

    let turn = async |peer: &mut Peer| peer.turn(&bench, Peer::hand_over).await;
    let hand_overs = run.interleave(&mut peers, turn).await?;
    let caption = "The time from the start of a release until `lock` returns in another process.";
    // There are too few samples for a p99.
    let columns = ["p50 (µs)", "Samples"];
    report.table("Hand-off after a long wait", caption, "Library", &columns);
    for (peer, rounds) in peers.iter().zip(&hand_overs) {
        let [p50, _, samples] = pooled_cells(rounds);
        report.row(&peer.library.title(), &[p50, samples]);
    }

    let contended = contention::measure(&bench, &mut peers, Kind::Mutex, report).await?;
    for kind in [Kind::Fair, Kind::Read] {
        contention::measure(&bench, &mut peers[..=REDISSON], kind, report).await?;
    }

    report.keep_off_page();
    add_chart(report, &peers, [&alone, &many], &hand_overs, &contended);
    add_throughput(report, &peers, [&alone, &few, &many]);
    add_waiting(report, &peers, &hand_overs, &contended);
    renewal::measure(&bench, &mut peers, report).await?;
    add_retries(report, &peers);
    Ok(())
}

/// Runs only the comparisons that have a target.
#[cfg(feature = "rivals")]
pub(crate) async fn measure_targets(
    run: &Run,
    report: &mut Report,
    folder: &Path,
) -> Result<(), BoxError> {
    let bench = Bench::new(run, folder);
    let mut peers = start_peers(&bench).await?;
    contention::measure(&bench, &mut peers, Kind::Mutex, report).await?;
    renewal::measure(&bench, &mut peers[..=REDISSON], report).await?;
    add_retries(report, &peers);
    Ok(())
}

/// Measures one and [`FEW`] workers on a fixed core, because their rate depends more on whether
/// they share the server's core than on the library.
async fn few_workers(
    run: &Run,
    report: &mut Report,
    folder: &Path,
) -> Result<[Vec<Vec<Load>>; 2], BoxError> {
    cores::separate(async |server| {
        // The drivers start on their core, so that each runtime sizes its thread pools for it.
        let bench = Bench {
            run,
            server,
            processes: 1,
            folder,
        };
        let mut peers = start_peers(&bench).await?;
        let caption = "Each thread or spawned task has its own lock. The client and the server have one core each.";
        let alone = loads(&bench, &mut peers, 1, report, "One worker", caption).await?;
        let few = loads(&bench, &mut peers, FEW, report, "16 workers", caption).await?;
        add_retries(report, &peers);
        Ok([alone, few])
    })
    .await
}

async fn start_peers(bench: &Bench<'_>) -> Result<Vec<Peer>, BoxError> {
    let mut peers = vec![];
    for library in &LIBRARIES {
        if library.is_built() {
            peers.push(Peer::start(bench, library).await?);
        }
    }
    Ok(peers)
}

fn add_retries(report: &mut Report, peers: &[Peer]) {
    for trouble in peers.iter().flat_map(|peer| &peer.troubles) {
        report.note(&format!("A measurement was retried: {trouble}."));
    }
}

/// Adds a table of throughput and CPU time with one row per library.
fn add_loads(report: &mut Report, title: &str, caption: &str, peers: &[Peer], loads: &[Vec<Load>]) {
    let columns = [
        "ops/s (min–max)",
        "Client CPU (µs/op)",
        "Server CPU (µs/op)",
        RELATIVE_THROUGHPUT,
    ];
    report.table(title, caption, "Library", &columns);
    for (peer, rounds) in peers.iter().zip(loads) {
        let throughputs: Vec<_> = rounds.iter().map(|load| 1e6 / load.time).collect();
        let cells = [
            spread_cell(&throughputs),
            median_cell(rounds.iter().map(|load| load.client)),
            median_cell(rounds.iter().map(|load| load.server)),
            ratio_cell(rounds, &loads[LEASEHOLD], |load| 1e6 / load.time),
        ];
        report.row(&peer.library.title(), &cells);
    }
}

/// Measures each library and [`FENCED`] with `threads` threads or tasks, each with its own lock,
/// and adds the table. Returns the results of `peers`.
async fn loads(
    bench: &Bench<'_>,
    peers: &mut Vec<Peer>,
    threads: u32,
    report: &mut Report,
    title: &str,
    caption: &str,
) -> Result<Vec<Vec<Load>>, BoxError> {
    let turn = async |peer: &mut Peer| {
        let load = async |peer: &mut Peer, bench: &Bench<'_>, name: &str| {
            peer.load(bench, name, threads).await
        };
        peer.turn(bench, load).await
    };
    let libraries = peers.len();
    peers.push(Peer::start(bench, &FENCED).await?);
    let mut results = bench.run.interleave(peers, turn).await?;
    add_loads(report, title, caption, peers, &results);
    add_retries(report, &peers.split_off(libraries));
    results.truncate(libraries);
    Ok(results)
}

/// Adds the page's table of the workloads with one, [`FEW`] and [`MANY`] workers.
fn add_throughput(report: &mut Report, peers: &[Peer], workloads: [&[Vec<Load>]; 3]) {
    let caption = "Ops per second of threads or tasks that share one client. Each has its own lock.\n\
                   The client and the server have one core each, but share both cores for 64 workers.";
    let columns = ["1 worker", "16 workers", "64 workers"];
    report.table("Throughput", caption, "Library", &columns);
    for (index, peer) in peers.iter().enumerate() {
        let cell =
            |loads: &[Vec<Load>]| spread_cell(&column(&loads[index], |load| 1e6 / load.time));
        report.row(&peer.library.title(), &workloads.map(cell));
    }
}

/// Adds the page's table of hand-off latency and of the contended mutex.
fn add_waiting(
    report: &mut Report,
    peers: &[Peer],
    hand_offs: &[Vec<Vec<f64>>],
    contended: &[Vec<Contention>],
) {
    let caption = "A hand-off lasts from the start of a release until `lock` returns in another process.\n\
                   Under contention, three processes with four workers each acquire and release one lock.\n\
                   The smallest share is that of the process with the fewest holds, relative to an equal share.";
    let columns = ["Hand-off, p50 (µs)", "Contended ops/s", "Smallest share"];
    report.table("Waiting for a lock", caption, "Library", &columns);
    for (index, peer) in peers.iter().enumerate() {
        let [p50, ..] = pooled_cells(&hand_offs[index]);
        let rates = column(&contended[index], |round| round.ops_per_second);
        let shares = column(&contended[index], |round| round.smallest_share);
        let cells = [p50, spread_cell(&rates), spread_cell(&shares)];
        report.row(&peer.library.title(), &cells);
    }
}

/// Adds a chart of the medians. `loads` has the results for one worker and for [`MANY`].
fn add_chart(
    report: &mut Report,
    peers: &[Peer],
    [alone, many]: [&[Vec<Load>]; 2],
    hand_offs: &[Vec<Vec<f64>>],
    contended: &[Vec<Contention>],
) {
    fn medians<T>(libraries: &[Vec<T>], value: fn(&T) -> f64) -> Vec<f64> {
        column(libraries, |rounds| {
            Spread::of(&column(rounds, value)).map_or(0.0, |spread| spread.median)
        })
    }
    let panel = |title, unit, values| Panel {
        title,
        unit,
        values,
    };
    let hand_offs = column(hand_offs, |rounds| {
        Latency::of(rounds.concat()).p50.unwrap_or(0.0) / 1e3
    });
    let ops = "ops/s, higher is better";
    let panels = [
        panel("One worker", ops, medians(alone, |load| 1e6 / load.time)),
        panel("64 workers", ops, medians(many, |load| 1e6 / load.time)),
        panel(
            "Server CPU, 64 workers",
            "µs/op, lower is better",
            medians(many, |load| load.server),
        ),
        panel("Hand-off, p50", "ms, lower is better", hand_offs),
        panel(
            "One contended lock",
            ops,
            medians(contended, |round| round.ops_per_second),
        ),
        panel(
            "Smallest share of that lock",
            "1 is an equal share",
            medians(contended, |round| round.smallest_share),
        ),
    ];
    let labels = column(peers, |peer| peer.library.name);
    let description = "Throughput, server CPU time, hand-off and fairness by library";
    report.chart(description, chart::render(description, &labels, &panels));
}
