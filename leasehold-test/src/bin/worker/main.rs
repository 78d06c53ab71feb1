//! Runs a random lock workload and records it in a history. See `leasehold_test::worker`.
//!
//! `worker PLAN` runs the JSON plan. A number on standard input blocks the runtime for that many
//! milliseconds. Closing standard input stops the workload.
//!
//! `worker check DIR` checks a saved history.
#![allow(clippy::expect_used, clippy::print_stdout, reason = "test helper")]

mod call;
mod count;
mod resource;
mod work;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use leasehold::{Client, testing};
use leasehold_test::HANG;
use leasehold_test::history::event::{record_cpu_starvation, record_stalls};
use leasehold_test::history::{EventKind, History, Log, Verdict};
use leasehold_test::worker::Plan;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::task::JoinSet;
use work::Work;

fn main() {
    let mut args = std::env::args().skip(1);
    let first = args.next().expect("usage: worker PLAN | worker check DIR");
    if first == "check" {
        let dir = args.next().expect("usage: worker check DIR");
        let verdict = Verdict::of(&History::read(Path::new(&dir)));
        println!("{}\n{}\n{verdict}", Verdict::header(), verdict.row(&dir));
        return;
    }
    let plan: Plan = serde_json::from_str(&first).expect("invalid plan");
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    let runtime = runtime.worker_threads(plan.threads).enable_all().build();
    runtime
        .expect("failed to build the runtime")
        .block_on(run(plan));
}

async fn run(plan: Plan) {
    // Injected faults must trigger timeouts. In a run without faults, a stall must not.
    let timeout = |millis| {
        if plan.outlasts {
            Duration::from_millis(millis)
        } else {
            HANG
        }
    };
    let mut builder = Client::builder()
        .map_addresses(plan.addresses.clone())
        .replicas(plan.replicas)
        .connect_timeout(timeout(1_000))
        .response_timeout(timeout(500))
        .call_timeout(timeout(3_000));
    if let Some(longest_lease) = plan.failover_grace {
        builder = builder.failover_grace(longest_lease);
    }
    let client = connect(&builder, &plan.url).await;
    // A fault may lose a notification. Without faults, only notifications may wake a waiter.
    testing::set_slow_poll(&client, plan.outlasts);
    let log = Arc::new(Log::new(&plan.history, &plan.name));
    record_stalls(&log);
    record_cpu_starvation(&log);
    let threads = plan.threads;
    let work = Work::new(client.clone(), log, plan).await;
    let mut tasks = JoinSet::new();
    for number in 0..work.plan.tasks {
        tasks.spawn(work.clone().run_locks(number));
    }
    tasks.spawn(work.clone().run_counts());
    if work.plan.failover_grace.is_some() {
        tasks.spawn(work.clone().run_grace_cases());
    }
    let mut lines = BufReader::new(tokio::io::stdin()).lines();
    while let Ok(Some(line)) = lines.next_line().await {
        let time = Duration::from_millis(line.parse().expect("invalid duration"));
        for _ in 0..threads {
            tokio::spawn(async move { block(time) });
        }
    }
    work.stop();
    while let Some(ended) = tasks.join_next().await {
        ended.expect("a task panicked");
    }
    // Wait for background releases to finish.
    let mut stats = testing::stats(&client);
    for _ in 0..100 {
        if stats.left() == 0 {
            break;
        }
        tokio::time::sleep(work.plan.ttl / 50).await;
        stats = testing::stats(&client);
    }
    client.close().await;
    let ended = EventKind::Exited {
        message: stats.woken_by_message,
        gap: stats.woken_by_gap,
        poll: stats.woken_to_look,
        timer: stats.woken_by_timer,
        left: stats.left(),
    };
    work.log.record("", 0, ended);
}

/// Blocks a runtime thread, as badly behaved user code might.
#[expect(clippy::disallowed_methods, reason = "blocking is the injected fault")]
fn block(time: Duration) {
    std::thread::sleep(time);
}

/// Connects, retrying while a fault affects the server.
async fn connect(builder: &leasehold::ClientBuilder, url: &str) -> Client {
    loop {
        match builder.clone().connect(url).await {
            Ok(client) => return client,
            Err(error) => assert!(error.is_retryable(), "{error}"),
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}
