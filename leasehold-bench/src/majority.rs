//! `RedLock` on five servers, compared with one server and with rslock.

use std::time::Duration;

use leasehold::{Client, RedLock, Wire};
use leasehold_test::proxy::{Direction, Flow};
use leasehold_test::{Proxy, Server};
use tokio::time::Instant;

use crate::contender::{Contender, run_tasks};
use crate::figures::{Timing, pooled_cells};
use crate::report::Report;
use crate::run::{BoxError, Run};

const SERVERS: usize = 5;
/// The simulated network delay of each reply.
const REPLY_DELAY: Duration = Duration::from_millis(5);
const TASKS: usize = 64;
/// Durable servers count toward the quorum right after they start. Their data is on tmpfs.
const DURABLE: [&str; 4] = ["--appendonly", "yes", "--appendfsync", "always"];

async fn clients(urls: &[String]) -> Result<Vec<Client>, BoxError> {
    let mut clients = vec![];
    for url in urls {
        clients.push(Client::connect(url).await?);
    }
    Ok(clients)
}

pub(crate) async fn measure(run: &Run, report: &mut Report) -> Result<(), BoxError> {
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
) -> Result<(), BoxError> {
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

/// Measures concurrent tasks, each with its own lock, without added delay.
async fn near(run: &Run, report: &mut Report, urls: &[String]) -> Result<(), BoxError> {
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
        .interleave(&mut crowds, async |crowd| {
            run_tasks(crowd, run.duration).await
        })
        .await?;

    let caption = format!("{TASKS} spawned tasks, each with its own lock. No added delay.");
    report.table(
        "Throughput on five servers",
        &caption,
        "Lock",
        &Timing::COLUMNS,
    );
    for (label, rounds) in ["`RedLock`, plain format", "rslock"].iter().zip(&figures) {
        report.row(label, &Timing::cells(rounds));
    }
    Ok(())
}
