//! Compares lock libraries on one server. Each library runs in its own driver processes.

mod driver;
mod library;
mod ours;
mod peer;

use std::path::Path;

use crate::figures::{median_cell, pooled_cells, spread_cell};
use crate::report::Report;
use crate::run::{BoxError, Run, interleave};
use library::LIBRARIES;
use peer::{Bench, Load, Peer};

pub(crate) use ours::drive;

/// The number of threads or tasks in the concurrent scenario.
const MANY: u32 = 64;
/// The maximum number of renewal rounds, because each takes longer than a TTL.
const ROUNDS_OF_KEEPING: u32 = 3;

/// Runs the same workloads on every library. `folder` contains the non-Rust drivers.
pub(crate) async fn measure(run: &Run, report: &mut Report, folder: &Path) -> Result<(), BoxError> {
    let bench = Bench { run, folder };
    let mut peers = vec![];
    for library in &LIBRARIES {
        if library.word != "rslock" || cfg!(feature = "rivals") {
            peers.push(Peer::start(&bench, library).await?);
        }
    }

    let alone = loads(&bench, &mut peers, 1).await?;
    let caption = "One thread or spawned task. The drivers count ops but report no percentiles.";
    add_loads(report, "One worker", caption, &peers, &alone);

    let many = loads(&bench, &mut peers, MANY).await?;
    let caption = "64 threads or spawned tasks share one client. Each has its own lock.";
    add_loads(report, "64 workers", caption, &peers, &many);

    let turn = async |peer: &mut Peer| peer.turn(&bench, Peer::hand_over).await;
    let hand_overs = run.interleave(&mut peers, turn).await?;
    let caption = "As in [Hand-off](#hand-off), but the lock is held for 20–220 ms and the holder\n\
                   does not reacquire it until the waiter has succeeded.";
    let columns = ["p50 (µs)", "p99 (µs)", "Samples"];
    report.table("Hand-off after a long wait", caption, "Library", &columns);
    for (peer, rounds) in peers.iter().zip(&hand_overs) {
        report.row(&peer.library.title(), &pooled_cells(rounds));
    }

    let turn = async |peer: &mut Peer| match peer.library.renews {
        true => peer.turn(&bench, Peer::keep).await.map(Some),
        false => Ok(None),
    };
    let rounds = run.rounds.min(ROUNDS_OF_KEEPING);
    let kept = interleave(rounds, &mut peers, turn).await?;
    let caption = "1,000 locks held with a 6 s TTL, for the libraries that renew automatically.";
    let columns = ["Client CPU (ms/s)", "Server CPU (ms/s)"];
    report.table("Renewal CPU time", caption, "Library", &columns);
    for (peer, rounds) in peers.iter().zip(&kept) {
        if peer.library.renews {
            let client = median_cell(rounds.iter().flatten().map(|load| load.client / 1e3));
            let server = median_cell(rounds.iter().flatten().map(|load| load.server / 1e3));
            report.row(&peer.library.title(), &[client, server]);
        }
    }

    for trouble in peers.iter().flat_map(|peer| &peer.troubles) {
        report.note(&format!("A measurement was retried: {trouble}."));
    }
    Ok(())
}

/// Adds a table of throughput and CPU time with one row per library.
fn add_loads(report: &mut Report, title: &str, caption: &str, peers: &[Peer], loads: &[Vec<Load>]) {
    let columns = [
        "ops/s (min–max)",
        "Client CPU (µs/op)",
        "Server CPU (µs/op)",
    ];
    report.table(title, caption, "Library", &columns);
    for (peer, rounds) in peers.iter().zip(loads) {
        let throughputs: Vec<_> = rounds.iter().map(|load| 1e6 / load.time).collect();
        let cells = [
            spread_cell(&throughputs),
            median_cell(rounds.iter().map(|load| load.client)),
            median_cell(rounds.iter().map(|load| load.server)),
        ];
        report.row(&peer.library.title(), &cells);
    }
}

/// Measures each library with `threads` threads or tasks, each with its own lock.
async fn loads(
    bench: &Bench<'_>,
    peers: &mut [Peer],
    threads: u32,
) -> Result<Vec<Vec<Load>>, BoxError> {
    let turn = async |peer: &mut Peer| {
        let load = async |peer: &mut Peer, bench: &Bench<'_>, name: &str| {
            peer.load(bench, name, threads).await
        };
        peer.turn(bench, load).await
    };
    bench.run.interleave(peers, turn).await
}
