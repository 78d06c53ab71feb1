//! A hot lock: many clients each make occasional calls, which together keep one lock busy.
//!
//! The load is open-loop: a call starts whether or not earlier calls have ended. All locks get the
//! same arrivals in a round, at the rate at which uncontended calls of a `Mutex` would keep the
//! lock 85% busy. The waiting time is the time in which at least one call waits. A wait lasts until
//! the call has the lock, so it includes one round trip.
//!
//! Other load on the machine lengthens the calls, and can overload the lock. Discard a run in which
//! the lock is much more than 85% busy.

use std::time::Duration;

use leasehold::Client;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use super::proxy::Proxy;
use crate::contender::{Contender, join_all};
use crate::figures::{Latency, column, figure, spread_cell};
use crate::report::Report;
use crate::run::{BoxError, Run, rotation};

const CLIENTS: usize = 30;
const HOLD: Duration = Duration::from_millis(10);
const DELAY: Duration = Duration::from_millis(2);
/// The share of the time in which the lock is busy.
const LOAD: f64 = 0.85;
const MAX_ROUNDS: u32 = 3;
/// The length of a run as a multiple of `--seconds`. Long waits come in bursts, so the p99 of a
/// short run depends on chance.
const DURATION_FACTOR: u32 = 60;

#[derive(Clone, Copy, Debug)]
enum Lock {
    Mutex,
    Fair,
    #[cfg(feature = "rivals")]
    Rslock,
}

const LOCKS: &[(&str, Lock)] = &[
    ("`Mutex`", Lock::Mutex),
    ("`FairMutex`", Lock::Fair),
    #[cfg(feature = "rivals")]
    ("rslock", Lock::Rslock),
];

/// The times of one call, in milliseconds since the start of its run.
#[derive(Clone, Copy, Debug)]
struct Call {
    started: f64,
    acquired: f64,
    released: f64,
}

/// The results of one lock in one round.
#[derive(Debug)]
struct Sample {
    /// The percentage of the run in which the lock was busy.
    busy: f64,
    /// The percentage of the waiting time in which the lock was free.
    free: f64,
    /// In milliseconds.
    wait: Latency,
}

/// Measures the waits for each lock, and how long it is free although a call waits.
pub(crate) async fn measure(run: &Run, report: &mut Report) -> Result<(), BoxError> {
    let duration = run.duration * DURATION_FACTOR;
    let proxy = Proxy::start(&run.server, DELAY)?;
    let round_trip = proxy.round_trip().await?;
    let interval = uncontended_call(&proxy, &run.unique_name()).await? / LOAD;
    let mut results: Vec<_> = LOCKS.iter().map(|_| vec![]).collect();
    for round in 0..run.rounds.min(MAX_ROUNDS) {
        for index in rotation(round, LOCKS.len()) {
            let (clients, contenders) = connect(LOCKS[index].1, &proxy, &run.unique_name()).await?;
            let calls = run_calls(&contenders, round.into(), interval, duration).await?;
            results[index].push(Sample::of(&calls, round_trip));
            for client in clients {
                client.close().await;
            }
        }
    }

    let caption = format!(
        "{CLIENTS} clients call at random times for {duration:?}, and hold one lock for {HOLD:?}. \
         Together they make {} calls\nper second. The round trip is {} ms.",
        figure(1e3 / interval),
        figure(round_trip),
    );
    let columns = [
        "Busy (% of the run)",
        "Free (% of the waiting time)",
        "Wait p50 (ms)",
        "Wait p99 (ms)",
    ];
    report.table("A hot lock", &caption, "Lock", &columns);
    for ((label, _), rounds) in LOCKS.iter().zip(&results) {
        let cell = |value: fn(&Sample) -> Option<f64>| {
            spread_cell(&rounds.iter().filter_map(value).collect::<Vec<_>>())
        };
        let cells = [
            spread_cell(&column(rounds, |round| round.busy)),
            spread_cell(&column(rounds, |round| round.free)),
            cell(|round| round.wait.p50),
            cell(|round| round.wait.p99),
        ];
        report.row(label, &cells);
    }
    Ok(())
}

/// Returns the median time in milliseconds for which a call keeps a `Mutex` busy.
async fn uncontended_call(proxy: &Proxy, name: &str) -> Result<f64, BoxError> {
    let client = Client::connect(proxy.url()).await?;
    let mut times = vec![];
    for _ in 0..25 {
        let call = run_call(Contender::mutex(&client, name), Instant::now());
        times.push(tokio::spawn(call).await??.released);
    }
    client.close().await;
    Ok(Latency::of(times).p50.ok_or("no uncontended calls")?)
}

