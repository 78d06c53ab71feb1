//! Counts the instructions and atomic operations per op with Callgrind.

use std::path::Path;
use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::features::Feature;
use super::lockstep::Lockstep;
use super::valgrind::{self, Profile};
use super::workload::{CLIENT_MARKER, Lock, SERVER_MARKER, Workload};
use crate::figures::figure;
use crate::report::{Report, Target};
use crate::run::{BoxError, select};
use crate::server::{self, Server};

const CLUSTER_TIMEOUT: Duration = Duration::from_secs(30);

const MANY_TASKS: Workload = Workload::many_tasks(Lock::Hash);
const DROPPED: Workload = Workload::many_tasks(Lock::Dropped);
const ONE_TASK: Workload = Workload::one_task(Lock::Hash);
const CYCLE: Workload = Workload::one_task(Lock::Async(Feature::Mutex));

/// Upper bounds, relative to rslock.
const TARGETS: [(Workload, Metric, f64); 5] = [
    (MANY_TASKS, Metric::ClientInstructions, 0.58),
    (MANY_TASKS, Metric::Atomics, 0.8),
    (DROPPED, Metric::ClientInstructions, 0.67),
    (MANY_TASKS, Metric::ServerInstructions, 1.0),
    (ONE_TASK, Metric::ServerInstructions, 1.4),
];

/// Upper bounds on the server's instructions, in cycles of a mutex.
const CYCLE_TARGETS: [(Lock, f64); 8] = [
    (Lock::Async(Feature::Hit), 0.5),
    (Lock::Async(Feature::LargeHit), 4.0),
    (Lock::Async(Feature::Fair), 2.2),
    (Lock::Async(Feature::Read), 2.9),
    (Lock::Async(Feature::Write), 2.4),
    (Lock::Async(Feature::Permit), 2.5),
    (Lock::Async(Feature::Commit), 2.8),
    (Lock::ContendedFair, 8.0),
];

/// The counts per op.
struct Counts {
    client_instructions: f64,
    atomics: f64,
    server_instructions: f64,
}

#[derive(Clone, Copy)]
enum Metric {
    ClientInstructions,
    Atomics,
    ServerInstructions,
}

impl Metric {
    const ALL: [Self; 3] = [
        Self::ClientInstructions,
        Self::Atomics,
        Self::ServerInstructions,
    ];

    fn name(self) -> &'static str {
        match self {
            Self::ClientInstructions => "Client instructions",
            Self::Atomics => "Atomic operations",
            Self::ServerInstructions => "Server instructions",
        }
    }

    fn of(self, counts: &Counts) -> f64 {
        match self {
            Self::ClientInstructions => counts.client_instructions,
            Self::Atomics => counts.atomics,
            Self::ServerInstructions => counts.server_instructions,
        }
    }
}

/// Measures the rows that contain `filter`. Copies their profiles to the directory `keep`.
pub(crate) async fn measure(
    report: &mut Report,
    filter: &str,
    keep: Option<&Path>,
) -> Result<(), BoxError> {
    valgrind::require()?;
    if let Some(keep) = keep {
        std::fs::create_dir_all(keep)
            .map_err(|error| format!("cannot create {keep:?}: {error}"))?;
    }
    let mut rows = vec![];
    for workload in select_workloads(filter)? {
        eprintln!("counting: {}", workload.label());
        rows.push((workload, count(workload, keep).await?));
    }

    add_table(report, "Further rows", &rows, false);
    report.keep_off_page();
    add_table(report, "Instructions per op", &rows, true);
    let row = |wanted| rows.iter().find(|(workload, _)| *workload == wanted);
    for (workload, metric, bound) in TARGETS {
        if let (Some((_, ours)), Some((_, rslock))) = (row(workload), row(baseline(workload))) {
            let name = metric.name().to_lowercase();
            let label = format!("{}: {name} / rslock", workload.label());
            let ratio = metric.of(ours) / metric.of(rslock);
            report.target(&label, Target::AtMost(bound), &[ratio]);
        }
    }
    for (lock, bound) in CYCLE_TARGETS {
        let ours = rows.iter().find(|(workload, _)| workload.lock == lock);
        if let (Some((workload, ours)), Some((_, mutex))) = (ours, row(CYCLE)) {
            let label = format!("{}: server instructions / `Mutex`", workload.label());
            let ratio = ours.server_instructions / mutex.server_instructions;
            report.target(&label, Target::AtMost(bound), &[ratio]);
        }
    }
    Ok(())
}

