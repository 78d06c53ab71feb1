//! Locks on a link with the round trip of a real network, with and without the protection against failovers.

use std::time::Duration;

use leasehold::Client;
use rslock::LockManager;
use tokio::time::Instant;

use super::grace::{LONGEST_LEASE, time_one_op};
use super::proxy::Proxy;
use super::three_nodes::{follow, start_node, wait_for_two_replicas};
use crate::contender::{Contender, run_tasks};
use crate::figures::{Latency, Timing, column, figure, median_cell, spread_cell};
use crate::report::Report;
use crate::run::{BoxError, Run};
use crate::server::Server;

const ROUND_TRIP: Duration = Duration::from_millis(2);
/// Against this round trip, the time in the servers is too short to count.
const LONG_ROUND_TRIP: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, PartialEq)]
enum Setup {
    Default,
    Off,
    Protected,
    Rslock,
    Redissun,
}

struct Workload {
    label: &'static str,
    clients: usize,
    tasks_per_client: usize,
    shares_lock: bool,
}

const WORKLOADS: [Workload; 4] = [
    Workload::apart("1 task", 1),
    Workload::apart("16 tasks", 16),
    Workload::apart("64 tasks", 64),
    Workload {
        label: "One lock, 3 clients",
        clients: 3,
        tasks_per_client: 4,
        shares_lock: true,
    },
];

impl Workload {
    const fn apart(label: &'static str, tasks: usize) -> Self {
        Self {
            label,
            clients: 1,
            tasks_per_client: tasks,
            shares_lock: false,
        }
    }
}

impl Setup {
    const ALL: [Self; 5] = [
        Self::Default,
        Self::Off,
        Self::Protected,
        Self::Rslock,
        Self::Redissun,
    ];

    fn label(self) -> &'static str {
        match self {
            Self::Default => "`Mutex`",
            Self::Off => "`Mutex` with `off`",
            Self::Protected => "protected `Mutex`",
            Self::Rslock => "rslock",
            Self::Redissun => "redissun",
        }
    }

    /// Connects one client, and returns a contender for each of the `names`.
    async fn connect(
        self,
        run: &Run,
        url: &str,
        names: &[String],
    ) -> Result<Vec<Contender>, BoxError> {
        let builder = Client::builder().ttl(LONGEST_LEASE);
        let builder = match self {
            Self::Default => builder,
            Self::Off => builder.failover_grace_off(),
            Self::Protected => builder.replicas(1).failover_grace(LONGEST_LEASE),
            Self::Rslock => {
                let manager = LockManager::new(vec![url]);
                let lock = |name: &String| Contender::Rslock(manager.clone(), name.clone());
                return Ok(names.iter().map(lock).collect());
            }
            Self::Redissun => {
                let lock = Contender::redissun(url).await?;
                return Ok(names.iter().cloned().map(lock).collect());
            }
        };
        let client = builder.connect(url).await?;
        time_one_op(run, &client).await?;
        Ok(names
            .iter()
            .map(|name| Contender::mutex(&client, name))
            .collect())
    }
}

/// Measures each workload in each setup, and the round trips of `lock`.
pub(crate) async fn measure(run: &Run, report: &mut Report) -> Result<(), BoxError> {
    let master = start_node().await?;
    let link = Proxy::start(&master, ROUND_TRIP)?;
    let replicas = [start_node().await?, start_node().await?];
    for replica in &replicas {
        follow(replica, link.url()).await?;
    }
    wait_for_two_replicas(&master).await?;

    let setting = format!(
        "The clients and two replicas each have a round trip of {} ms to the master.\n\
         Each task has its own lock, except in the last workload, where each client has four tasks.",
        figure(link.round_trip().await?)
    );
    let caption =
        format!("{setting}\nA protected client has `replicas(1)` and the failover grace.");
    let columns = ["ops/s (min–max)", "p50 (ms)", "p99 (ms)", "Scripts per op"];
    report.table("Throughput with latency", &caption, "Workload", &columns);
    let mut rows = vec![];
    for workload in &WORKLOADS {
        rows.push(compare(run, report, &master, link.url(), workload).await?);
    }

    let distant = Proxy::start(&master, LONG_ROUND_TRIP)?;
    let caption = format!("The median time of `lock`, in round trips of {LONG_ROUND_TRIP:?}.");
    report.table("Round trips of a lock", &caption, "Lock", &["Round trips"]);
    for setup in Setup::ALL {
        let lock = setup
            .connect(run, distant.url(), &[run.unique_name()])
            .await?;
        report.row(
            setup.label(),
            &[format!("{:.0}", round_trips(&lock[0]).await?)],
        );
    }

    report.keep_off_page();
    let columns = [
        "Leasehold",
        "With the grace and `replicas=1`",
        "rslock",
        "redissun",
    ];
    report.table("Ops per second", &setting, "Workload", &columns);
    for (workload, cells) in WORKLOADS.iter().zip(rows) {
        report.row(workload.label, &cells);
    }
    Ok(())
}

/// Adds a row for each setup, and returns the throughput of all but `off`, which the page has
/// from `grace`.
async fn compare(
    run: &Run,
    report: &mut Report,
    master: &Server,
    url: &str,
    workload: &Workload,
) -> Result<Vec<String>, BoxError> {
    let mut variants = vec![];
    for setup in Setup::ALL {
        let (shared, mut tasks) = (run.unique_name(), vec![]);
        let name = |_| {
            if workload.shares_lock {
                shared.clone()
            } else {
                run.unique_name()
            }
        };
        for _ in 0..workload.clients {
            let names: Vec<_> = (0..workload.tasks_per_client).map(name).collect();
            tasks.extend(setup.connect(run, url, &names).await?);
        }
        variants.push(tasks);
    }
    let sample = async |tasks: &mut Vec<Contender>| {
        let before = scripts(master).await?;
        let timing = run_tasks(tasks, run.duration).await?;
        Ok((
            timing,
            (scripts(master).await? - before) / timing.ops as f64,
        ))
    };
    let results = run.interleave(&mut variants, sample).await?;
    let mut published = vec![];
    for (setup, rounds) in Setup::ALL.into_iter().zip(results) {
        let millis = |percentile: fn(&Timing) -> Option<f64>| {
            let micros = rounds.iter().filter_map(|(timing, _)| percentile(timing));
            median_cell(micros.map(|micros| micros / 1e3))
        };
        let cells = [
            spread_cell(&column(&rounds, |(timing, _)| timing.ops_per_second)),
            millis(|timing| timing.latency.p50),
            millis(|timing| timing.latency.p99),
            median_cell(rounds.iter().map(|&(_, scripts)| scripts)),
        ];
        report.row(&format!("{}, {}", workload.label, setup.label()), &cells);
        if setup != Setup::Off {
            published.push(cells[0].clone());
        }
    }
    Ok(published)
}

/// Returns the number of scripts that the server has run.
async fn scripts(server: &Server) -> Result<f64, BoxError> {
    let mut calls = 0.0;
    for line in server.info("commandstats").await?.lines() {
        if let Some(("cmdstat_eval" | "cmdstat_evalsha", rest)) = line.split_once(":calls=") {
            calls += rest.split(',').next().unwrap_or_default().parse::<f64>()?;
        }
    }
    Ok(calls)
}

async fn round_trips(lock: &Contender) -> Result<f64, BoxError> {
    let mut samples = vec![];
    for _ in 0..5 {
        let start = Instant::now();
        let record = async || samples.push(start.elapsed().div_duration_f64(LONG_ROUND_TRIP));
        lock.hold(record).await?;
    }
    Ok(Latency::of(samples).p50.ok_or("no samples")?)
}
