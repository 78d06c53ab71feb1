//! The workloads that each library runs.

use std::path::Path;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::contention::{self, Contention, Kind};
use super::driver::Driver;
use super::library::Library;
use crate::run::{BoxError, Run};
use crate::server::Server;

/// The maximum number of attempts at a measurement that fails or times out.
const ATTEMPTS: u32 = 3;
const HAND_OVERS: u32 = 5;
const KEPT: u32 = 1_000;
/// The TTL in the renewal scenario, short enough that every lease is renewed in each round.
const TTL: Duration = Duration::from_secs(6);

/// Settings shared by all libraries.
pub(crate) struct Bench<'a> {
    pub(crate) run: &'a Run,
    pub(crate) server: &'a Server,
    /// The number of driver processes per library.
    pub(crate) processes: usize,
    /// The directory that contains the drivers.
    pub(crate) folder: &'a Path,
}

/// A library and its driver processes.
pub(crate) struct Peer {
    pub(crate) library: &'static Library,
    /// The errors that caused retries.
    pub(crate) troubles: Vec<String>,
    drivers: Vec<Driver>,
    /// The number of measurements so far. Part of the lock names, because a failed measurement may
    /// leave locks held.
    turns: u32,
    hand_overs: u32,
}

/// Mean cost in microseconds, per op or per second of renewal.
#[derive(Debug)]
pub(crate) struct Load {
    pub(crate) time: f64,
    /// Client CPU time.
    pub(crate) client: f64,
    /// Server CPU time.
    pub(crate) server: f64,
}

impl Peer {
    pub(crate) async fn start(
        bench: &Bench<'_>,
        library: &'static Library,
    ) -> Result<Self, BoxError> {
        Ok(Self {
            library,
            troubles: vec![],
            drivers: start(bench, library).await?,
            turns: 0,
            hand_overs: 0,
        })
    }

    /// Runs one measurement. After a failure, restarts the drivers and retries.
    pub(crate) async fn turn<F>(
        &mut self,
        bench: &Bench<'_>,
        work: impl AsyncFn(&mut Self, &Bench<'_>, &str) -> Result<F, BoxError>,
    ) -> Result<F, BoxError> {
        let mut attempts = 0;
        loop {
            attempts += 1;
            self.turns += 1;
            let name = format!("leasehold-bench:{}:{}", self.library.word, self.turns);
            let error = match work(self, bench, &name).await {
                Err(error) if attempts < ATTEMPTS => error.to_string(),
                done => return done,
            };
            eprintln!("retrying the measurement: {error}");
            self.troubles.push(error);
            self.drivers = start(bench, self.library).await?;
        }
    }

    /// Runs ops on `threads` threads or tasks, each with its own lock.
    pub(crate) async fn load(
        &mut self,
        bench: &Bench<'_>,
        name: &str,
        threads: u32,
    ) -> Result<Load, BoxError> {
        let driver = &mut self.drivers[0];
        let turn = bench.run.duration;
        let server = bench.server.cpu_time().await?;
        let client = driver.cpu_time()?;
        driver.send(load(name, threads, turn, true))?;
        let answer = driver.answer(turn).await?;
        let client = driver.cpu_time()? - client;
        let server = bench.server.cpu_time().await? - server;
        let pairs = answer.value["pairs"].as_f64().filter(|pairs| *pairs > 0.0);
        let pairs = pairs.ok_or("no op completed; increase --seconds")?;
        Ok(Load {
            time: (answer.ended - answer.began) as f64 / 1e3 / pairs,
            client: client / pairs,
            server: server / pairs,
        })
    }

    /// Returns hand-off latencies in µs, from the start of a release until the waiter acquires.
    pub(crate) async fn hand_over(
        &mut self,
        _: &Bench<'_>,
        name: &str,
    ) -> Result<Vec<f64>, BoxError> {
        let ask = |verb| json!({ "do": verb, "name": name });
        let [holder, waiter, ..] = &mut self.drivers[..] else {
            return Err("a hand-off needs two driver processes".into());
        };
        let (mut holder, mut waiter) = (holder, waiter);
        let mut times = vec![];
        holder.ask(ask("lock")).await?;
        for _ in 0..HAND_OVERS {
            waiter.send(ask("lock"))?;
            sleep(hold(self.hand_overs)).await;
            self.hand_overs += 1;
            let released = holder.ask(ask("unlock")).await?;
            let locked = waiter.answer(Duration::ZERO).await?;
            if locked.ended < released.began {
                return Err("mutual exclusion violated: two holds overlap".into());
            }
            times.push((locked.ended - released.began) as f64 / 1e3);
            (holder, waiter) = (waiter, holder);
        }
        holder.ask(ask("unlock")).await?;
        Ok(times)
    }

    /// Runs workers in all driver processes on one lock.
    pub(super) async fn contend(
        &mut self,
        bench: &Bench<'_>,
        name: &str,
        kind: Kind,
    ) -> Result<Contention, BoxError> {
        let duration = bench.run.duration * contention::DURATION_FACTOR;
        let mut request = load(name, contention::WORKERS, duration, false);
        if kind != Kind::Mutex {
            request["kind"] = json!(kind);
        }
        for driver in &mut self.drivers {
            driver.send(request.clone())?;
        }
        let (mut starts, mut holds) = (vec![], vec![]);
        for driver in &mut self.drivers {
            let mut reply = driver.answer(duration).await?;
            starts.push(reply.began);
            holds.push(serde_json::from_value(reply.value["holds"].take())?);
        }
        Contention::of(kind, &starts, duration, &holds)
    }

    /// Holds many locks for one TTL and returns the CPU time per second.
    pub(crate) async fn keep(
        &mut self,
        bench: &Bench<'_>,
        name: &str,
        key_tracking: bool,
    ) -> Result<Load, BoxError> {
        let driver = &mut self.drivers[0];
        let server = bench.server;
        let ttl = u64::try_from(TTL.as_millis())?;
        let mut connect = json!({ "do": "connect", "client": 1, "url": server.url(), "ttl": ttl });
        if !key_tracking {
            connect["key_tracking"] = false.into();
        }
        driver.ask(connect).await?;
        // Leasehold and Redisson renew after each third of the TTL. A measurement that starts and
        // ends between two renewals includes three for both.
        let offset = TTL / 5;
        let time = offset + TTL + Duration::from_millis(500);
        let mut keep = json!({ "do": "keep", "client": 1, "name": name, "count": KEPT });
        keep["seconds"] = time.as_secs_f64().into();
        driver.send(keep)?;
        bench
            .all_held(&format!("{}{name}", self.library.key_prefix))
            .await?;
        sleep(offset).await;

        let (begun, before) = (Instant::now(), server.cpu_time().await?);
        let client = driver.cpu_time()?;
        sleep(TTL).await;
        let client = driver.cpu_time()? - client;
        let server = server.cpu_time().await? - before;
        let seconds = begun.elapsed().as_secs_f64();
        let answer = driver.answer(time).await?;
        if answer.value["lost"] != 0 {
            return Err(
                format!("{} lost {} locks", self.library.word, answer.value["lost"]).into(),
            );
        }
        // Not every driver supports `close`.
        let _ = driver.ask(json!({ "do": "close", "client": 1 })).await;
        Ok(Load {
            time: 1e6,
            client: client / seconds,
            server: server / seconds,
        })
    }
}

impl<'a> Bench<'a> {
    pub(crate) fn new(run: &'a Run, folder: &'a Path) -> Self {
        Self {
            run,
            server: &run.server,
            processes: contention::PROCESSES,
            folder,
        }
    }

