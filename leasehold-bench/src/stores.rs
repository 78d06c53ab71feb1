//! Uncontended throughput and latency on each store.
//!
//! On the in-memory store, a task can complete many ops before it yields. Its concurrent
//! percentiles therefore understate the time that tasks wait for a worker thread.

use crate::contender::{Contender, run_tasks};
use crate::figures::Timing;
use crate::report::Report;
use crate::run::{BoxError, Run};

/// Measures one task and 256 tasks on every store.
pub(crate) async fn measure(run: &Run, report: &mut Report) -> Result<(), BoxError> {
    let clients = run.clients().await?;
    let concurrent = "256 spawned tasks share one client. Each task has its own `Mutex`.";
    for (tasks, title, caption) in [
        (1, "Uncontended", "One spawned task uses one `Mutex`."),
        (256, "Concurrent", concurrent),
    ] {
        let mut variants: Vec<Vec<_>> = vec![];
        for (_, client) in &clients {
            let mutex = |task| Contender::mutex(client, &format!("leasehold-bench:stores:{task}"));
            variants.push((0..tasks).map(mutex).collect());
        }
        let results = run
            .interleave(&mut variants, async |contenders| {
                run_tasks(contenders, run.duration).await
            })
            .await?;
        report.table(title, caption, "Store", &Timing::COLUMNS);
        for ((store, _), rounds) in clients.iter().zip(&results) {
            report.row(store, &Timing::cells(rounds));
        }
    }
    for (_, client) in clients {
        client.close().await;
    }
    Ok(())
}
