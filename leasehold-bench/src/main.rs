//! Closed-loop benchmarks for Leasehold. See this crate's README for the method.

mod beside;
mod build_cost;
mod chart;
mod cluster_cost;
mod contender;
mod cores;
#[cfg(feature = "rivals")]
mod counts;
#[cfg(feature = "masters")]
mod failovers;
mod figures;
mod hand_over;
mod idle;
#[cfg(feature = "masters")]
mod majority;
#[cfg(feature = "masters")]
mod masters;
#[cfg(feature = "rivals")]
mod minimal;
mod process;
mod queue;
mod readers;
mod report;
mod run;
mod server;
mod stores;
mod targets;
mod waiters;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::{Parser, Subcommand};

use report::Report;
use run::{BoxError, Run};

/// Benchmark Leasehold against its performance targets and other lock libraries.
#[derive(Debug, Parser)]
#[command(version)]
struct Cli {
    #[command(subcommand)]
    what: What,
    /// Redis server to use. Defaults to a temporary redis-server.
    #[arg(long, global = true)]
    url: Option<String>,
    /// Number of rounds. Each round runs every variant of a scenario once.
    #[arg(long, global = true, default_value_t = 10)]
    rounds: u32,
    /// Duration of each variant's run in a round.
    #[arg(long, global = true, default_value_t = 0.5)]
    seconds: f64,
}

