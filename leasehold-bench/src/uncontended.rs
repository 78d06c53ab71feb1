//! Uncontended throughput and latency.

use std::time::Duration;

use tokio::time::Instant;

use crate::contender::{Contender, Raw};
use crate::figures::{Timing, ratios};
use crate::report::{Report, Target};
use crate::run::{Failure, Run};

const NAME: &str = "leasehold-bench:uncontended";
/// The number of ops over which server commands are counted.
const COUNTED: u32 = 1_000;

/// Measures a single task on every store and on the baselines.
pub(crate) async fn measure(run: &Run, report: &mut Report) -> Result<(), Failure> {
    let clients = run.clients().await?;
    let raw = Raw::new(&run.server).await?.of(NAME);
    let mut names = vec!["Raw `EVALSHA`".to_owned()];
    let mut contenders = vec![Contender::Raw(raw)];
    for (store, client) in &clients {
        names.push(format!("`Mutex`, {store}"));
        contenders.push(Contender::mutex(client, NAME));
    }
    #[cfg(feature = "rivals")]
    {
        let manager = rslock::LockManager::new(vec![run.server.url()]);
        names.push("rslock".to_owned());
        contenders.push(Contender::Rslock(manager, format!("{NAME}:rslock")));
    }
    let figures = run
        .in_turns(&mut contenders, async |contender| {
            timing(contender, run.turn).await
        })
        .await?;

    let caption = "One lock, used from the main thread (`block_on`) rather than a spawned task.";
    report.table("Uncontended", caption, "Lock", &Timing::COLUMNS);
    for (name, rounds) in names.iter().zip(&figures) {
        report.row(name, &Timing::cells(rounds));
    }
    let [raw, redis, memory] = [0, 1, 2].map(|variant| {
        figures[variant]
            .iter()
            .filter_map(|round| round.latency.p50)
            .collect::<Vec<_>>()
    });
    let what = "Uncontended: p50 on the in-memory store (µs)";
    report.target(what, Target::AtMost(2.0), &memory);
    let what = "Uncontended: p50, `Mutex` / raw `EVALSHA`";
    report.target(what, Target::AtMost(1.10), &ratios(&redis, &raw));
    let bare = commands(run, &mut contenders[0]).await?;
    let ours = commands(run, &mut contenders[1]).await?;
    let what = "Uncontended: commands per op beyond raw `EVALSHA`";
    report.target(what, Target::AtMost(0.0), &[ours - bare]);
    for (_, client) in clients {
        client.close().await;
    }
    Ok(())
}

/// Runs ops on the calling task for `duration`.
async fn timing(contender: &mut Contender, duration: Duration) -> Result<Timing, Failure> {
    let start = Instant::now();
    let latencies = contender.run(start, duration).await?;
    Ok(Timing::of(latencies, start.elapsed()))
}

/// Returns the server commands per op, including those called by scripts.
async fn commands(run: &Run, contender: &mut Contender) -> Result<f64, Failure> {
    let before = run.server.calls(|_| true).await?;
    for _ in 0..COUNTED {
        contender.hold(async || ()).await?;
    }
    let calls = run.server.calls(|_| true).await? - before;
    // Exclude the first `INFO` call.
    Ok((calls - 1) as f64 / f64::from(COUNTED))
}
