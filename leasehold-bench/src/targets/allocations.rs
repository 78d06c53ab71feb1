//! Counts heap allocations per op.

use std::time::Duration;

use alloc_tracker::{Allocator, Session};
use tokio::time::Instant;

use crate::contender::{Contender, join_all};
use crate::run::BoxError;

// Each thread has its own counters. Shared ones would slow down the timed runs.
#[global_allocator]
static ALLOCATOR: Allocator<std::alloc::System> = Allocator::system();

/// The allocations of all threads, per op.
pub(super) struct Allocations {
    pub(super) count: f64,
    pub(super) bytes: f64,
}

/// Runs ops for `duration`, in one spawned task per contender. Records no latencies, because that
/// would allocate.
pub(super) async fn count(
    contenders: &[Contender],
    duration: Duration,
) -> Result<Allocations, BoxError> {
    let end = Instant::now() + duration;
    let run = |contender: Contender| async move {
        let mut ops = 0.0;
        while Instant::now() < end {
            contender.hold(async || ()).await?;
            ops += 1.0;
        }
        Ok::<f64, BoxError>(ops)
    };
    let session = Session::new().no_stdout().no_file();
    let span = session.operation("run").measure_process().iterations(1);
    let ops = join_all(contenders.iter().cloned().map(run).collect()).await?;
    drop(span);
    let (ops, report) = (ops.iter().sum::<f64>(), session.to_report());
    let (_, totals) = report
        .operations()
        .next()
        .ok_or("the allocator has no report")?;
    Ok(Allocations {
        count: totals.total_allocations_count() as f64 / ops,
        bytes: totals.total_bytes_allocated() as f64 / ops,
    })
}
