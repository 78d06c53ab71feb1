//! The `leasehold` command: `ls` on a large database, and the cost of `run`.
//!
//! This scenario needs `redis-cli` and `flock` on `PATH`. `redis-cli --scan` runs with its
//! defaults, so it requests ten keys at a time. Peak RSS is `VmHWM`, read after each 64 KiB of
//! output.
//!
//! A round alternates the runs of `run` and `flock`, and its ratio is that of their medians.

use std::ffi::OsStr;
use std::io::Read;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use tokio::time::Instant;

use super::proxy::Proxy;
use crate::figures::{Latency, column, pooled_cells, ratios, spread_cell};
use crate::process::peak_rss;
use crate::report::{Report, Target};
use crate::run::{BoxError, Run, interleave};
use crate::server::Server;

const KEYS: usize = 1_000_000;
const LOCKS: usize = 100_000;
/// The number of clients that hold the locks. Each has a record, which is one of the keys.
const CLIENTS: usize = 1_000;
const MAX_LS_ROUNDS: u32 = 3;
const DELAY: Duration = Duration::from_millis(15);
const RUNS_PER_ROUND: u32 = 30;
const MAX_RATIO: f64 = 3.0;
const MAX_MEGABYTES: f64 = 100.0;

/// Creates the keys numbered from `ARGV[1]` to `ARGV[2]`: first locks, then records, then strings.
const FILL: &str = "
    local locks, clients = tonumber(ARGV[3]), tonumber(ARGV[4])
    for i = tonumber(ARGV[1]), tonumber(ARGV[2]) do
        local client = string.format('%08x-2746-4f0c-9d6e-0d0000000000', i % clients)
        if i < locks then
            redis.call('hset', 'lock:orders:' .. i, client .. ':' .. i, 1)
            redis.call('pexpire', 'lock:orders:' .. i, 3600000)
        elseif i < locks + clients then
            redis.call('hset', 'leasehold:client:' .. client, 'host', 'worker-' .. i, 'pid', i,
                'program', 'orders', 'label', 'checkout', 'since', '1700000000000')
        else
            redis.call('set', 'cache:' .. i, i)
        end
    end";

/// Measures the binary at `cli`.
pub(crate) async fn measure(run: &Run, report: &mut Report, cli: &Path) -> Result<(), BoxError> {
    if !cli.is_file() {
        let fix = "run `cargo build --profile dist -p leasehold-cli`, or set --cli";
        return Err(format!("there is no binary at {cli:?}; {fix}").into());
    }
    measure_ls(run, report, cli).await?;
    measure_run(run, report, cli).await
}

async fn measure_ls(run: &Run, report: &mut Report, cli: &Path) -> Result<(), BoxError> {
    let server = Server::start().await?;
    for first in (0..KEYS).step_by(LOCKS) {
        let mut fill = redis::cmd("EVAL");
        fill.arg(FILL).arg(0);
        fill.arg(&[first, first + LOCKS - 1, LOCKS, CLIENTS]);
        fill.exec_async(&mut server.connection()).await?;
    }
    let url = server.url();
    let mut variants = [
        (command("redis-cli", &["-u", url, "--scan"]), "\n", KEYS),
        (command(cli, &["ls", "--url", url]), "\n", LOCKS),
        (
            command(cli, &["ls", "--url", url, "--json"]),
            "\"name\":",
            LOCKS,
        ),
    ];
    let rounds = run.rounds.min(MAX_LS_ROUNDS);
    let results = interleave(rounds, &mut variants, async |(command, marker, count)| {
        Listing::of(command, marker, *count)
    })
    .await?;
    let proxy = Proxy::start(&server, DELAY)?;
    let round_trip = proxy.round_trip().await?;
    let distant = Listing::of(
        &mut command(cli, &["ls", "--url", proxy.url()]),
        "\n",
        LOCKS,
    )?;

    let caption = "A million keys, of which 100,000 are locks of 1,000 clients.";
    let columns = ["Time in s (min–max)", "Peak RSS in MB (min–max)"];
    report.table("Listing locks", caption, "Command", &columns);
    let seconds = |rounds: &[Listing]| column(rounds, |listing| listing.seconds);
    let megabytes = |rounds: &[Listing]| column(rounds, |listing| listing.megabytes);
    let cells =
        |rounds: &[Listing]| [seconds(rounds), megabytes(rounds)].map(|all| spread_cell(&all));
    report.row("`redis-cli --scan`", &cells(&results[0]));
    for (label, rounds) in ["`ls`", "`ls --json`"].iter().zip(&results[1..]) {
        report.row(label, &cells(rounds));
        let relative = ratios(&seconds(rounds), &seconds(&results[0]));
        let metric = format!("{label}: time relative to `redis-cli --scan`");
        report.target(&metric, Target::AtMost(MAX_RATIO), &relative);
        let metric = format!("{label}: peak RSS (MB)");
        report.target(&metric, Target::AtMost(MAX_MEGABYTES), &megabytes(rounds));
    }
    let label = format!("`ls` with a round trip of {round_trip:.0} ms");
    report.row(&label, &cells(&[distant]));
    Ok(())
}

