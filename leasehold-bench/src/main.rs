//! Closed-loop benchmarks for Leasehold. See this crate's README for the method.

mod beside;
mod ceiling;
mod contender;
mod figures;
mod hand_over;
#[cfg(feature = "masters")]
mod majority;
mod many;
#[cfg(feature = "masters")]
mod masters;
mod queue;
mod readers;
mod renewals;
mod report;
mod run;
mod server;
mod uncontended;
mod waiters;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::{Parser, Subcommand};

use report::Report;
use run::{Failure, Run};

/// Benchmark Leasehold against raw Redis commands and other lock libraries.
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
    /// Run waiters, uncontended, many, hand-over, queue, renewals and readers.
    All {
        /// Replace the "Single server" section of this Markdown file with the results.
        #[arg(long)]
        page: Option<PathBuf>,
    },
    /// Compare Leasehold with Java, Go, Python, Node.js and Rust lock libraries.
    Beside {
        /// Replace the "Other libraries" section of this Markdown file with the results.
        #[arg(long)]
        page: Option<PathBuf>,
        /// Directory of the drivers built by `./check interop`.
        #[arg(long, default_value = "target/interop")]
        drivers: PathBuf,
    },
    /// Measure the cost of 10,000 tasks waiting for one lock.
    Waiters,
    /// Measure one task acquiring and releasing an uncontended lock.
    Uncontended,
    /// Measure 256 concurrent tasks, each with its own lock.
    Many,
    /// Measure lock hand-off latency between two processes.
    HandOver,
    /// Measure a fair mutex with 10 and with 1,000 waiters.
    Queue,
    /// Measure the cost of renewing 10,000 leases.
    Renewals,
    /// Measure 64 readers of one read-write lock in four processes.
    Readers,
    /// Measure recovery after a failover, and Redis Cluster throughput.
    #[cfg(feature = "masters")]
    Masters {
        /// Replace the "Sentinel and Cluster" section of this Markdown file with the results.
        #[arg(long)]
        page: Option<PathBuf>,
    },
    /// Measure RedLock on five servers.
    #[cfg(feature = "masters")]
    Majority {
        /// Replace the "RedLock" section of this Markdown file with the results.
        #[arg(long)]
        page: Option<PathBuf>,
    },
    /// Child process of `readers`.
    #[command(hide = true)]
    Read {
        /// Use one mutex per task instead, with this process number in its name.
        #[arg(long)]
        apart: Option<usize>,
    },
    /// Child process of `beside`: the driver for Leasehold and rslock.
    #[command(hide = true)]
    Drive,
    /// Child process of `hand-over`.
    #[command(hide = true)]
    Contend {
        /// Lock implementation.
        #[arg(long)]
        by: hand_over::By,
        /// Number of contending tasks.
        #[arg(long)]
        tasks: usize,
    },
}

#[tokio::main]
async fn main() -> ExitCode {
    let cli = Cli::parse();
    let turn = match Duration::try_from_secs_f64(cli.seconds) {
        Ok(turn) if !turn.is_zero() && cli.rounds > 0 => turn,
        _ => {
            eprintln!("leasehold-bench: --rounds and --seconds must be greater than zero");
            return ExitCode::from(64);
        }
    };
    let done = match (cli.what, cli.url) {
        (What::Contend { by, tasks }, Some(url)) => {
            hand_over::contend_and_tell(&url, by, tasks, turn).await
        }
        (What::Drive, _) => beside::drive().await,
        (What::Read { apart }, Some(url)) => readers::read(&url, apart, turn).await,
        (what, url) => measure(what, url, cli.rounds, turn).await,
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
    turn: Duration,
) -> Result<(), Failure> {
    let run = Run::begin(url, rounds, turn).await?;
    let mut report = Report::begin(&run).await?;
    let all = matches!(what, What::All { .. });
    // Must run first: reusing memory freed by other scenarios would hide the growth in RSS.
    if all || matches!(what, What::Waiters) {
        waiters::measure(&run, &mut report).await?;
        report.move_tables_to_end();
    }
    if all || matches!(what, What::Uncontended) {
        uncontended::measure(&run, &mut report).await?;
    }
    if all || matches!(what, What::Many) {
        many::measure(&run, &mut report).await?;
    }
    if all || matches!(what, What::HandOver) {
        hand_over::measure(&run, &mut report).await?;
    }
    if all || matches!(what, What::Queue) {
        queue::measure(&run, &mut report).await?;
    }
    if all || matches!(what, What::Renewals) {
        renewals::measure(&run, &mut report).await?;
    }
    if all || matches!(what, What::Readers) {
        readers::measure(&run, &mut report).await?;
    }
    if let What::Beside { drivers, .. } = &what {
        beside::measure(&run, &mut report, drivers).await?;
    }
    #[cfg(feature = "masters")]
    if let What::Masters { .. } = &what {
        masters::measure(&run, &mut report).await?;
    }
    #[cfg(feature = "masters")]
    if let What::Majority { .. } = &what {
        majority::measure(&run, &mut report).await?;
    }
    report.print();
    match what {
        #[cfg(feature = "masters")]
        What::Masters { page: Some(page) } => report.put_into(&page, "Sentinel and Cluster"),
        #[cfg(feature = "masters")]
        What::Majority { page: Some(page) } => report.put_into(&page, "RedLock"),
        What::All { page: Some(page) } => report.put_into(&page, "Single server"),
        What::Beside {
            page: Some(page), ..
        } => report.put_into(&page, "Other libraries"),
        _ => Ok(()),
    }
}
