//! Divides 12 partitions among three workers, and again when one of them stops.
//!
//! ```sh
//! cargo run -p leasehold --example partitions
//! ```
//!
//! Set `LEASEHOLD_URL=redis://127.0.0.1/` to use a server instead of the in-memory store. Run
//! only one copy, because `main` waits until its own workers have every partition.
#![allow(clippy::print_stdout, reason = "an example")]

use std::collections::BTreeMap;
use std::error::Error;
use std::time::Duration;

use leasehold::{Client, MutexGuard, PermitSemaphore};
use tokio::sync::watch;

const PARTITIONS: usize = 12;
/// Each round can send a request per partition, so a real service waits for seconds.
const REBALANCE_INTERVAL: Duration = Duration::from_millis(50);

/// The partitions of each worker. Only this example's output needs them in one place.
type Assignment = [Vec<usize>; 3];

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let client = match std::env::var("LEASEHOLD_URL") {
        Ok(url) => Client::connect(&url).await?,
        Err(_) => Client::memory(),
    };
    let (report, mut assignment) = watch::channel(Assignment::default());

    // In a real deployment, each worker is a process.
    let workers = [0, 1, 2].map(|id| tokio::spawn(run(client.clone(), id, report.clone())));
    drop(report);

    // Wait until the shares are even, and then stop a worker. Its guards release its locks.
    for (first, worker) in workers.into_iter().enumerate() {
        let share = PARTITIONS / (3 - first);
        let is_even = |all: &Assignment| all[first..].iter().all(|own| own.len() == share);
        println!("{:?}", &assignment.wait_for(is_even).await?[first..]);
        worker.abort();
    }
    Ok(())
}

async fn run(client: Client, id: usize, report: watch::Sender<Assignment>) {
    // Each worker holds one permit, so that the others can count it. A crashed worker's permit and
    // partitions become free after their TTL.
    let members = client.permit_semaphore("lock:workers").size(1000);
    loop {
        let result = members.with(async |_lease| consume(&client, &members, id, &report).await);
        if let Err(error) | Ok(Err(error)) = result.await {
            eprintln!("worker {id} gave up its partitions, and will join again: {error}");
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    }
}

async fn consume(
    client: &Client,
    members: &PermitSemaphore,
    id: usize,
    report: &watch::Sender<Assignment>,
) -> leasehold::Result<()> {
    let mut owned = BTreeMap::<usize, MutexGuard>::new();
    loop {
        let workers = usize::try_from(members.acquired_permits().await?).unwrap_or(PARTITIONS);
        // Rounding up leaves no partition without a worker, but can leave one with fewer or none.
        let share = PARTITIONS.div_ceil(workers.max(1));

        owned.retain(|_, guard| guard.is_held());
        while owned.len() > share {
            owned.pop_last();
        }
        for partition in 0..PARTITIONS {
            if owned.len() < share && !owned.contains_key(&partition) {
                let mutex = client.mutex(&format!("lock:partitions:{partition}"));
                if let Some(guard) = mutex.try_lock().await? {
                    owned.insert(partition, guard);
                }
            }
        }

        // Process a batch of each partition here, inside its guard's `while_held`.
        report.send_modify(|all| all[id] = owned.keys().copied().collect());
        tokio::time::sleep(REBALANCE_INTERVAL).await;
    }
}
