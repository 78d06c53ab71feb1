//! The cost of renewing many leases from one client.

use std::time::Duration;

use leasehold::{Client, testing};
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use crate::figures::spread_cell;
use crate::report::{Report, Target};
use crate::run::{Failure, Run};

const HOLDS: u32 = 10_000;
/// The number of tasks that acquire the locks.
const TAKERS: u32 = 100;
/// Short enough for a quick run, but much longer than it takes to acquire all the locks.
const TTL: Duration = Duration::from_secs(9);

/// Counts script calls and tasks while 10,000 locks are held.
pub(crate) async fn measure(run: &Run, report: &mut Report) -> Result<(), Failure> {
    let client = Client::connect(run.server.url()).await?;
    let runtime = Handle::current().metrics();
    let tasks = runtime.num_alive_tasks();
    let guards = take(&client).await?;

    // Sample halfway between renewals, so that each interval covers one renewal of every lock.
    let begun = testing::stats(&client).renewal_batches;
    while testing::stats(&client).renewal_batches == begun {
        sleep(Duration::from_millis(10)).await;
    }
    let third = TTL / 3;
    let mut look = Instant::now() + third / 2;
    sleep_until(look).await;
    let evaluated = async || run.server.calls(|command| command == "evalsha").await;
    let mut before = evaluated().await?;
    let (mut calls, mut more) = (vec![], vec![]);
    for _ in 0..run.rounds {
        look += third;
        sleep_until(look).await;
        let now = evaluated().await?;
        calls.push((now - before) as f64 / f64::from(HOLDS / 100));
        more.push(runtime.num_alive_tasks() as f64 - tasks as f64);
        before = now;
    }
    let caption = "One client holds 10,000 locks on Redis and renews them every third of the TTL.";
    report.table("Renewal", caption, "Metric", &["Median (min–max)"]);
    report.row("`EVALSHA` calls per 100 renewals", &[spread_cell(&calls)]);
    report.row("Additional tokio tasks", &[spread_cell(&more)]);
    let what = "Renewal: `EVALSHA` calls per 100 renewals";
    report.target(what, Target::AtMost(1.0), &calls);
    let what = "Renewal: additional tasks";
    report.target(what, Target::AtMost(0.0), &more);
    drop(guards);
    client.close().await;
    Ok(())
}

async fn take(client: &Client) -> Result<Vec<leasehold::MutexGuard>, Failure> {
    let mut takers = JoinSet::new();
    for taker in 0..TAKERS {
        let client = client.clone();
        takers.spawn(async move {
            let mut guards = vec![];
            for hold in 0..HOLDS / TAKERS {
                let name = format!("leasehold-bench:renewals:{taker}:{hold}");
                guards.push(client.mutex(&name).ttl(TTL).lock().await?);
            }
            Ok::<_, leasehold::Error>(guards)
        });
    }
    let mut guards = vec![];
    while let Some(taken) = takers.join_next().await {
        guards.extend(taken??);
    }
    Ok(guards)
}
