//! The cost of the roster and of the failover grace: throughput, round trips, and the pause after a loss of data.

use std::time::Duration;

use leasehold::Client;
use tokio::time::Instant;

use super::proxy::Proxy;
use super::throughput::{Comparison, SEPARATE_CORES, TASKS, Variant};
use crate::contender::Contender;
use crate::cores;
use crate::figures::spread_cell;
use crate::report::{Report, Target};
use crate::run::{BoxError, Run};
use crate::server::Server;

/// It is short, because the scenarios wait for several graces.
pub(super) const LONGEST_LEASE: Duration = Duration::from_secs(1);
const DELAY: Duration = Duration::from_millis(20);
pub(super) const MAX_PAUSES: u32 = 5;

/// Connects a client with the setting, and waits for the end of its first grace.
pub(crate) async fn connect(url: &str) -> Result<Client, BoxError> {
    let builder = Client::builder().ttl(LONGEST_LEASE);
    let client = builder.failover_grace(LONGEST_LEASE).connect(url).await?;
    Contender::mutex(&client, "leasehold-bench:grace")
        .hold(async || ())
        .await?;
    Ok(client)
}

pub(crate) async fn measure(run: &Run, report: &mut Report) -> Result<(), BoxError> {
    let many = cores::separate(async |server| compare(run, server, TASKS).await).await?;
    let one = cores::separate(async |server| compare(run, server, 1).await).await?;
    many.add_table(report, "Throughput with a grace", SEPARATE_CORES);
    one.add_table(report, "One task with a grace", SEPARATE_CORES);
    for (tasks, comparison) in [(TASKS, &many), (1, &one)] {
        let label = format!("Tasks: {tasks}, ops/s by default / with `off`");
        report.target(
            &label,
            Target::AtLeast(0.97),
            &comparison.relative_throughput(1),
        );
    }
    let label = format!("{TASKS} tasks: ops/s with a grace / with `off`");
    report.target(&label, Target::AtLeast(0.85), &many.relative_throughput(2));

    // This scenario flushes its server, so it never uses that of `--url`.
    let server = Server::start().await?;
    let (trips, pauses) = (
        round_trips(run, &server).await?,
        pauses(run, &server).await?,
    );
    let caption = format!("One task, with a longest lease of {LONGEST_LEASE:?}.");
    report.table("Delays", &caption, "Measurement", &["Result (min–max)"]);
    let label = format!("One op, in round trips of {DELAY:?}");
    report.row(&label, &[spread_cell(&trips)]);
    report.row("`lock` after `FLUSHALL`, in ms", &[spread_cell(&pauses)]);
    report.target(&label, Target::AtMost(2.2), &trips);
    super::three_nodes::measure(run, report).await?;

    report.keep_off_page();
    let columns = [
        "ops/s (min–max)",
        "Client CPU (µs/op)",
        "Server CPU (µs/op)",
        "ops/s relative to `off`",
    ];
    let title = "Throughput by `failover_grace`";
    report.table(title, SEPARATE_CORES, "Setting", &columns);
    one.add_short_rows(report);
    many.add_short_rows(report);
    Ok(())
}

async fn compare(run: &Run, server: &Server, tasks: usize) -> Result<Comparison, BoxError> {
    let plain = Client::builder().ttl(LONGEST_LEASE);
    let off = plain.clone().failover_grace_off();
    let clients = [
        ("`off`", off.connect(server.url()).await?),
        ("by default", plain.connect(server.url()).await?),
        ("with a grace", connect(server.url()).await?),
    ];
    let mut variants = clients.each_ref().map(|(label, client)| {
        Variant::new(run, label, tasks, |name| Contender::mutex(client, &name))
    });
    let comparison = Comparison::measure(run, std::slice::from_ref(server), &mut variants).await;
    for (_, client) in clients {
        client.close().await;
    }
    comparison
}

async fn round_trips(run: &Run, server: &Server) -> Result<Vec<f64>, BoxError> {
    let proxy = Proxy::start(server, DELAY)?;
    let round_trip = proxy.round_trip().await?;
    let client = connect(proxy.url()).await?;
    let mut trips = vec![];
    for _ in 0..run.rounds {
        trips.push(time_one_op(run, &client).await? / round_trip);
    }
    client.close().await;
    Ok(trips)
}

async fn pauses(run: &Run, server: &Server) -> Result<Vec<f64>, BoxError> {
    let client = connect(server.url()).await?;
    let mut pauses = vec![];
    for _ in 0..run.rounds.min(MAX_PAUSES) {
        server.execute(&["FLUSHALL"]).await?;
        pauses.push(time_one_op(run, &client).await?);
    }
    client.close().await;
    Ok(pauses)
}

/// Returns the time in milliseconds.
pub(super) async fn time_one_op(run: &Run, client: &Client) -> Result<f64, BoxError> {
    let mutex = Contender::mutex(client, &run.unique_name());
    let start = Instant::now();
    mutex.hold(async || ()).await?;
    Ok(start.elapsed().as_secs_f64() * 1e3)
}