/// Adds a table of the rows that the page has, or of the others.
fn add_table(report: &mut Report, title: &str, rows: &[(Workload, Counts)], is_published: bool) {
    let mut rows = Vec::from_iter(rows);
    rows.retain(|(workload, _)| workload.lock.is_published() == is_published);
    if rows.is_empty() {
        return;
    }
    let caption = "Counted by Callgrind, in user space. The atomic operations are the client's.\n\
                   A relay makes every batch full, which is the best case for merged scripts.\n\
                   From the row \"no roster\" on, the URL has `failover_grace=off`.";
    report.table(title, caption, "Lock", &Metric::ALL.map(Metric::name));
    for (workload, counts) in rows {
        let cells = Metric::ALL.map(|metric| figure(metric.of(counts)));
        report.row(&workload.label(), &cells);
    }
}

/// Returns the workloads that match `filter`, and the baselines of their targets.
fn select_workloads(filter: &str) -> Result<Vec<Workload>, BoxError> {
    let many = Lock::ALL.map(Workload::many_tasks);
    let all = many.into_iter().chain(Lock::ALL.map(Workload::one_task));
    let all = all.chain(Workload::features());
    let labeled = all.map(|workload| (workload.label(), workload));
    let matches = select(labeled, |(label, _)| label, filter)?;
    let mut selected: Vec<_> = matches.into_iter().map(|(_, workload)| workload).collect();
    for (workload, ..) in TARGETS {
        if selected.contains(&workload) && !selected.contains(&baseline(workload)) {
            selected.push(baseline(workload));
        }
    }
    Ok(selected)
}

fn baseline(workload: Workload) -> Workload {
    Workload {
        lock: Lock::Rslock,
        ..workload
    }
}

/// Runs a workload with a new client and a new server, so that no row affects another.
async fn count(workload: Workload, keep: Option<&Path>) -> Result<Counts, BoxError> {
    let directory = tempfile::tempdir()?;
    let client = Profile {
        output: directory.path().join("client"),
        marker: CLIENT_MARKER,
    };
    let server = Profile {
        output: directory.path().join("server"),
        marker: SERVER_MARKER,
    };
    let (_server, relay) = start_server(&server, workload.lock).await?;
    workload.run_in(client.command(std::env::current_exe()?), &relay)?;

    if let Some(keep) = keep {
        let label = workload.label().to_lowercase();
        let path = keep.join(label.replace(['`', ',', ':'], "").replace(' ', "-"));
        client.save(&path.with_extension("client"))?;
        server.save(&path.with_extension("server"))?;
    }
    let (client, server) = (client.events()?, server.events()?);
    Ok(Counts {
        client_instructions: client.instructions / workload.ops(),
        atomics: client.atomics / workload.ops(),
        server_instructions: server.instructions / workload.ops(),
    })
}

async fn start_server(profile: &Profile, lock: Lock) -> Result<(Server, Lockstep), BoxError> {
    let is_cluster = lock == Lock::Cluster;
    let mut command = profile.command(server::program());
    // Periodic work and the slow log would grow with the elapsed time.
    command.args(["--hz", "1", "--slowlog-log-slower-than", "-1"]);
    if lock.is_majority() {
        command.args(server::DURABLE);
    }
    if is_cluster {
        // The default port of the cluster bus may be in use or out of range.
        let bus_port = server::free_port()?.to_string();
        command.args(["--cluster-enabled", "yes", "--cluster-port", &bus_port]);
        command.args(["--cluster-announce-ip", "127.0.0.1"]);
    }
    let server = Server::start_with(command).await?;
    let relay = Lockstep::bind(&server)?;
    if is_cluster {
        let formed = timeout(CLUSTER_TIMEOUT, form_cluster(&server, &relay)).await;
        formed.map_err(|_| format!("the cluster was not ready within {CLUSTER_TIMEOUT:?}"))??;
    }
    Ok((server, relay))
}

/// Assigns all slots to `server`, and makes it direct its clients to `relay`.
async fn form_cluster(server: &Server, relay: &Lockstep) -> Result<(), BoxError> {
    let port = relay.address()?.port().to_string();
    let announce = ["CONFIG", "SET", "cluster-announce-port", &port];
    server.execute(&announce).await?;
    let assign = ["CLUSTER", "ADDSLOTSRANGE", "0", "16383"];
    server.execute(&assign).await?;
    while server.execute(&["EXISTS", "key"]).await.is_err() {
        sleep(Duration::from_millis(50)).await;
    }
    Ok(())
}