/// Connects each client and runs one op, so that setup does not count as waiting.
async fn connect(
    lock: Lock,
    proxy: &Proxy,
    name: &str,
) -> Result<(Vec<Client>, Vec<Contender>), BoxError> {
    let (mut clients, mut contenders) = (vec![], vec![]);
    for _ in 0..CLIENTS {
        let mut new_client = async || {
            let client = Client::connect(proxy.url()).await?;
            clients.push(client.clone());
            Ok::<_, BoxError>(client)
        };
        let contender = match lock {
            Lock::Mutex => Contender::mutex(&new_client().await?, name),
            Lock::Fair => Contender::Fair(new_client().await?.fair_mutex(name)),
            #[cfg(feature = "rivals")]
            Lock::Rslock => {
                Contender::Rslock(rslock::LockManager::new(vec![proxy.url()]), name.to_owned())
            }
        };
        contender.hold(async || ()).await?;
        contenders.push(contender);
    }
    Ok((clients, contenders))
}

/// Starts calls on random clients for `duration`, as a Poisson process with a mean `interval` in
/// milliseconds. Returns when all calls have ended.
async fn run_calls(
    contenders: &[Contender],
    seed: u64,
    interval: f64,
    duration: Duration,
) -> Result<Vec<Call>, BoxError> {
    let mut random = fastrand::Rng::with_seed(seed);
    let (origin, mut arrival) = (Instant::now(), Duration::ZERO);
    let mut calls = JoinSet::new();
    while arrival < duration {
        sleep_until(origin + arrival).await;
        let contender = &contenders[random.usize(..contenders.len())];
        calls.spawn(run_call(contender.clone(), origin));
        arrival += Duration::from_secs_f64(-(1.0 - random.f64()).ln() * interval / 1e3);
    }
    join_all(calls).await
}

async fn run_call(contender: Contender, origin: Instant) -> Result<Call, BoxError> {
    let now = move || origin.elapsed().as_secs_f64() * 1e3;
    let started = now();
    let mut acquired = started;
    let work = async || {
        acquired = now();
        sleep(HOLD).await;
    };
    contender.hold(work).await?;
    Ok(Call {
        started,
        acquired,
        released: now(),
    })
}

impl Sample {
    /// Summarizes a run. A call keeps the lock busy from one `round_trip` before it has acquired
    /// until its release returns, so a hand-off without an avoidable delay leaves no free time.
    fn of(calls: &[Call], round_trip: f64) -> Self {
        // Each event has a time, and the changes in the numbers of waiters and holders.
        let mut events = vec![];
        for call in calls {
            let granted = call.started.max(call.acquired - round_trip);
            events.extend([
                (call.started, 1, 0),
                (granted, -1, 1),
                (call.released, 0, -1),
            ]);
        }
        events.sort_by(|one, other| one.0.total_cmp(&other.0));
        let (mut waiters, mut holders, mut last) = (0, 0, 0.0);
        let (mut busy, mut waiting, mut free) = (0.0, 0.0, 0.0);
        for (time, more_waiters, more_holders) in events {
            let elapsed = time - last;
            if waiters > 0 {
                waiting += elapsed;
            }
            if holders > 0 {
                busy += elapsed;
            } else if waiters > 0 {
                free += elapsed;
            }
            (waiters, holders, last) = (waiters + more_waiters, holders + more_holders, time);
        }
        let percent = |part: f64, all: f64| if all > 0.0 { 100.0 * part / all } else { 0.0 };
        Self {
            busy: percent(busy, last),
            free: percent(free, waiting),
            wait: Latency::of(column(calls, |call| call.acquired - call.started)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Call, Sample};

    #[test]
    fn only_the_delay_beyond_a_round_trip_counts_as_free() {
        let call = |started, acquired, released| Call {
            started,
            acquired,
            released,
        };
        let first = call(0.0, 2.0, 14.0);
        let prompt = Sample::of(&[first, call(4.0, 16.0, 28.0)], 2.0);
        assert_eq!((prompt.busy, prompt.free), (100.0, 0.0));
        let late = Sample::of(&[first, call(7.0, 23.0, 35.0)], 2.0);
        assert_eq!((late.busy, late.free), (80.0, 50.0));
    }
}