    /// Waits until all locks of the renewal scenario exist.
    async fn all_held(&self, name: &str) -> Result<(), BoxError> {
        let mut exists = redis::cmd("EXISTS");
        for hold in 0..KEPT {
            exists.arg(format!("{name}:{hold}"));
        }
        let begun = Instant::now();
        while exists
            .query_async::<u32>(&mut self.server.connection())
            .await?
            < KEPT
        {
            if begun.elapsed() > Duration::from_secs(20) {
                return Err(format!("timed out waiting for {KEPT} locks under {name:?}").into());
            }
            sleep(Duration::from_millis(20)).await;
        }
        Ok(())
    }
}

/// Starts the drivers and warms them up.
async fn start(bench: &Bench<'_>, library: &'static Library) -> Result<Vec<Driver>, BoxError> {
    let url = bench.server.url();
    let mut drivers = vec![];
    for _ in 0..bench.processes {
        drivers.push(Driver::start(library, bench.folder, url).await?);
    }
    let name = format!("leasehold-bench:{}:warm-up", library.word);
    // Warm up the uncontended path, then the contended one.
    for (apart, share) in [(true, 0.8), (false, 0.2)] {
        let time = library.warm_up.mul_f64(share);
        if time.is_zero() {
            continue;
        }
        for (number, driver) in drivers.iter_mut().enumerate() {
            let name = match apart {
                true => format!("{name}:{number}"),
                false => name.clone(),
            };
            driver.send(load(&name, 4, time, apart))?;
        }
        for driver in &mut drivers {
            driver.answer(time).await?;
        }
    }
    Ok(drivers)
}

fn load(name: &str, threads: u32, time: Duration, apart: bool) -> Value {
    let seconds = time.as_secs_f64();
    json!({ "do": "load", "name": name, "threads": threads, "seconds": seconds, "apart": apart })
}

/// Returns the hold time before a hand-off, evenly distributed so as to favor no poll interval.
fn hold(number: u32) -> Duration {
    let part = (f64::from(number) * 0.618_034).fract();
    Duration::from_millis(20) + Duration::from_millis(200).mul_f64(part)
}