#[derive(Debug, Subcommand)]
enum What {
    /// Run renewals, contention, throughput, allocations, permits and values.
    #[cfg(feature = "rivals")]
    Targets,
    /// Measure fairness between four clients that contend for one lock.
    Contention {
        /// Measure only the table rows that contain this text, such as "mutex".
        filter: Option<String>,
    },
    /// Measure the waits of 30 clients whose occasional calls keep one lock busy.
    HotLock,
    /// Compare uncontended throughput and CPU time with rslock and a minimal client.
    #[cfg(feature = "rivals")]
    Throughput,
    /// Count the instructions and atomic operations per op. Needs Valgrind.
    #[cfg(feature = "rivals")]
    Counts {
        /// Measure only the table rows that contain this text, such as "64 tasks, mutex, hash".
        filter: Option<String>,
        /// Keep the profiles of each row in this directory, for `callgrind_annotate`.
        #[arg(long, value_name = "DIR")]
        keep: Option<PathBuf>,
        /// Replace the "Instruction counts" section of this Markdown file with the results.
        #[arg(long, conflicts_with = "filter")]
        page: Option<PathBuf>,
    },
    /// Measure the throughput, the round trips and the pause of the failover grace.
    #[cfg(feature = "rivals")]
    Grace {
        /// Replace the "The cost of protection" section of this Markdown file with the results.
        #[arg(long)]
        page: Option<PathBuf>,
    },
    /// Measure locks on a link with a round trip of 2 ms, also with the protection against failovers.
    #[cfg(feature = "rivals")]
    Network {
        /// Replace the "On a network" section of this Markdown file with the results.
        #[arg(long)]
        page: Option<PathBuf>,
    },
    /// Count the heap allocations per op. Needs Valgrind.
    #[cfg(feature = "rivals")]
    Allocations,
    /// Measure 200 tasks acquiring free permits over a slow network.
    Permits,
    /// Measure the round trips of a read-modify-write.
    Values,
    /// Measure the CPU time for ten times the holds, waiters, members and size of a reply.
    Scaling {
        /// Measure only the table rows that contain this text, such as "readers, local".
        filter: Option<String>,
    },
    /// Measure the cost of a large reply where the client expects a number.
    Replies,
    /// Renew 100,000 holds for three TTLs.
    Renewals,
    /// Compare `leasehold ls` with `redis-cli --scan`, and `leasehold run` with flock.
    Command {
        /// The `leasehold` binary to measure.
        #[arg(long, default_value = "target/dist/leasehold")]
        cli: PathBuf,
    },
    /// Run waiters, stores, hand-over, queue, readers and idle.
    All,
    /// Compare Leasehold with Java, Go, Python, Node.js and Rust lock libraries.
    Beside {
        /// Replace the "Other libraries" section of this Markdown file with the results, and write
        /// a chart next to it, with the extension `.svg`.
        #[arg(long)]
        page: Option<PathBuf>,
        /// Directory of the drivers built by `./check drivers`.
        #[arg(long, default_value = "target/interop")]
        drivers: PathBuf,
    },
    /// Measure what each library does when a holder is killed, and when the server loses its data.
    Crash {
        /// Replace the "Crashes" section of this Markdown file with the results.
        #[arg(long)]
        page: Option<PathBuf>,
        /// Directory of the drivers built by `./check drivers`.
        #[arg(long, default_value = "target/interop")]
        drivers: PathBuf,
    },
    /// Check only the targets for contended mutexes, readers and renewal CPU time.
    #[cfg(feature = "rivals")]
    Contended {
        /// Directory of the drivers built by `./check drivers`.
        #[arg(long, default_value = "target/interop")]
        drivers: PathBuf,
    },
    /// Measure what Leasehold and rslock add to the build time and the size of a program.
    Build {
        /// Replace the "Building" section of this Markdown file with the results.
        #[arg(long)]
        page: Option<PathBuf>,
    },
    /// Measure how the traffic and the first lock of a client grow with the masters of a cluster.
    ClusterCost,
    /// Measure the cost of 10,000 tasks waiting for one lock.
    Waiters,
    /// Measure the CPU time of tasks that wait for 1,000 locks.
    Idle,
    /// Measure uncontended locks on each store, with one task and with 256.
    Stores,
    /// Measure lock hand-off latency between two processes.
    HandOver,
    /// Measure a fair mutex with 10 and with 1,000 waiters.
    Queue,
    /// Measure 64 readers of one read-write lock in four processes.
    Readers,
    /// Measure recovery after a failover, and Redis Cluster throughput.
    #[cfg(feature = "masters")]
    Masters,
    /// Measure for how long a failover or the loss of a replica pauses new locks.
    #[cfg(feature = "masters")]
    Failovers {
        /// Replace the "Failovers" section of this Markdown file with the results.
        #[arg(long)]
        page: Option<PathBuf>,
    },
    /// Measure the latency of RedLock, and its contended rate while a server fails.
    #[cfg(feature = "masters")]
    Majority,
    /// Child process of `readers`.
    #[command(hide = true)]
    Read {
        /// Use one mutex per task instead, with this process number in its name.
        #[arg(long)]
        apart: Option<usize>,
    },
    /// Child process of `beside`: the driver for the Rust libraries.
    #[command(hide = true)]
    Drive,
    /// Child process of `counts` and `allocations`.
    #[cfg(feature = "rivals")]
    #[command(hide = true)]
    Workload {
        /// The server's address.
        address: std::net::SocketAddr,
        /// The workload as JSON.
        workload: String,
    },
    /// Child process of `hand-over`.
    #[command(hide = true)]
    Contend {
        /// Lock implementation.
        #[arg(long)]
        by: hand_over::By,
    },
}

#[tokio::main]
async fn main() -> ExitCode {
    let cli = Cli::parse();
    let duration = match Duration::try_from_secs_f64(cli.seconds) {
        Ok(duration) if !duration.is_zero() && cli.rounds > 0 => duration,
        _ => {
            eprintln!("leasehold-bench: --rounds and --seconds must be greater than zero");
            return ExitCode::from(64);
        }
    };
    let done = match (cli.what, cli.url) {
        (What::Contend { by }, Some(url)) => hand_over::contend_and_print(&url, by, duration).await,
        #[cfg(feature = "rivals")]
        (What::Workload { address, workload }, _) => {
            counts::workload::run(address, &workload).await
        }
        (What::Drive, _) => beside::drive().await,
        (What::Read { apart }, Some(url)) => readers::read(&url, apart, duration).await,
        (what, url) => measure(what, url, cli.rounds, duration).await,
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("leasehold-bench: {error}");
            ExitCode::FAILURE
        }
    }
}

