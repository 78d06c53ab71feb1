//! The CPU time of a client whose calls only wait.

use std::time::Duration;

use leasehold::Client;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::figures::median_cell;
use crate::process;
use crate::report::Report;
use crate::run::{BoxError, Run};

const LOCKS: usize = 1_000;
const WAITERS: [usize; 2] = [1, 2];
const MAX_ROUNDS: u32 = 5;
/// Outlasts a round, so that no lock is renewed or expires.
const LEASE: Duration = Duration::from_secs(60);
/// Long enough for every waiter to subscribe, and for the polls to spread out.
const SETTLE_TIME: Duration = Duration::from_secs(3);
/// Covers several polls of each waiter.
const MEASURED_TIME: Duration = Duration::from_secs(7);

/// Measures idle waiters on Redis and in memory.
pub(crate) async fn measure(run: &Run, report: &mut Report) -> Result<(), BoxError> {
    let caption = "Tasks of one client wait for 1,000 mutexes that stay held. Each cell is the \
                   client's CPU time, in ms per second.";
    let columns = ["One waiter per lock", "Two waiters per lock"];
    report.table("Idle waiters", caption, "Store", &columns);
    let stores = [
        ("Redis", Client::connect(run.server.url()).await?),
        ("In-memory store", Client::memory()),
    ];
    for (store, client) in stores {
        let mut costs = WAITERS.map(|_| vec![]);
        for _ in 0..run.rounds.min(MAX_ROUNDS) {
            for (waiters, costs) in WAITERS.into_iter().zip(&mut costs) {
                costs.push(cpu_per_second(&client, waiters).await?);
            }
        }
        report.row(store, &costs.map(|rounds| median_cell(rounds.into_iter())));
        client.close().await;
    }
    Ok(())
}

/// Returns the milliseconds of CPU time per second while each lock has this many `waiters`.
async fn cpu_per_second(client: &Client, waiters: usize) -> Result<f64, BoxError> {
    let (mut guards, mut tasks) = (vec![], JoinSet::new());
    for index in 0..LOCKS {
        let mutex = client.mutex(&format!("leasehold-bench:idle:{index}"));
        guards.push(mutex.clone().fixed_lease(LEASE).lock().await?);
        for _ in 0..waiters {
            let mutex = mutex.clone();
            tasks.spawn(async move { mutex.lock().await.map(drop) });
        }
    }
    sleep(SETTLE_TIME).await;
    let (started, cpu_before) = (Instant::now(), process::cpu_time());
    sleep(MEASURED_TIME).await;
    let cpu_ms = (process::cpu_time() - cpu_before) / 1e3;
    let elapsed = started.elapsed().as_secs_f64();
    if tasks.try_join_next().is_some() {
        return Err("a waiter has returned while its lock was held".into());
    }
    tasks.shutdown().await;
    for guard in guards {
        guard.release().await?;
    }
    Ok(cpu_ms / elapsed)
}
