//! Gives five workers a slot number each, and divides 16 partitions among those that are running.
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

use leasehold::{Client, Mutex, MutexGuard, OptionalExtension};
use tokio::sync::watch;

const PARTITIONS: usize = 16;
/// Further workers wait for a slot.
const SLOTS: usize = 8;
/// Each round can send a request per slot and partition, so a real service waits for seconds.
const REBALANCE_INTERVAL: Duration = Duration::from_millis(50);

/// The partitions of each worker. Only this example's output needs them in one place.
type Assignment = [Vec<usize>; 5];

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let client = match std::env::var("LEASEHOLD_URL") {
        Ok(url) => Client::connect(&url).await?,
        Err(_) => Client::memory(),
    };
    let (report, mut assignment) = watch::channel(Assignment::default());

    // In a real deployment, each worker is a process.
    let workers = [0, 1, 2, 3, 4].map(|id| tokio::spawn(run(client.clone(), id, report.clone())));
    drop(report);

    // Wait until the shares are even, and then stop a worker. Its guards release its locks.
    for (first, worker) in workers.into_iter().enumerate() {
        let share = PARTITIONS / (5 - first);
        let is_even = |all: &Assignment| {
            let mut owned = all[first..].concat();
            owned.sort_unstable();
            owned.into_iter().eq(0..PARTITIONS)
                && all[first..]
                    .iter()
                    .all(|own| (share..=share + 1).contains(&own.len()))
        };
        println!("{:?}", &assignment.wait_for(is_even).await?[first..]);
        worker.abort();
    }
    Ok(())
}

async fn run(client: Client, id: usize, report: watch::Sender<Assignment>) {
    // A crashed worker's slot and partitions become free after their TTL.
    let mut worker = Worker {
        client,
        slot: Owned::new(),
        partitions: Owned::new(),
    };
    loop {
        // The guards outlive an error, so a short outage moves no partition.
        if let Err(error) = worker.rebalance().await {
            eprintln!("worker {id} cannot rebalance: {error}");
        }
        // Process a batch of each partition here, inside its guard's `while_held`.
        report.send_modify(|all| all[id] = worker.partitions.keys().copied().collect());
        tokio::time::sleep(REBALANCE_INTERVAL).await;
    }
}

/// The guards of numbered locks.
type Owned = BTreeMap<usize, MutexGuard>;

struct Worker {
    client: Client,
    /// Has one entry, unless every slot is taken.
    slot: Owned,
    partitions: Owned,
}

impl Worker {
    async fn rebalance(&mut self) -> leasehold::Result<()> {
        self.slot.retain(|_, guard| guard.is_held());
        self.partitions.retain(|_, guard| guard.is_held());

        let slots = numbered(&self.client, "slots", SLOTS);
        hold_up_to(1, &slots, &mut self.slot).await?;
        let mut workers = vec![];
        for (number, slot) in slots.iter().enumerate() {
            if slot.is_locked().await? {
                workers.push(number);
            }
        }
        // The workers with the lowest slots take the remainder.
        let rank = workers.iter().position(|slot| self.slot.contains_key(slot));
        let share = rank.map_or(0, |rank| (rank..PARTITIONS).step_by(workers.len()).count());

        let partitions = numbered(&self.client, "partitions", PARTITIONS);
        hold_up_to(share, &partitions, &mut self.partitions).await
    }
}

fn numbered(client: &Client, kind: &str, count: usize) -> Vec<Mutex> {
    (0..count)
        .map(|number| client.mutex(&format!("lock:{kind}:{number}")))
        .collect()
}

/// Releases locks, or acquires free ones, until `owned` has `count` of them.
async fn hold_up_to(count: usize, locks: &[Mutex], owned: &mut Owned) -> leasehold::Result<()> {
    while owned.len() > count {
        owned.pop_last();
    }
    for (number, lock) in locks.iter().enumerate() {
        if owned.len() < count
            && !owned.contains_key(&number)
            && let Some(guard) = lock.try_lock().await.optional()?
        {
            owned.insert(number, guard);
        }
    }
    Ok(())
}

// `start_paused` needs tokio's `test-util` feature.
#[tokio::test(start_paused = true)]
async fn a_short_outage_moves_no_partition() {
    let memory = leasehold::Memory::new();
    let (report, assignment) = watch::channel(Assignment::default());
    for id in 0..5 {
        tokio::spawn(run(Client::builder().memory(&memory), id, report.clone()));
    }
    let observer = Client::builder().memory(&memory);
    let holds = async || {
        let mut holds = vec![];
        for partition in numbered(&observer, "partitions", PARTITIONS) {
            holds.push(partition.holders().await.unwrap().remove(0).hold);
        }
        holds
    };
    tokio::time::sleep(Duration::from_secs(1)).await;
    let before = (holds().await, assignment.borrow().clone());

    memory.set_available(false);
    tokio::time::sleep(Duration::from_secs(15)).await;
    memory.set_available(true);
    tokio::time::sleep(Duration::from_secs(30)).await;
    assert_eq!((holds().await, assignment.borrow().clone()), before);
}