/// The cost of one listing.
struct Listing {
    seconds: f64,
    megabytes: f64,
}

impl Listing {
    /// Runs `command`, and checks that its output contains `marker` exactly `count` times.
    fn of(command: &mut Command, marker: &str, count: usize) -> Result<Self, BoxError> {
        let start = Instant::now();
        let child = command.stdout(Stdio::piped()).spawn();
        let mut child = child.map_err(|error| format!("cannot start {command:?}: {error}"))?;
        let mut stdout = child.stdout.take().ok_or("stdout is not piped")?;
        let (mut output, mut peak) = (vec![], 0.0);
        while stdout.by_ref().take(64 * 1024).read_to_end(&mut output)? > 0 {
            // A process that has exited reports no memory.
            peak = peak_rss(child.id()).unwrap_or(peak);
        }
        let status = child.wait()?;
        let seconds = start.elapsed().as_secs_f64();
        let found = str::from_utf8(&output)?.matches(marker).count();
        if !status.success() || found != count {
            return Err(format!("{command:?} listed {found} of {count} keys ({status})").into());
        }
        let megabytes = peak / 1e6;
        Ok(Self { seconds, megabytes })
    }
}

async fn measure_run(run: &Run, report: &mut Report, cli: &Path) -> Result<(), BoxError> {
    let (file, name) = (tempfile::NamedTempFile::new()?, run.unique_name());
    let leasehold = |url: &str| command(cli, &["run", "--url", url, &name, "--", "true"]);
    let mut variants = [
        command("flock", &[&file.path().to_string_lossy(), "true"]),
        leasehold(&run.local()),
        leasehold(run.server.url()),
    ];
    let runs = run.rounds.saturating_mul(RUNS_PER_ROUND);
    let results = interleave(runs, &mut variants, async |command| milliseconds(command)).await?;

    let caption = "The time from starting each process until it has exited.";
    let columns = [
        "p50 (ms)",
        "p99 (ms)",
        "Runs",
        "Relative to flock (min–max)",
    ];
    report.table("Running a command", caption, "Command", &columns);
    let medians = |samples: &[f64]| -> Vec<f64> {
        let rounds = samples.chunks(RUNS_PER_ROUND as usize);
        rounds
            .filter_map(|round| Latency::of(round.to_vec()).p50)
            .collect()
    };
    let relative = column(&results, |all| ratios(&medians(all), &medians(&results[0])));
    let labels = [
        "`flock f true`",
        "`run a -- true`, local store",
        "`run a -- true`, Redis",
    ];
    for (at, label) in labels.iter().enumerate() {
        let [p50, p99, runs] = pooled_cells(&results[at..=at]);
        report.row(label, &[p50, p99, runs, spread_cell(&relative[at])]);
    }
    let metric = format!("{}: time relative to {}", labels[1], labels[0]);
    report.target(&metric, Target::AtMost(MAX_RATIO), &relative[1]);
    Ok(())
}

/// Runs `command`, and returns how long it took.
fn milliseconds(command: &mut Command) -> Result<f64, BoxError> {
    let start = Instant::now();
    let status = command.status();
    let elapsed = start.elapsed();
    match status {
        Ok(status) if status.success() => Ok(elapsed.as_secs_f64() * 1e3),
        Ok(status) => Err(format!("{:?} failed ({status})", command.get_program()).into()),
        Err(error) => Err(format!("cannot start {:?}: {error}", command.get_program()).into()),
    }
}

/// Returns a command that has no input and inherits no Leasehold settings.
fn command(program: impl AsRef<OsStr>, args: &[&str]) -> Command {
    let mut command = Command::new(program);
    command.args(args).stdin(Stdio::null());
    for (name, _) in std::env::vars_os() {
        if name.as_encoded_bytes().starts_with(b"LEASEHOLD_") {
            command.env_remove(name);
        }
    }
    command
}
