//! The cost of many tasks of one client waiting for one lock.
//!
//! Memory is the growth in resident set size, including the tasks themselves.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use leasehold::{Client, Mutex, testing};
use tokio::time::sleep;

use crate::figures::median_cell;
use crate::process;
use crate::report::{Report, Target};
use crate::run::{BoxError, Run};

const WAITERS: usize = 10_000;
const MAX_BYTES_PER_WAITER: f64 = 4_000.0;
/// The maximum number of rounds, because the tasks of earlier rounds stay alive.
const ROUNDS: u32 = 5;
/// Long enough for the first waiter to finish its requests and go idle.
const SETTLE_TIME: Duration = Duration::from_millis(200);

/// Per-round results: bytes per waiter and wakeups per release.
#[derive(Debug, Default)]
struct Costs {
    bytes: Vec<f64>,
    woken: Vec<f64>,
}

/// Counts the tasks that have started waiting and those that have acquired the lock.
#[derive(Debug, Default)]
struct Progress {
    waiting: AtomicUsize,
    held: AtomicUsize,
}

/// Measures waiters on every store.
pub(crate) async fn measure(run: &Run, report: &mut Report) -> Result<(), BoxError> {
    let clients = run.clients().await?;
    let mut all = vec![];
    for (_, client) in &clients {
        let mut costs = Costs::default();
        for round in 0..run.rounds.min(ROUNDS) {
            let mutex = client.mutex(&format!("leasehold-bench:waiters:{round}"));
            costs.add(client, &mutex).await?;
        }
        all.push(costs);
    }
    let caption = "10,000 spawned tasks of one client wait for one lock.";
    let columns = ["Memory per waiter (bytes)", "Wakeups per release"];
    report.table("Waiters", caption, "Lock", &columns);
    for ((store, _), costs) in clients.iter().zip(&all) {
        let cells = [&costs.bytes, &costs.woken].map(|rounds| median_cell(rounds.iter().copied()));
        report.row(&format!("`Mutex`, {store}"), &cells);
        let metric = format!("`Mutex`, {store}: bytes per waiter");
        report.target(&metric, Target::AtMost(MAX_BYTES_PER_WAITER), &costs.bytes);
    }
    // Close the clients last: reusing freed memory would hide the growth in RSS.
    for (_, client) in clients {
        client.close().await;
    }
    Ok(())
}

impl Costs {
    /// Measures one round. Each round needs its own lock.
    async fn add(&mut self, client: &Client, mutex: &Mutex) -> Result<(), BoxError> {
        let progress = Arc::new(Progress::default());
        let guard = mutex.lock().await?;
        wait(mutex.clone(), Arc::clone(&progress));
        sleep(SETTLE_TIME).await;
        let resident = process::rss()?;
        for _ in 1..WAITERS {
            wait(mutex.clone(), Arc::clone(&progress));
        }
        while progress.waiting.load(Ordering::SeqCst) < WAITERS {
            sleep(Duration::from_millis(1)).await;
        }
        self.bytes
            .push((process::rss()? - resident) / WAITERS as f64);
        sleep(SETTLE_TIME).await;
        let woken = woken(client);
        guard.release().await?;
        while progress.held.load(Ordering::SeqCst) == 0 {
            sleep(Duration::from_millis(1)).await;
        }
        sleep(SETTLE_TIME).await;
        self.woken.push((self::woken(client) - woken) as f64);
        match progress.held.load(Ordering::SeqCst) {
            1 => Ok(()),
            held => Err(format!("mutual exclusion violated: {held} holders").into()),
        }
    }
}

/// Spawns a task that acquires the lock and holds it until the client is closed.
fn wait(mutex: Mutex, progress: Arc<Progress>) {
    tokio::spawn(async move {
        let locked = {
            let mut lock = pin!(mutex.lock());
            let mut told = false;
            poll_fn(|context| {
                let polled = lock.as_mut().poll(context);
                if polled.is_pending() && !std::mem::replace(&mut told, true) {
                    progress.waiting.fetch_add(1, Ordering::SeqCst);
                }
                polled
            })
            .await
        };
        if let Ok(guard) = locked {
            progress.held.fetch_add(1, Ordering::SeqCst);
            guard.lost().await;
        }
    });
}

/// Returns the total number of wakeups, whatever their cause.
fn woken(client: &Client) -> u64 {
    let stats = testing::stats(client);
    stats.woken_by_message + stats.woken_by_gap + stats.woken_by_timer
}
