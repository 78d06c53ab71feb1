//! A job that three processes with skewed wall clocks share. The server's clock is skewed too,
//! because libfaketime does not affect a clock that is read without libc.

use futures_util::future::join_all;
use leasehold_test::time::TEST_TIMEOUT;
use leasehold_test::{HolderProcess, Server, with_skewed_clock};

/// In seconds. No test takes long enough to reach the next day from noon.
const DAY: i64 = 24 * 3600;
const SKEWS: [i64; 3] = [-3 * DAY - 5000, 7, 2 * DAY + 5000];

async fn server_millis(server: &Server) -> i64 {
    let (seconds, micros): (i64, i64) = server.query(&["TIME"]).await;
    seconds * 1000 + micros / 1000
}

/// Starts the replicas, and checks their clocks against the server's, which is not shifted yet.
async fn replicas(server: &Server, period_ms: i64) -> Vec<HolderProcess> {
    let start = async |skew: i64| {
        let wrapper = with_skewed_clock(skew);
        let mut process = HolderProcess::spawn_with_wrapper(
            &wrapper.each_ref().map(String::as_str),
            env!("CARGO_BIN_EXE_job_runner"),
            &server.url(),
            "x",
            &[&period_ms.to_string(), "600000"],
        );
        let clock: i64 = process.line().await.parse().unwrap();
        let measured = (clock - server_millis(server).await) / 1000;
        assert!(
            measured.abs_diff(skew) < TEST_TIMEOUT.as_secs(),
            "{measured}"
        );
        process
    };
    join_all(SKEWS.map(start)).await
}

/// Makes all replicas try the job at once, twice, and returns the days that they ran.
async fn days_run(replicas: &mut [HolderProcess]) -> Vec<i64> {
    let mut days = vec![];
    for _ in 0..2 {
        for replica in &mut *replicas {
            replica.send("try").await;
        }
        for replica in &mut *replicas {
            if let Some(start) = replica.line().await.strip_prefix("ran ") {
                days.push(start.parse::<i64>().unwrap() / 1000 / DAY);
            }
        }
    }
    days
}

/// The test moves the server from one period to the next, so no process can be too slow for one.
#[tokio::test]
async fn three_skewed_processes_make_twenty_runs_in_twenty_periods() {
    let server = Server::start_with_clock(&[]).await;
    let mut replicas = replicas(&server, DAY * 1000).await;
    let now = server_millis(&server).await / 1000;
    server.shift_clock(DAY / 2 - now % DAY).await;
    for day in 1..=20 {
        server.shift_clock(DAY).await;
        assert_eq!(days_run(&mut replicas).await, [now / DAY + day]);
        replicas.rotate_left(1);
    }

    // After the clock has stepped back, no period runs again.
    server.shift_clock(-3 * DAY).await;
    for _ in 0..4 {
        assert_eq!(days_run(&mut replicas).await, [0; 0]);
        server.shift_clock(DAY).await;
    }
    assert_eq!(days_run(&mut replicas).await, [now / DAY + 21]);
}

/// A busy machine may skip a period here, but must never repeat one.
#[tokio::test]
async fn three_skewed_loops_follow_the_clock_of_the_server() {
    let server = Server::start_with_clock(&[]).await;
    let mut replicas = replicas(&server, 100).await;
    server.shift_clock(-10 * DAY).await;
    let file = tempfile::NamedTempFile::new().unwrap();
    let started = server_millis(&server).await;
    for replica in &mut replicas {
        let command = format!("forever {}", file.path().display());
        replica.send(&command).await;
    }
    let mut periods: Vec<i64> = vec![];
    let has_twenty_runs = async || {
        let text = std::fs::read_to_string(file.path()).unwrap();
        let complete = text.rsplit_once('\n').unwrap_or_default().0;
        periods = complete.lines().map(|it| it.parse().unwrap()).collect();
        periods.len() >= 20
    };
    leasehold_test::time::eventually_within(TEST_TIMEOUT, "20 runs", has_twenty_runs).await;
    assert!(periods.is_sorted_by(|a, b| a < b), "{periods:?}");
    let server_time = started - 100..=server_millis(&server).await;
    let is_valid = |start: &i64| start % 100 == 0 && server_time.contains(start);
    assert!(periods.iter().all(is_valid), "{periods:?}");
    assert!(replicas.iter_mut().all(HolderProcess::is_running));
}
