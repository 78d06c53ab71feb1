//! Fairness between clients that contend for one lock over a network.
//!
//! Round trips per hold is the elapsed time per hold, divided by the measured `PING` round trip of
//! a nearby client. A hold of the distant client counts about twice, so both mutexes also run with
//! equal delays.

use std::sync::Arc;
use std::time::Duration;

use leasehold::{Client, RedLock};
use tokio::runtime::Runtime;
use tokio::sync::Barrier;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{Instant, timeout_at};

use super::proxy::Proxy;
use crate::contender::{Contender, join_all};
use crate::figures::{column, median_cell, smallest_share, spread_cell};
use crate::report::{Report, Target};
use crate::run::{BoxError, Run, rotation, select};
use crate::server::Server;

/// The delay added to each client's round trips, in milliseconds.
type Delays = [u64; 4];
const EQUAL: Delays = [1; 4];
const UNEQUAL: Delays = [1, 1, 1, 2];
/// Tasks per client.
const TASKS: usize = 8;
const MAX_ROUNDS: u32 = 3;
/// The length of a run as a multiple of `--seconds`. The clients adapt their pauses over seconds,
/// so a short run would not show the steady state.
const DURATION_FACTOR: u32 = 60;
/// A run must be longer than the longest acceptable wait, or that target could not be missed.
const MIN_DURATION: Duration = Duration::from_secs(2);
const REDLOCK_SERVERS: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Lock {
    Mutex,
    Fair,
    Write,
    Permit,
    Quorum,
}

const LOCKS: [(&str, Lock, Delays); 7] = [
    ("`Mutex`, equal delays", Lock::Mutex, EQUAL),
    ("`FairMutex`, equal delays", Lock::Fair, EQUAL),
    ("`Mutex`", Lock::Mutex, UNEQUAL),
    ("`FairMutex`", Lock::Fair, UNEQUAL),
    ("`RwLock`, write mode", Lock::Write, UNEQUAL),
    ("`PermitSemaphore`, 1 permit", Lock::Permit, UNEQUAL),
    ("`RedLock`, 3 servers", Lock::Quorum, UNEQUAL),
];

/// The results of one task or client.
#[derive(Debug, Default)]
struct Progress {
    holds: u32,
    longest_wait: Duration,
}

/// The results of one lock in one round. Times are in milliseconds.
#[derive(Debug)]
struct Sample {
    /// By client, in the order of the delays.
    holds: Vec<f64>,
    longest_wait: f64,
    round_trip: f64,
    round_trips_per_hold: f64,
}

/// Measures the locks whose label contains `filter`.
pub(crate) async fn measure(run: &Run, report: &mut Report, filter: &str) -> Result<(), BoxError> {
    let locks = select(LOCKS, |(label, ..)| label, filter)?;
    let duration = (run.duration * DURATION_FACTOR).max(MIN_DURATION);
    let mut quorum = vec![];
    for _ in 0..REDLOCK_SERVERS {
        quorum.push(Server::start_durable().await?);
    }
    let mut results: Vec<_> = locks.iter().map(|_| vec![]).collect();
    for round in 0..run.rounds.min(MAX_ROUNDS) {
        for index in rotation(round, locks.len()) {
            let ((_, lock, delays), rounds) = (&locks[index], &mut results[index]);
            let servers = match lock {
                Lock::Quorum => &quorum,
                _ => std::slice::from_ref(&run.server),
            };
            rounds.push(sample(*lock, *delays, servers, &run.unique_name(), duration).await?);
        }
    }

    let caption = format!(
        "Four clients with {TASKS} tasks each contend for one lock for {duration:?}. A proxy adds \
         1 ms to the round\ntrips of three clients and 2 ms to those of the last, unless the \
         delays are equal. An equal\nshare of the holds is 1. Round trips per hold is the elapsed \
         time per hold, divided by the round\ntrip of a nearby client."
    );
    let columns = [
        "Holds per client",
        "Smallest share",
        "Longest wait (ms)",
        "Round trips per hold",
        "Round trip (ms)",
    ];
    report.table("Contention between clients", &caption, "Lock", &columns);
    for ((label, lock, delays), rounds) in locks.iter().zip(&results) {
        let holds = |client: usize| median_cell(rounds.iter().map(|round| round.holds[client]));
        let shares = column(rounds, |round| smallest_share(&round.holds));
        let waits = column(rounds, |round| round.longest_wait);
        let costs = column(rounds, |round| round.round_trips_per_hold);
        let cells = [
            (0..delays.len()).map(holds).collect::<Vec<_>>().join(" / "),
            spread_cell(&shares),
            spread_cell(&waits),
            spread_cell(&costs),
            median_cell(rounds.iter().map(|round| round.round_trip)),
        ];
        report.row(label, &cells);
        let metric = |name| format!("Contended {label}: {name}");
        if *delays == EQUAL {
            let cost = Target::AtMost(if *lock == Lock::Fair { 2.2 } else { 1.25 });
            report.target(&metric("round trips per hold"), cost, &costs);
            continue;
        }
        let (share, wait) = match lock {
            Lock::Mutex | Lock::Fair => (Target::AtLeast(0.55), Target::AtMost(500.0)),
            _ => (Target::AtLeast(1.0 / 3.0), Target::AtMost(1e3)),
        };
        report.target(&metric("smallest share / equal share"), share, &shares);
        report.target(&metric("longest wait (ms)"), wait, &waits);
    }
    Ok(())
}

