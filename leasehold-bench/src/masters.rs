//! Recovery time after a failover, and Redis Cluster throughput.
//!
//! Recovery is timed from the promotion of the new master, because the time until then depends on
//! the server configuration.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use leasehold::Client;
use leasehold_test::{Cluster, Group};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::contender::{Contender, run_tasks};
use crate::figures::{Timing, spread_cell};
use crate::report::Report;
use crate::run::{BoxError, Run};

/// The poll interval, and the pause between ops.
const PAUSE: Duration = Duration::from_millis(1);
/// How long the workload runs before and after a fault.
const CALM: Duration = Duration::from_millis(300);
/// How soon Redis detects a failure. The test harness defaults to a minute.
const DETECTION_MS: &str = "1000";
const TASKS: usize = 256;

/// A task that acquires and releases locks in one hash slot and records each acquisition time.
struct Work {
    grants: Arc<Mutex<Vec<Instant>>>,
    _task: JoinSet<()>,
}

impl Work {
    fn begin(client: &Client, tag: &str) -> Self {
        let grants = Arc::new(Mutex::new(vec![]));
        let (client, tag, log) = (client.clone(), tag.to_owned(), Arc::clone(&grants));
        let mut task = JoinSet::new();
        task.spawn(async move {
            for number in 0.. {
                // Use a new name each time, because a release may be lost in the failover.
                let name = format!("{{{tag}}}:leasehold-bench:{number}");
                if let Ok(guard) = client.mutex(&name).lock().await {
                    let now = Instant::now();
                    log.lock().unwrap_or_else(PoisonError::into_inner).push(now);
                    let _ = guard.release().await;
                }
                sleep(PAUSE).await;
            }
        });
        Self {
            grants,
            _task: task,
        }
    }

    fn grants(&self) -> Vec<Instant> {
        let grants = self.grants.lock();
        grants.unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Returns the milliseconds from `moment` to the next acquisition.
    async fn next_after(&self, moment: Instant) -> f64 {
        loop {
            if let Some(next) = self.grants().into_iter().find(|grant| *grant > moment) {
                return (next - moment).as_secs_f64() * 1e3;
            }
            sleep(PAUSE).await;
        }
    }

    /// Returns the longest interval between acquisitions after `since`, in milliseconds.
    fn longest_gap(&self, since: Instant) -> f64 {
        let grants = self.grants();
        let pairs = grants.windows(2).filter(|pair| pair[0] > since);
        let gaps = pairs.map(|pair| (pair[1] - pair[0]).as_secs_f64() * 1e3);
        gaps.fold(0.0, f64::max)
    }
}

/// The cause of a failover.
#[derive(Clone, Copy, Debug)]
enum Fault {
    Killed,
    Hangs,
    ByHand,
}

/// Measures recovery and throughput. Every failover uses a new deployment.
pub(crate) async fn measure(run: &Run, report: &mut Report) -> Result<(), BoxError> {
    let mut rows = vec![];
    for (fault, words) in [
        (Fault::Killed, "master killed"),
        (Fault::Hangs, "master paused"),
        (Fault::ByHand, "manual failover"),
    ] {
        let mut times = vec![];
        for _ in 0..run.rounds {
            times.push(with_sentinels(fault).await?);
        }
        rows.push((format!("Sentinel, {words}"), times));
    }
    let mut gaps = vec![];
    for (fault, words) in [
        (Fault::Killed, "master killed"),
        (Fault::Hangs, "master paused"),
        (Fault::ByHand, "manual failover"),
    ] {
        let mut times = vec![];
        for _ in 0..run.rounds {
            let (time, gap) = in_a_cluster(fault).await?;
            times.push(time);
            gaps.push(gap);
        }
        rows.push((format!("Cluster, {words}"), times));
    }
    let mut times = vec![];
    for _ in 0..run.rounds {
        times.push(cut(run).await?);
    }
    rows.push(("Single server, connections killed".to_owned(), times));

    let caption = "Time from the promotion of a new master, or from the disconnect, until a\n\
                   spawned task next acquires a lock. Failure detection by Redis is not included.";
    report.table("Recovery", caption, "Fault", &["ms (min–max)"]);
    for (label, times) in rows {
        report.row(&label, &[spread_cell(&times)]);
    }
    report.note(&format!(
        "Longest stall on the other masters during a Cluster failover: {} ms.",
        spread_cell(&gaps)
    ));
    throughput(run, report).await
}

async fn with_sentinels(fault: Fault) -> Result<f64, BoxError> {
    let mut group = Group::start_with(&[], &[("down-after-milliseconds", DETECTION_MS)]).await;
    let client = Client::connect(&group.url()).await?;
    let work = Work::begin(&client, "x");
    sleep(CALM).await;
    let before = group.master().await;
    let port = group.servers[before].port();
    match fault {
        Fault::Killed => group.servers[before].kill(),
        Fault::Hangs => group.servers[before].pause(),
        Fault::ByHand => {
            let change = ["SENTINEL", "FAILOVER", "locks"];
            group.sentinels[0].query::<()>(&change).await;
        }
    }
    let ask = ["SENTINEL", "GET-MASTER-ADDR-BY-NAME", "locks"];
    let switched = 'switched: loop {
        for sentinel in &group.sentinels {
            let (_, now): (String, u16) = sentinel.query(&ask).await;
            if now != port {
                break 'switched Instant::now();
            }
        }
        sleep(PAUSE).await;
    };
    Ok(work.next_after(switched).await)
}

