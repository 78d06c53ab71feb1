//! The reliability and cost of renewing many leases from one client.
//!
//! A hold is lost if its release reports so. Memory is the growth in resident set size, including
//! the guards.

use std::time::Duration;

use leasehold::{Client, Error, MutexGuard};
use tokio::time::sleep;

use crate::contender::join_all;
use crate::figures::figure;
use crate::process;
use crate::report::{Report, Target};
use crate::run::{BoxError, Run};

const HOLDS: u32 = 100_000;
/// The number of tasks that acquire and release the locks.
const TASKS: u32 = 100;
/// A third of the default TTL, which shortens the run and triples the renewal rate.
const TTL: Duration = Duration::from_secs(10);

/// Holds the locks for three TTLs. Must be the first scenario in the process.
pub(crate) async fn measure(run: &Run, report: &mut Report) -> Result<(), BoxError> {
    let client = Client::connect(run.server.url()).await?;
    let rss_before = process::rss()?;
    let tasks = (0..TASKS).map(|_| acquire(client.clone(), run.unique_name()));
    let guards = join_all(tasks.collect()).await?;

    let duration = TTL * 3;
    let (client_before, server_before) = (process::cpu_time(), run.server.cpu_time().await?);
    sleep(duration).await;
    let client_cpu = process::cpu_time() - client_before;
    let server_cpu = run.server.cpu_time().await? - server_before;
    let bytes = (process::rss()? - rss_before) / f64::from(HOLDS);
    let lost = join_all(guards.into_iter().map(release).collect()).await?;
    let lost = f64::from(lost.iter().sum::<u32>());
    client.close().await;

    let holds = figure(HOLDS.into());
    let caption = format!("One client holds {holds} mutexes with a {TTL:?} TTL for {duration:?}.");
    report.table("Renewal", &caption, "Metric", &["Value"]);
    let per_second = |cpu: f64| figure(cpu / 1e3 / duration.as_secs_f64());
    report.row("Client CPU (ms/s)", &[per_second(client_cpu)]);
    report.row("Server CPU (ms/s)", &[per_second(server_cpu)]);
    report.row("Memory per hold (bytes)", &[figure(bytes)]);
    report.row("Holds lost", &[figure(lost)]);
    let metric = |name| format!("{holds} holds renewed for three TTLs: {name}");
    report.target(&metric("holds lost"), Target::AtMost(0.0), &[lost]);
    report.target(&metric("bytes per hold"), Target::AtMost(2048.0), &[bytes]);
    Ok(())
}

async fn acquire(client: Client, prefix: String) -> Result<Vec<MutexGuard>, Error> {
    let mut guards = vec![];
    for hold in 0..HOLDS / TASKS {
        let mutex = client.mutex(&format!("{prefix}:{hold}")).ttl(TTL);
        guards.push(mutex.lock().await?);
    }
    Ok(guards)
}

/// Releases the locks and returns the number that were lost.
async fn release(guards: Vec<MutexGuard>) -> Result<u32, Error> {
    let mut lost = 0;
    for guard in guards {
        match guard.release().await {
            Err(Error::Lost(_)) => lost += 1,
            result => result?,
        }
    }
    Ok(lost)
}
