//! Runs a job, or holds a lock with a minimum hold time, in a process that tests can skew and kill.
//!
//! `job_runner URL NAME PERIOD_OR_MIN_HOLD_MS TTL_MS`
//!
//! Prints its wall clock in Unix ms, and then executes one command per input line:
//!
//! - `try` tries to run the job, and prints `ran PERIOD_START_MS` or `skipped`.
//! - `hang` starts a run that never ends, and prints `running`.
//! - `forever FILE` runs the job in a loop, and appends the start of each period to the file.
//! - `lock` acquires the mutex, and prints `held HOLD_ID`. The next line releases it, and the
//!   process exits.
#![allow(
    clippy::expect_used,
    clippy::print_stdout,
    reason = "a test helper that reports on stdout and fails by panicking"
)]

use std::fs::OpenOptions;
use std::future::pending;
use std::io::Write;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use leasehold::{Job, JobOutcome};
use leasehold_test::long_timeouts;
use tokio::io::{AsyncBufReadExt, BufReader};

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let args: Vec<_> = std::env::args().skip(1).collect();
    let [url, name, time, ttl] = args.as_slice() else {
        unreachable!("usage: job_runner URL NAME PERIOD_OR_MIN_HOLD_MS TTL_MS");
    };
    let [time, ttl] = [time, ttl].map(|ms| Duration::from_millis(ms.parse().expect("invalid ms")));
    let client = long_timeouts().connect(url).await;
    let client = client.expect("failed to connect");
    let job = client.job(name, time).ttl(ttl);
    #[expect(clippy::disallowed_methods, reason = "tests check this clock's skew")]
    let now = SystemTime::now();
    println!("{}", unix_millis(now));
    let mut lines = BufReader::new(tokio::io::stdin()).lines();
    while let Ok(Some(line)) = lines.next_line().await {
        if line != "lock" {
            run(&job, &line).await;
            continue;
        }
        let mutex = client.mutex(name).ttl(ttl).min_hold(time);
        let guard = mutex.lock().await.expect("failed to acquire the lock");
        println!("held {}", guard.hold_id());
        lines.next_line().await.expect("failed to read a command");
        return guard.release().await.expect("failed to release the lock");
    }
}

async fn run(job: &Job, command: &str) {
    if let Some(path) = command.strip_prefix("forever ") {
        let file = OpenOptions::new().append(true).open(path);
        let file = file.expect("failed to open the file");
        let append = async |period: leasehold::Period, _lease| {
            // A single write, so that the lines of different processes do not mix.
            let line = format!("{}\n", unix_millis(period.start()));
            (&file).write_all(line.as_bytes()).expect("failed to write");
        };
        job.run_until(pending::<()>(), append)
            .await
            .expect("the loop failed");
    }
    let outcome = job.try_run(async |period, _lease| {
        if command == "hang" {
            println!("running");
            pending::<()>().await;
        }
        period
    });
    match outcome.await.expect("failed to run the job") {
        JobOutcome::Ran(period) => println!("ran {}", unix_millis(period.start())),
        _ => println!("skipped"),
    }
}

fn unix_millis(time: SystemTime) -> u128 {
    let elapsed = time.duration_since(UNIX_EPOCH);
    elapsed.expect("the time is before 1970").as_millis()
}