async fn measure(
    what: What,
    url: Option<String>,
    rounds: u32,
    duration: Duration,
) -> Result<(), BoxError> {
    let (page, section) = match &what {
        #[cfg(feature = "rivals")]
        What::Counts { page, .. } => (page, "Instruction counts"),
        #[cfg(feature = "rivals")]
        What::Grace { page } => (page, "The cost of protection"),
        #[cfg(feature = "rivals")]
        What::Network { page } => (page, "On a network"),
        What::Build { page } => (page, "Building"),
        What::Beside { page, .. } => (page, "Other libraries"),
        What::Crash { page, .. } => (page, "Crashes"),
        #[cfg(feature = "masters")]
        What::Failovers { page } => (page, "Failovers"),
        _ => (&None, ""),
    };
    if let Some(page) = page {
        // Fail before the measurement if the section is missing.
        report::page_with_section(page, section, "")?;
    }
    let run = Run::begin(url, rounds, duration).await?;
    let is_timed = match what {
        #[cfg(feature = "rivals")]
        What::Counts { .. } | What::Allocations => false,
        _ => true,
    };
    let mut report = Report::begin(&run, is_timed).await?;
    run_scenarios(&what, &run, &mut report).await?;
    report.print();
    page.as_ref()
        .map_or(Ok(()), |page| report.write_section(page, section))
}

async fn run_scenarios(what: &What, run: &Run, report: &mut Report) -> Result<(), BoxError> {
    match what {
        #[cfg(feature = "rivals")]
        What::Targets => targets::measure(run, report).await,
        What::Contention { filter } => {
            targets::contention::measure(run, report, filter.as_deref().unwrap_or("")).await
        }
        #[cfg(feature = "rivals")]
        What::Throughput => targets::throughput::measure(run, report).await,
        #[cfg(feature = "rivals")]
        What::Counts { filter, keep, .. } => {
            let filter = filter.as_deref().unwrap_or("");
            counts::instructions::measure(report, filter, keep.as_deref()).await
        }
        #[cfg(feature = "rivals")]
        What::Allocations => counts::allocations::measure(report).await,
        #[cfg(feature = "rivals")]
        What::Grace { .. } => targets::grace::measure(run, report).await,
        #[cfg(feature = "rivals")]
        What::Network { .. } => targets::network::measure(run, report).await,
        What::HotLock => targets::hot_lock::measure(run, report).await,
        What::Values => targets::values::measure(run, report).await,
        What::Permits => targets::permits::measure(run, report).await,
        What::Scaling { filter } => {
            targets::scaling::measure(run, report, filter.as_deref().unwrap_or("")).await
        }
        What::Replies => targets::scaling::replies::measure(run, report).await,
        What::Renewals => targets::renewals::measure(run, report).await,
        What::Command { cli } => targets::command::measure(run, report, cli).await,
        What::All => {
            // Must run first: reusing memory freed by other scenarios would hide the growth in RSS.
            waiters::measure(run, report).await?;
            report.move_to_end();
            stores::measure(run, report).await?;
            hand_over::measure(run, report).await?;
            queue::measure(run, report).await?;
            readers::measure(run, report).await?;
            idle::measure(run, report).await
        }
        #[cfg(feature = "rivals")]
        What::Contended { drivers } => {
            targets::contention::measure(run, report, "mutex").await?;
            readers::measure(run, report).await?;
            beside::measure_targets(run, report, drivers).await
        }
        What::Build { .. } => build_cost::measure(run, report),
        What::ClusterCost => cluster_cost::measure(report).await,
        What::Waiters => waiters::measure(run, report).await,
        What::Idle => idle::measure(run, report).await,
        What::Stores => stores::measure(run, report).await,
        What::HandOver => hand_over::measure(run, report).await,
        What::Queue => queue::measure(run, report).await,
        What::Readers => readers::measure(run, report).await,
        What::Beside { drivers, .. } => beside::measure(run, report, drivers).await,
        What::Crash { drivers, .. } => beside::crash::measure(run, report, drivers).await,
        #[cfg(feature = "masters")]
        What::Masters => masters::measure(run, report).await,
        #[cfg(feature = "masters")]
        What::Majority => majority::measure(run, report).await,
        #[cfg(feature = "masters")]
        What::Failovers { .. } => failovers::measure(run, report).await,
        #[cfg(feature = "rivals")]
        What::Workload { .. } => unreachable!("a child process has no report"),
        What::Drive | What::Read { .. } | What::Contend { .. } => {
            Err("this subcommand requires --url".into())
        }
    }
}
