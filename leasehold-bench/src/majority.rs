//! `RedLock` on five servers, compared with one server and with rslock.

use std::time::Duration;

use leasehold::{Client, RedLock, Wire};
use leasehold_test::proxy::{Direction, Flow};
use leasehold_test::{Proxy, Server};
use rustix::time::{ClockId, clock_gettime};
use tokio::time::Instant;

use crate::contender::Contender;
use crate::figures::{Timing, median_cell, p50s, pooled_cells, ratios, throughputs};
use crate::many;
use crate::report::{Report, Target};
use crate::run::{Failure, Run};

const SERVERS: usize = 5;
/// The simulated network delay of each reply.
const REPLY_DELAY: Duration = Duration::from_millis(5);
const TASKS: usize = 64;
/// Durable servers count toward the quorum right after they start. Their data is on tmpfs.
const DURABLE: [&str; 4] = ["--appendonly", "yes", "--appendfsync", "always"];

fn cpu_time() -> Duration {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    let seconds = u64::try_from(time.tv_sec).unwrap_or(0);
    Duration::new(seconds, u32::try_from(time.tv_nsec).unwrap_or(0))
}

/// Runs one round. Returns its timing and this process's CPU time per op in microseconds.
async fn round(
    contenders: &mut Vec<Contender>,
    duration: Duration,
) -> Result<(Timing, f64), Failure> {
    let (start, cpu_before) = (Instant::now(), cpu_time());
    let latencies = many::latencies(contenders, duration).await?;
    let (elapsed, cpu) = (start.elapsed(), cpu_time().saturating_sub(cpu_before));
    let cpu_per_op = cpu.as_secs_f64() * 1e6 / latencies.len() as f64;
    Ok((Timing::of(latencies, elapsed), cpu_per_op))
}

async fn clients(urls: &[String]) -> Result<Vec<Client>, Failure> {
    let mut clients = vec![];
    for url in urls {
        clients.push(Client::connect(url).await?);
    }
    Ok(clients)
}

pub(crate) async fn measure(run: &Run, report: &mut Report) -> Result<(), Failure> {
    let (mut servers, mut proxies) = (vec![], vec![]);
    for _ in 0..SERVERS {
        let server = Server::start_with(&DURABLE).await;
        let proxy = Proxy::start(server.port()).await;
        proxy.set_flow(Direction::Replies, Flow::Delayed(REPLY_DELAY));
        proxies.push(proxy);
        servers.push(server);
    }
    far(run, report, &servers, &proxies).await?;
    let urls: Vec<_> = servers.iter().map(Server::url).collect();
    near(run, report, &urls).await
}

/// Measures acquire latency with delayed replies.
async fn far(
    run: &Run,
    report: &mut Report,
    servers: &[Server],
    proxies: &[Proxy],
) -> Result<(), Failure> {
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
        Ok::<_, Failure>(times)
    };
    let mut locks = [of(&clients[..1]), of(&clients)];
    let healthy = run
        .in_turns(&mut locks, async |lock| acquire(lock).await)
        .await?;
    servers[1].pause();
    let degraded = run
        .in_turns(&mut locks, async |lock| acquire(lock).await)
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
        let what = format!("RedLock: acquire p50 by server count, {label} / 1");
        let ratio = ratios(&p50s(&results[1]), &p50s(&results[0]));
        report.target(&what, Target::AtMost(1.2), &ratio);
    }
    Ok(())
}

/// Measures concurrent tasks, each with its own lock, without added delay.
async fn near(run: &Run, report: &mut Report, urls: &[String]) -> Result<(), Failure> {
    let clients = clients(urls).await?;
    let name = |task| format!("leasehold-bench:majority:{task}");
    let ours = |task| Contender::RedLock(RedLock::new(&clients, &name(task)).wire(Wire::Plain));
    let mut crowds = vec![(0..TASKS).map(ours).collect::<Vec<_>>()];
    #[cfg(feature = "rivals")]
    {
        let manager = rslock::LockManager::new(urls.to_vec());
        let theirs = |task| Contender::Rslock(manager.clone(), format!("{}:rslock", name(task)));
        crowds.push((0..TASKS).map(theirs).collect());
    }
    let figures = run
        .in_turns(&mut crowds, async |crowd| round(crowd, run.turn).await)
        .await?;
    let results: Vec<(Vec<Timing>, Vec<f64>)> = figures
        .into_iter()
        .map(|rounds| rounds.into_iter().unzip())
        .collect();

    let caption = format!("{TASKS} spawned tasks, each with its own lock. No added delay.");
    let columns = [&Timing::COLUMNS[..], &["Client CPU (µs/op)"]].concat();
    report.table("Throughput on five servers", &caption, "Lock", &columns);
    for (label, (timings, cpu)) in ["`RedLock`, plain format", "rslock"].iter().zip(&results) {
        let mut cells = Timing::cells(timings);
        cells.push(median_cell(cpu.iter().copied()));
        report.row(label, &cells);
    }
    if let [(ours, our_cpu), (theirs, their_cpu)] = &results[..] {
        let what = |metric| format!("RedLock: {metric}, `RedLock` / rslock");
        let ratio = ratios(&throughputs(ours), &throughputs(theirs));
        report.target(&what("ops/s"), Target::AtLeast(1.0), &ratio);
        let ratio = ratios(our_cpu, their_cpu);
        report.target(&what("client CPU per op"), Target::AtMost(0.7), &ratio);
        let ratio: Vec<_> = ours
            .iter()
            .zip(theirs)
            .filter_map(|(ours, theirs)| Some(ours.latency.p99? / theirs.latency.p99?))
            .collect();
        report.target(&what("p99"), Target::AtMost(1.0), &ratio);
    }
    Ok(())
}