/// Runs all clients once, each on its own runtime and behind its own proxies.
async fn sample(
    lock: Lock,
    delays: Delays,
    servers: &[Server],
    name: &str,
    duration: Duration,
) -> Result<Sample, BoxError> {
    let mut proxies = vec![];
    for delay in delays {
        let start = |server| Proxy::start(server, Duration::from_millis(delay));
        proxies.push(servers.iter().map(start).collect::<Result<Vec<_>, _>>()?);
    }
    let round_trip = proxies[0][0].round_trip().await?;
    let barrier = Arc::new(Barrier::new(delays.len()));
    let mut threads = vec![];
    for proxies in proxies {
        let (name, barrier, runtime) = (name.to_owned(), Arc::clone(&barrier), Runtime::new()?);
        threads.push(spawn_blocking(move || {
            runtime.block_on(async {
                let connected = connect(lock, &proxies, &name).await;
                // Wait even after an error, so that the other clients do not block forever.
                barrier.wait().await;
                let (clients, contender) = connected?;
                let progress = run_client(&contender, Instant::now() + duration).await;
                for client in clients {
                    client.close().await;
                }
                progress
            })
        }));
    }
    let (mut holds, mut longest_wait) = (vec![], Duration::ZERO);
    for thread in threads {
        let progress = thread.await??;
        holds.push(f64::from(progress.holds));
        longest_wait = longest_wait.max(progress.longest_wait);
    }
    let time_per_hold = duration.as_secs_f64() * 1e3 / holds.iter().sum::<f64>();
    Ok(Sample {
        holds,
        longest_wait: longest_wait.as_secs_f64() * 1e3,
        round_trip,
        round_trips_per_hold: time_per_hold / round_trip,
    })
}

/// Connects to each server and runs one op, so that setup does not count as waiting.
async fn connect(
    lock: Lock,
    proxies: &[Proxy],
    name: &str,
) -> Result<(Vec<Client>, Contender), BoxError> {
    let mut clients = vec![];
    for proxy in proxies {
        clients.push(Client::connect(proxy.url()).await?);
    }
    let contender = match lock {
        Lock::Mutex => Contender::mutex(&clients[0], name),
        Lock::Fair => Contender::Fair(clients[0].fair_mutex(name)),
        Lock::Write => Contender::Write(clients[0].rw_lock(name)),
        Lock::Permit => {
            let semaphore = clients[0].permit_semaphore(name);
            semaphore.try_set_permits(1).await?;
            Contender::Permit(semaphore)
        }
        Lock::Quorum => Contender::RedLock(RedLock::new(&clients, name)),
    };
    contender.hold(async || ()).await?;
    Ok((clients, contender))
}

async fn run_client(contender: &Contender, end: Instant) -> Result<Progress, BoxError> {
    let tasks: JoinSet<_> = (0..TASKS)
        .map(|_| run_task(contender.clone(), end))
        .collect();
    let mut total = Progress::default();
    for task in join_all(tasks).await? {
        total.holds += task.holds;
        total.longest_wait = total.longest_wait.max(task.longest_wait);
    }
    Ok(total)
}

/// Runs ops until `end`. A wait that is unfinished at `end` counts with its length so far.
async fn run_task(contender: Contender, end: Instant) -> Result<Progress, BoxError> {
    let mut progress = Progress::default();
    while Instant::now() < end {
        let (start, mut acquired_at) = (Instant::now(), None);
        let op = contender.hold(async || acquired_at = Some(Instant::now()));
        if let Ok(result) = timeout_at(end, op).await {
            result?;
        }
        progress.holds += u32::from(acquired_at.is_some());
        let wait = acquired_at.unwrap_or(end) - start;
        progress.longest_wait = progress.longest_wait.max(wait);
    }
    Ok(progress)
}
