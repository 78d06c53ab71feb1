//! Concurrent acquisition of free permits over a slow network.

use std::time::Duration;

use leasehold::{Client, OptionalExtension, Permit};
use tokio::time::Instant;

use super::proxy::Proxy;
use crate::contender::join_all;
use crate::figures::{column, spread_cell};
use crate::report::{Report, Target};
use crate::run::{BoxError, Run};

const TASKS: u32 = 200;
const PERMITS: u64 = 1_000;
const DELAY: Duration = Duration::from_millis(20);
const WAIT: Duration = Duration::from_secs(1);

/// Measures how many tasks get a permit, and the time until the last call returns.
pub(crate) async fn measure(run: &Run, report: &mut Report) -> Result<(), BoxError> {
    let proxy = Proxy::start(&run.server, DELAY)?;
    let round_trip = proxy.round_trip().await?;
    let client = Client::connect(proxy.url()).await?;
    let results = run
        .interleave(&mut [()], async |()| {
            sample(&client, &run.unique_name()).await
        })
        .await?;
    client.close().await;

    let served = column(&results[0], |(served, _)| *served as f64);
    let times = column(&results[0], |(_, time)| time.as_secs_f64() * 1e3);
    let caption = format!(
        "{TASKS} tasks of one client each wait up to {WAIT:?} for one of {PERMITS} free permits.\n\
         A proxy adds {DELAY:?} to each round trip."
    );
    report.table("Free permits", &caption, "Metric", &["Median (min–max)"]);
    report.row("Tasks served", &[spread_cell(&served)]);
    report.row("Time until all calls return (ms)", &[spread_cell(&times)]);
    report.row("Round trip (ms)", &[spread_cell(&[round_trip])]);
    let metric = |name| format!("{TASKS} tasks, free permits: {name}");
    let all = Target::AtLeast(TASKS.into());
    report.target(&metric("tasks served"), all, &served);
    let trips = column(&times, |time| time / round_trip);
    report.target(&metric("time in round trips"), Target::AtMost(3.0), &trips);
    Ok(())
}

/// Returns the number of tasks served and the elapsed time. No permit is released until then.
async fn sample(client: &Client, name: &str) -> Result<(usize, Duration), BoxError> {
    let semaphore = client.permit_semaphore(name);
    semaphore.set_permits(PERMITS).await?;
    let acquire = |_| {
        let semaphore = semaphore.clone();
        async move { semaphore.try_acquire_for(WAIT).await.optional() }
    };
    let start = Instant::now();
    let permits = join_all((0..TASKS).map(acquire).collect()).await?;
    let elapsed = start.elapsed();
    let releases = permits.into_iter().flatten().map(Permit::release);
    let served = join_all(releases.collect()).await?.len();
    semaphore.delete().await?;
    Ok((served, elapsed))
}
