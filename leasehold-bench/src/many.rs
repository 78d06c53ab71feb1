//! Concurrent tasks that share a client, each with its own lock.

use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::ceiling;
use crate::contender::{Contender, Raw};
use crate::figures::{Latency, Timing, ratios, throughputs};
use crate::report::{Report, Target};
use crate::run::{Failure, Run};

const TASKS: usize = 256;

/// A variant of the scenario.
enum Load {
    Workload(Vec<Contender>),
    /// `redis-benchmark`.
    Ceiling,
}

/// Measures 256 tasks on every store and on the baselines.
pub(crate) async fn measure(run: &Run, report: &mut Report) -> Result<(), Failure> {
    let clients = run.clients().await?;
    let raw = Raw::new(&run.server).await?;
    let mut names = vec!["Raw `EVALSHA`".to_owned()];
    let mut loads = vec![workload(|name| Contender::Raw(raw.of(name)))];
    for (store, client) in &clients {
        names.push(format!("`Mutex`, {store}"));
        loads.push(workload(|name| Contender::mutex(client, name)));
    }
    names.push("`redis-benchmark` (server limit)".to_owned());
    loads.push(Load::Ceiling);
    #[cfg(feature = "rivals")]
    {
        let manager = rslock::LockManager::new(vec![run.server.url()]);
        names.push("rslock".to_owned());
        loads.push(workload(|name| {
            Contender::Rslock(manager.clone(), format!("{name}:rslock"))
        }));
    }
    let figures = run
        .in_turns(&mut loads, async |load| match load {
            Load::Workload(workload) => timing(workload, run.turn).await,
            Load::Ceiling => Ok(Timing {
                ops_per_second: ceiling::throughput(run, &raw, TASKS).await?,
                latency: Latency::default(),
            }),
        })
        .await?;

    let caption = format!("{TASKS} spawned tasks share one client. Each task has its own lock.");
    report.table("Concurrent", &caption, "Lock", &Timing::COLUMNS);
    for (name, rounds) in names.iter().zip(&figures) {
        report.row(name, &Timing::cells(rounds));
    }
    let what = "Concurrent: ops/s, `Mutex` / raw `EVALSHA`";
    let ratio = ratios(&throughputs(&figures[1]), &throughputs(&figures[0]));
    report.target(what, Target::AtLeast(0.85), &ratio);
    for (_, client) in clients {
        client.close().await;
    }
    Ok(())
}

/// Creates one contender per task, each with its own lock name.
fn workload(contender: impl Fn(&str) -> Contender) -> Load {
    let one = |task| contender(&format!("leasehold-bench:many:{task}"));
    Load::Workload((0..TASKS).map(one).collect())
}

/// Runs all contenders concurrently and returns their combined throughput and latency.
pub(crate) async fn timing(
    contenders: &mut Vec<Contender>,
    duration: Duration,
) -> Result<Timing, Failure> {
    let start = Instant::now();
    let latencies = latencies(contenders, duration).await?;
    Ok(Timing::of(latencies, start.elapsed()))
}

/// Runs each contender in a spawned task for `duration`. Returns every op's latency in µs.
pub(crate) async fn latencies(
    contenders: &mut Vec<Contender>,
    duration: Duration,
) -> Result<Vec<f64>, Failure> {
    let start = Instant::now();
    let mut tasks = JoinSet::new();
    for mut contender in contenders.drain(..) {
        tasks.spawn(async move {
            let latencies = contender.run(start, duration).await?;
            Ok::<_, Failure>((contender, latencies))
        });
    }
    let mut all = vec![];
    while let Some(done) = tasks.join_next().await {
        let (contender, latencies) = done??;
        contenders.push(contender);
        all.extend(latencies);
    }
    Ok(all)
}
