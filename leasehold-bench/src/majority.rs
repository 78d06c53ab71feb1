//! The acquire latency of `RedLock` on five servers, compared with one server.

use std::time::Duration;

use leasehold::{Client, RedLock};
use leasehold_test::proxy::{Direction, Flow};
use leasehold_test::{Proxy, Server};
use tokio::time::Instant;

use crate::figures::pooled_cells;
use crate::report::Report;
use crate::run::{BoxError, Run};

const SERVERS: usize = 5;
/// The simulated network delay of each reply.
const REPLY_DELAY: Duration = Duration::from_millis(5);
/// Durable servers count toward the quorum right after they start. Their data is on tmpfs.
const DURABLE: [&str; 4] = ["--appendonly", "yes", "--appendfsync", "always"];

async fn clients(urls: &[String]) -> Result<Vec<Client>, BoxError> {
    let mut clients = vec![];
    for url in urls {
        clients.push(Client::connect(url).await?);
    }
    Ok(clients)
}

/// Measures acquire latency with delayed replies.
pub(crate) async fn measure(run: &Run, report: &mut Report) -> Result<(), BoxError> {
    let (mut servers, mut proxies) = (vec![], vec![]);
    for _ in 0..SERVERS {
        let server = Server::start_with(&DURABLE).await;
        let proxy = Proxy::start(server.port()).await;
        proxy.set_flow(Direction::Replies, Flow::Delayed(REPLY_DELAY));
        proxies.push(proxy);
        servers.push(server);
    }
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
