//! Fair mutex throughput by queue length.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use leasehold::Client;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::figures::{figure, spread_cell};
use crate::report::Report;
use crate::run::{BoxError, Run};

const FEW: usize = 10;
const MANY: usize = 1_000;

/// Compares a short queue with a long one.
pub(crate) async fn measure(run: &Run, report: &mut Report) -> Result<(), BoxError> {
    let client = Client::connect(run.server.url()).await?;
    let figures = run
        .interleave(&mut [FEW, MANY], async |waiting| {
            throughput(run, &client, *waiting).await
        })
        .await?;
    let caption = "Spawned tasks of one client contend for one `FairMutex` on Redis.";
    report.table("Fair queue", caption, "Waiters", &["ops/s (min–max)"]);
    for (waiting, rounds) in [FEW, MANY].into_iter().zip(&figures) {
        report.row(&figure(waiting as f64), &[spread_cell(rounds)]);
    }
    client.close().await;
    Ok(())
}

/// Returns the combined ops/s of `waiting` tasks that contend for one fair mutex.
async fn throughput(run: &Run, client: &Client, waiting: usize) -> Result<f64, BoxError> {
    let name = format!("leasehold-bench:queue:{waiting}");
    let first = client.fair_mutex(&name).lock().await?;
    let (holds, over) = (
        Arc::new(AtomicUsize::new(0)),
        Arc::new(AtomicBool::new(false)),
    );
    let mut tasks = JoinSet::new();
    for _ in 0..waiting {
        let mutex = client.fair_mutex(&name);
        let (holds, over) = (Arc::clone(&holds), Arc::clone(&over));
        tasks.spawn(async move {
            while !over.load(Ordering::SeqCst) {
                mutex.lock().await?.release().await?;
                holds.fetch_add(1, Ordering::SeqCst);
            }
            Ok::<_, BoxError>(())
        });
    }
    // Hold the lock until every task is queued.
    let mut length = redis::cmd("LLEN");
    length.arg(format!("redisson_lock_queue:{{{name}}}"));
    while length
        .query_async::<usize>(&mut run.server.connection())
        .await?
        < waiting
    {
        sleep(Duration::from_millis(5)).await;
    }
    first.release().await?;
    // Skip the first ops, during which newly queued waiters recheck the lock.
    while holds.load(Ordering::SeqCst) < FEW {
        sleep(Duration::from_millis(5)).await;
    }
    let (begun, before) = (Instant::now(), holds.load(Ordering::SeqCst));
    sleep(run.duration).await;
    let (holds, time) = (holds.load(Ordering::SeqCst) - before, begun.elapsed());
    over.store(true, Ordering::SeqCst);
    while let Some(done) = tasks.join_next().await {
        done??;
    }
    Ok(holds as f64 / time.as_secs_f64())
}
