//! The CPU time that each library needs to renew many locks.

use super::library::{LEASEHOLD, REDISSON};
use super::peer::{Bench, Peer};
use crate::figures::{column, median_cell, ratio_cell, ratios};
use crate::report::{Report, Target};
use crate::run::{BoxError, interleave};

/// Each round takes longer than a TTL per library.
const MAX_ROUNDS: u32 = 5;

/// Measures the libraries that renew, and Leasehold again without key tracking.
pub(super) async fn measure(
    bench: &Bench<'_>,
    peers: &mut [Peer],
    report: &mut Report,
) -> Result<(), BoxError> {
    let renewing = (0..peers.len()).filter(|&index| peers[index].library.renews);
    let mut variants: Vec<_> = renewing.map(|index| (index, true)).collect();
    variants.push((LEASEHOLD, false));
    let turn = async |&mut (index, key_tracking): &mut (usize, bool)| {
        let keep = async |peer: &mut Peer, bench: &Bench<'_>, name: &str| {
            peer.keep(bench, name, key_tracking).await
        };
        peers[index].turn(bench, keep).await
    };
    let results = interleave(bench.run.rounds.min(MAX_ROUNDS), &mut variants, turn).await?;

    let caption = "1,000 locks held with a 6 s TTL.";
    let columns = [
        "Client CPU (ms/s)",
        "Server CPU (ms/s)",
        "Server CPU relative to Leasehold",
    ];
    report.table("Renewal CPU time", caption, "Library", &columns);
    let redisson = column(&results[REDISSON], |load| load.server);
    for (&(index, key_tracking), rounds) in variants.iter().zip(&results) {
        let (setting, bound) = match key_tracking {
            true => ("", 1.3),
            false => (" without key tracking", 1.0),
        };
        let client = median_cell(rounds.iter().map(|load| load.client / 1e3));
        let server = median_cell(rounds.iter().map(|load| load.server / 1e3));
        let relative = ratio_cell(rounds, &results[LEASEHOLD], |load| load.server);
        report.row(
            &(peers[index].library.title() + setting),
            &[client, server, relative],
        );
        if index == LEASEHOLD {
            report.target(
                &format!("Renewal{setting}: server CPU / Redisson"),
                Target::AtMost(bound),
                &ratios(&column(rounds, |load| load.server), &redisson),
            );
        }
    }
    Ok(())
}
