//! Many tasks of one client that wait for one name.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use leasehold::{Client, Mutex, testing};
use tokio::time::sleep;

use crate::report::{Report, Target};
use crate::run::{Failure, Run};

const WAITERS: usize = 10_000;
/// Each adds as many tasks to those that are there already, so not too many.
const ROUNDS: u32 = 5;

/// What 10,000 tasks cost that wait, and what one release does to them.
#[derive(Debug, Default)]
struct Costs {
    bytes: Vec<f64>,
    commands: Vec<f64>,
    woken: Vec<f64>,
}

/// How far the tasks have come.
#[derive(Debug, Default)]
struct Progress {
    waiting: AtomicUsize,
    held: AtomicUsize,
}

/// Lets tasks wait on every store.
pub(crate) async fn measure(run: &Run, report: &mut Report) -> Result<(), Failure> {
    let clients = run.clients().await?;
    let mut all = vec![];
    for (_, client) in &clients {
        let mut costs = Costs::default();
        for round in 0..run.rounds.min(ROUNDS) {
            let mutex = client.mutex(&format!("leasehold-bench:waiters:{round}"));
            costs.add(run, client, &mutex).await?;
        }
        all.push(costs);
    }
    for ((store, _), costs) in clients.iter().zip(&all) {
        let what = format!("10,000 tasks wait for one name, {store}: bytes each");
        report.add(what, Target::AtMost(4096.0), &costs.bytes);
    }
    let what = "10,000 tasks wait on a server: commands of all but the first";
    report.add(what, Target::AtMost(0.0), &all[0].commands);
    let what = "10,000 tasks wait on a server: woken by one release";
    report.add(what, Target::AtMost(1.0), &all[0].woken);
    // Only now: what is freed would be used again, and not be seen to be taken.
    for (_, client) in clients {
        client.close().await;
    }
    Ok(())
}

impl Costs {
    /// One more round, with a lock of its own.
    async fn add(&mut self, run: &Run, client: &Client, mutex: &Mutex) -> Result<(), Failure> {
        let progress = Arc::new(Progress::default());
        let guard = mutex.lock().await?;
        wait(mutex.clone(), Arc::clone(&progress));
        let quiet = quiet(run).await?;
        let resident = resident()?;
        for _ in 1..WAITERS {
            wait(mutex.clone(), Arc::clone(&progress));
        }
        while progress.waiting.load(Ordering::SeqCst) < WAITERS {
            sleep(Duration::from_millis(1)).await;
        }
        self.bytes
            .push((self::resident()? - resident) / WAITERS as f64);
        self.commands.push((self::quiet(run).await? - quiet) as f64);
        let woken = woken(client);
        guard.release().await?;
        while progress.held.load(Ordering::SeqCst) == 0 {
            sleep(Duration::from_millis(1)).await;
        }
        self::quiet(run).await?;
        self.woken.push((self::woken(client) - woken) as f64);
        match progress.held.load(Ordering::SeqCst) {
            1 => Ok(()),
            held => Err(format!("{held} hold the lock at once").into()),
        }
    }
}

/// Starts a task that waits for the lock, and keeps it until the client is closed.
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

/// How many waiters were woken so far, by whatever.
fn woken(client: &Client) -> u64 {
    let stats = testing::stats(client);
    stats.woken_by_message + stats.woken_by_gap + stats.woken_by_timer
}

/// Returns when the server has had nothing to do with locks for a while: how often it had so far.
async fn quiet(run: &Run) -> Result<u64, Failure> {
    let commands = |command: &str| ["evalsha", "subscribe", "unsubscribe"].contains(&command);
    let mut before = run.server.calls(commands).await?;
    loop {
        sleep(Duration::from_millis(100)).await;
        let now = run.server.calls(commands).await?;
        if now == before {
            return Ok(now);
        }
        before = now;
    }
}

/// The memory that this process has, in bytes.
fn resident() -> Result<f64, Failure> {
    let status = std::fs::read_to_string("/proc/self/status")?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let kib = line.and_then(|line| line.trim().strip_suffix("kB"));
    let kib: f64 = kib.ok_or("this system does not tell")?.trim().parse()?;
    Ok(kib * 1024.0)
}
