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

/// The number of threads or tasks in the concurrent scenario.
const MANY: u32 = 64;

/// Runs the same workloads on every library. `folder` contains the non-Rust drivers.
pub(crate) async fn measure(run: &Run, report: &mut Report, folder: &Path) -> Result<(), BoxError> {
    let alone = one_worker(run, report, folder).await?;

    let bench = Bench::new(run, folder);
    let mut peers = start_peers(&bench).await?;
    let caption = "64 threads or spawned tasks share one client. Each has its own lock.";
    let many = loads(&bench, &mut peers, MANY, report, "64 workers", caption).await?;

    let turn = async |peer: &mut Peer| peer.turn(&bench, Peer::hand_over).await;
    let hand_overs = run.interleave(&mut peers, turn).await?;
    let caption = "As in [Hand-off](#hand-off), but the lock is held for 20–220 ms and the holder\n\
                   does not reacquire it until the waiter has succeeded.";
    // There are too few samples for a p99.
    let columns = ["p50 (µs)", "Samples"];
    report.table("Hand-off after a long wait", caption, "Library", &columns);
    for (peer, rounds) in peers.iter().zip(&hand_overs) {
        let [p50, _, samples] = pooled_cells(rounds);
        report.row(&peer.library.title(), &[p50, samples]);
    }

    let contended = contention::measure(&bench, &mut peers, Kind::Mutex, report).await?;
    add_chart(report, &peers, [&alone, &many], &hand_overs, &contended);

    for kind in [Kind::Fair, Kind::Read] {
        contention::measure(&bench, &mut peers[..=REDISSON], kind, report).await?;
    }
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

/// Measures one worker on a fixed core, because its rate depends more on whether it shares the
/// server's core than on the library.
async fn one_worker(
    run: &Run,
    report: &mut Report,
    folder: &Path,
) -> Result<Vec<Vec<Load>>, BoxError> {
    cores::separate(async |server| {
        // The drivers start on their core, so that each runtime sizes its thread pools for it.
        let bench = Bench {
            run,
            server,
            processes: 1,
            folder,
        };
        let mut peers = start_peers(&bench).await?;
        let caption = "One thread or spawned task. The client and the server have one core each.";
        let alone = loads(&bench, &mut peers, 1, report, "One worker", caption).await?;
        add_retries(report, &peers);
        Ok(alone)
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
