//! The acquire latency of `RedLock` on five servers, compared with one server, and its
//! contended rate while one of three servers fails.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use leasehold::{Client, RedLock, Wire};
use leasehold_test::proxy::{Direction, Flow};
use leasehold_test::{Proxy, Server};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::figures::pooled_cells;
use crate::report::Report;
use crate::run::{BoxError, Run};

const SERVERS: usize = 5;
/// The simulated network delay of each reply.
const REPLY_DELAY: Duration = Duration::from_millis(5);
/// What a slow server adds to that.
const SLOWDOWN: Duration = Duration::from_millis(60);
const COMPETITORS: usize = 5;
const HOLD: Duration = Duration::from_millis(10);
/// The length of a contended run as a multiple of `--seconds`.
const DURATION_FACTOR: u32 = 8;
/// Durable servers count toward the quorum right after they start. Their data is on tmpfs.
const DURABLE: [&str; 4] = ["--appendonly", "yes", "--appendfsync", "always"];

/// Starts `count` servers, each behind a proxy that delays its replies.
async fn start_servers(count: usize) -> (Vec<Server>, Vec<Proxy>) {
    let (mut servers, mut proxies) = (vec![], vec![]);
    for _ in 0..count {
        let server = Server::start_with(&DURABLE).await;
        let proxy = Proxy::start(server.port()).await;
        proxy.set_flow(Direction::Replies, Flow::Delayed(REPLY_DELAY));
        proxies.push(proxy);
        servers.push(server);
    }
    (servers, proxies)
}

async fn clients(urls: &[String]) -> Result<Vec<Client>, BoxError> {
    let mut clients = vec![];
    for url in urls {
        clients.push(Client::connect(url).await?);
    }
    Ok(clients)
}

pub(crate) async fn measure(run: &Run, report: &mut Report) -> Result<(), BoxError> {
    measure_latency(run, report).await?;
    measure_contention(run, report).await
}

/// Measures acquire latency with delayed replies.
async fn measure_latency(run: &Run, report: &mut Report) -> Result<(), BoxError> {
    let (servers, proxies) = start_servers(SERVERS).await;
    let urls: Vec<_> = proxies.iter().map(Proxy::url).collect();
    let clients = clients(&urls).await?;
    let of = |clients: &[Client]| RedLock::new(clients, "leasehold-bench:far");
    let acquire = async |lock: &RedLock| {
        let mut times = vec![];
        for _ in 0..20 {
            let begun = Instant::now();
            let guard = lock.lock().await?;
            times.push(begun.elapsed().as_secs_f64() * 1e3);
            guard.release().await?;
        }
        Ok::<_, BoxError>(times)
    };
    let mut locks = [of(&clients[..1]), of(&clients)];
    let healthy = run
        .interleave(&mut locks, async |lock| acquire(lock).await)
        .await?;
    servers[1].pause();
    let degraded = run
        .interleave(&mut locks, async |lock| acquire(lock).await)
        .await;
    servers[1].resume();
    let degraded = degraded?;

    let caption = "Time to acquire an uncontended `RedLock` from the main thread (`block_on`).\n\
                   A proxy delays every reply by 5 ms. The release is not timed.";
    let columns = ["p50 (ms)", "p99 (ms)", "Samples"];
    report.table("Acquire latency", caption, "Servers", &columns);
    report.row("1", &pooled_cells(&healthy[0]));
    for (label, results) in [("5", healthy), ("5 (1 unresponsive)", degraded)] {
        report.row(label, &pooled_cells(&results[1]));
    }
    Ok(())
}

/// The state of the first server.
#[derive(Clone, Copy)]
enum Health {
    Healthy,
    Slow,
    Frozen,
    Dead,
}

async fn measure_contention(run: &Run, report: &mut Report) -> Result<(), BoxError> {
    let duration = run.duration * DURATION_FACTOR;
    let caption = format!(
        "Holds per second of {COMPETITORS} clients that each hold one `RedLock` on three servers for {HOLD:?} at a time.\n\
         A proxy delays every reply by {REPLY_DELAY:?}. The first server fails at the start of one run of {duration:?}."
    );
    let slow = format!("{SLOWDOWN:?} slower");
    report.table(
        "Contention with a failed server",
        &caption,
        "Format",
        &["Healthy", &slow, "Frozen", "Dead"],
    );
    for (label, wire, is_fenced) in [
        ("Hash", Wire::Redisson, false),
        ("Hash, fenced", Wire::Redisson, true),
        ("Plain", Wire::Plain, false),
        ("Plain, fenced", Wire::Plain, true),
    ] {
        let configure = |lock: RedLock| if is_fenced { lock.fenced() } else { lock }.wire(wire);
        let mut cells = vec![];
        for health in [Health::Healthy, Health::Slow, Health::Frozen, Health::Dead] {
            cells.push(format!(
                "{:.1}",
                contended_rate(configure, health, duration).await?
            ));
        }
        report.row(label, &cells);
    }
    Ok(())
}

async fn contended_rate(
    configure: impl Fn(RedLock) -> RedLock,
    health: Health,
    duration: Duration,
) -> Result<f64, BoxError> {
    let (mut servers, mut proxies) = start_servers(3).await;
    let urls: Vec<_> = proxies.iter().map(Proxy::url).collect();
    let holds = Arc::new(AtomicU32::new(0));
    let mut competitors = JoinSet::new();
    for _ in 0..COMPETITORS {
        let lock = RedLock::new(clients(&urls).await?, "leasehold-bench:contended");
        competitors.spawn(compete(configure(lock), Arc::clone(&holds)));
    }
    sleep(duration / 4).await;
    match health {
        Health::Healthy => {}
        Health::Slow => {
            proxies[0].set_flow(Direction::Replies, Flow::Delayed(REPLY_DELAY + SLOWDOWN));
        }
        Health::Frozen => servers[0].pause(),
        Health::Dead => drop((proxies.remove(0), servers.remove(0))),
    }
    holds.store(0, Ordering::Relaxed);
    tokio::select! {
        Some(error) = competitors.join_next() => Err(error?.into()),
        () = sleep(duration) => Ok(f64::from(holds.load(Ordering::Relaxed)) / duration.as_secs_f64()),
    }
}

/// Counts its holds until a call fails.
async fn compete(lock: RedLock, holds: Arc<AtomicU32>) -> leasehold::Error {
    loop {
        if let Err(error) = lock.with(async |_| sleep(HOLD).await).await {
            return error;
        }
        holds.fetch_add(1, Ordering::Relaxed);
    }
}