/// Returns the recovery time and the longest stall on the other masters, in milliseconds.
async fn in_a_cluster(fault: Fault) -> Result<(f64, f64), BoxError> {
    let args = ["--cluster-require-full-coverage", "no"];
    let mut cluster = Cluster::start_with(3, &args).await;
    for server in &cluster.servers {
        let set = ["CONFIG", "SET", "cluster-node-timeout", DETECTION_MS];
        server.query::<()>(&set).await;
    }
    let client = Client::connect(&cluster.url()).await?;
    let before = cluster.master_of("x", None).await;
    let mut others = vec![];
    for tag in ["a", "b", "c", "d"] {
        if cluster.master_of(tag, None).await != before {
            others.push(Work::begin(&client, tag));
        }
    }
    let work = Work::begin(&client, "x");
    sleep(CALM).await;
    let begun = Instant::now();
    match fault {
        Fault::Killed => cluster.servers[before].kill(),
        Fault::Hangs => cluster.servers[before].pause(),
        Fault::ByHand => {
            let replica = cluster.replicas_of(before).await[0];
            let change = ["CLUSTER", "FAILOVER"];
            cluster.servers[replica].query::<()>(&change).await;
        }
    }
    while cluster.master_of("x", Some(before)).await == before {
        sleep(PAUSE).await;
    }
    let time = work.next_after(Instant::now()).await;
    sleep(CALM).await;
    let gaps = others.iter().map(|work| work.longest_gap(begun));
    Ok((time, gaps.fold(0.0, f64::max)))
}

/// Kills all normal connections except the benchmark's own. Returns the recovery time in ms.
async fn cut(run: &Run) -> Result<f64, BoxError> {
    let client = Client::connect(run.server.url()).await?;
    let work = Work::begin(&client, "x");
    sleep(CALM).await;
    let mut kill = redis::cmd("CLIENT");
    kill.arg("KILL").arg("TYPE").arg("normal");
    let _: u64 = kill.query_async(&mut run.server.connection()).await?;
    let time = work.next_after(Instant::now()).await;
    client.close().await;
    Ok(time)
}

/// Measures concurrent tasks whose locks are spread over all masters.
async fn throughput(run: &Run, report: &mut Report) -> Result<(), BoxError> {
    let cluster = Cluster::start().await;
    let client = Client::connect(&cluster.url()).await?;
    let mutex = |_| Contender::mutex(&client, &run.unique_name());
    let contenders: Vec<_> = (0..TASKS).map(mutex).collect();
    let figures = run
        .interleave(&mut [contenders], async |contenders| {
            run_tasks(contenders, run.duration).await
        })
        .await?;
    let caption = format!("{TASKS} spawned tasks, each with its own lock, on three masters.");
    report.table("Cluster throughput", &caption, "Lock", &Timing::COLUMNS);
    report.row("`Mutex`", &Timing::cells(&figures[0]));
    client.close().await;
    Ok(())
}
