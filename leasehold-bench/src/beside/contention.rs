//! Throughput and fairness when several driver processes contend for one lock.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::library::LEASEHOLD;
use super::peer::{Bench, Peer};
use crate::figures::{
    RELATIVE_THROUGHPUT, Spread, column, ratio_cell, ratios, smallest_share, spread_cell,
};
use crate::report::{Report, Target};
use crate::run::{BoxError, rotation};

pub(super) const PROCESSES: usize = 3;
/// Threads or tasks per process.
pub(super) const WORKERS: u32 = 4;
/// The length of a run as a multiple of `--seconds`. It must span many poll intervals.
pub(super) const DURATION_FACTOR: u32 = 4;
const MAX_ROUNDS: u32 = 7;

/// The `kind` of a driver request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Kind {
    #[default]
    Mutex,
    Fair,
    Read,
}

/// The start and end of a hold, in nanoseconds on the system-wide monotonic clock.
type Hold = (u64, u64);

/// The results of one library in one round.
#[derive(Debug)]
pub(super) struct Contention {
    pub(super) ops_per_second: f64,
    pub(super) smallest_share: f64,
}

impl Contention {
    /// Summarizes the holds of processes that each ran for `duration` from their start time.
    ///
    /// Only the interval in which all processes ran counts. A starved worker still acquires the
    /// lock once after the other workers stop.
    pub(super) fn of(
        kind: Kind,
        starts: &[u64],
        duration: Duration,
        holds: &[Vec<Hold>],
    ) -> Result<Self, BoxError> {
        let mut all = holds.concat();
        all.sort_unstable();
        if kind != Kind::Read && all.windows(2).any(|pair| pair[1].0 < pair[0].1) {
            return Err("mutual exclusion violated: two holds overlap".into());
        }
        let (first, last) = starts
            .iter()
            .min()
            .zip(starts.iter().max())
            .ok_or("no processes")?;
        let interval = *last..first + u64::try_from(duration.as_nanos())?;
        if interval.is_empty() {
            return Err("the processes did not run at the same time; increase --seconds".into());
        }
        let counts = column(holds, |holds| {
            holds
                .iter()
                .filter(|(start, _)| interval.contains(start))
                .count() as f64
        });
        let seconds = (interval.end - interval.start) as f64 / 1e9;
        Ok(Self {
            ops_per_second: counts.iter().sum::<f64>() / seconds,
            smallest_share: smallest_share(&counts),
        })
    }
}

/// Measures every library and adds the table. Returns each library's results by round.
pub(super) async fn measure(
    bench: &Bench<'_>,
    peers: &mut [Peer],
    kind: Kind,
    report: &mut Report,
) -> Result<Vec<Vec<Contention>>, BoxError> {
    let mut results = column(peers, |_| vec![]);
    for round in 0..bench.run.rounds.min(MAX_ROUNDS) {
        for index in rotation(round, peers.len()) {
            let contend = async |peer: &mut Peer, bench: &Bench<'_>, name: &str| {
                peer.contend(bench, name, kind).await
            };
            results[index].push(peers[index].turn(bench, contend).await?);
        }
    }
    let caption = format!(
        "{PROCESSES} processes with {WORKERS} workers each acquire and immediately release one \
         lock for {:?}. The smallest\nshare is that of the process with the fewest holds, relative \
         to an equal share.",
        bench.run.duration * DURATION_FACTOR
    );
    let columns = [
        "ops/s (min–max)",
        "Smallest share (min–max)",
        RELATIVE_THROUGHPUT,
    ];
    let title = match kind {
        Kind::Mutex => "One contended lock",
        Kind::Fair => "One contended fair lock",
        Kind::Read => "One shared read lock",
    };
    report.table(title, &caption, "Library", &columns);
    for (peer, rounds) in peers.iter().zip(&results) {
        let cells = [
            spread_cell(&column(rounds, |round| round.ops_per_second)),
            spread_cell(&column(rounds, |round| round.smallest_share)),
            ratio_cell(rounds, &results[LEASEHOLD], |round| round.ops_per_second),
        ];
        report.row(&peer.library.title(), &cells);
    }
    if kind == Kind::Mutex {
        add_target(report, &results);
    }
    Ok(results)
}

/// Compares Leasehold with the other library that has the highest median.
fn add_target(report: &mut Report, results: &[Vec<Contention>]) {
    let mut rates = column(results, |rounds| {
        column(rounds, |round| round.ops_per_second)
    });
    let ours = rates.remove(LEASEHOLD);
    let median = |rounds: &[f64]| Spread::of(rounds).map_or(0.0, |spread| spread.median);
    let best = rates.iter().max_by(|a, b| median(a).total_cmp(&median(b)));
    report.target(
        "One contended lock: ops/s / the best other library",
        Target::AtLeast(1.1),
        &best.map_or(vec![], |best| ratios(&ours, best)),
    );
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{Contention, Kind};

    const DURATION: Duration = Duration::from_nanos(110);

    #[test]
    fn only_holds_while_all_processes_run_are_counted() {
        let holds = [vec![(5, 6), (20, 21), (30, 31)], vec![(115, 116)]];
        let result = Contention::of(Kind::Mutex, &[0, 10], DURATION, &holds).unwrap();
        assert_eq!((result.ops_per_second, result.smallest_share), (2e7, 0.0));
    }

    #[test]
    fn only_read_holds_may_overlap() {
        let holds = [vec![(20, 25)], vec![(24, 26)]];
        assert!(Contention::of(Kind::Mutex, &[0, 0], DURATION, &holds).is_err());
        assert!(Contention::of(Kind::Read, &[0, 0], DURATION, &holds).is_ok());
    }
}
