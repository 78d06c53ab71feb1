//! Hand-off latency between two processes that contend for one lock.

use std::process::Command;
use std::time::Duration;

use clap::ValueEnum;
use leasehold::Client;
use rustix::time::{ClockId, clock_gettime};
use tokio::time::{Instant, sleep};

use crate::contender::Contender;
use crate::figures::pooled_cells;
use crate::report::Report;
use crate::run::{BoxError, Run};

const NAME: &str = "leasehold-bench:hand-over";
/// The hold time, and the pause after a release. Long enough for the waiter to go idle.
const WORK: Duration = Duration::from_millis(2);

/// A variant of the scenario.
struct Course {
    what: &'static str,
    url: String,
    by: By,
}

/// The lock implementation to measure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum By {
    Mutex,
    /// A FIFO mutex.
    Fair,
}

impl By {
    fn word(self) -> String {
        let value = self.to_possible_value();
        value.map_or_else(String::new, |value| value.get_name().to_owned())
    }
}

/// Measures the time from the start of a release until `lock` returns in the other process.
pub(crate) async fn measure(run: &Run, report: &mut Report) -> Result<(), BoxError> {
    let course = |what, url: &str, by| Course {
        what,
        url: url.to_owned(),
        by,
    };
    let mut courses = vec![
        course("`Mutex`, Redis", run.server.url(), By::Mutex),
        course("`FairMutex`, Redis", run.server.url(), By::Fair),
        course("`Mutex`, local store", &run.local(), By::Mutex),
    ];
    let mut baseline = vec![];
    let figures = run
        .interleave(&mut courses, async |course| {
            let times = hand_overs(&round(course, run.duration).await?)?;
            if times.is_empty() {
                return Err("no hand-off between the processes; increase --seconds".into());
            }
            if course.by == By::Mutex && course.url == run.server.url() {
                baseline.push(latencies_after_idle(run).await?);
            }
            Ok(times)
        })
        .await?;
    // Index 0 is the warm-up round.
    add_table(report, &courses, &figures, &baseline[1..]);
    Ok(())
}

fn add_table(
    report: &mut Report,
    courses: &[Course],
    latencies: &[Vec<Vec<f64>>],
    baseline: &[Vec<f64>],
) {
    let caption = "Time from the start of a release until `lock` returns in another process.\n\
                   Two processes, with one spawned task each, hold the lock for 2 ms at a time.";
    let columns = ["p50 (µs)", "p99 (µs)", "Samples"];
    report.table("Hand-off", caption, "Lock", &columns);
    let label = "Baseline: two `PING` round trips after 2 ms idle";
    report.row(label, &pooled_cells(baseline));
    for (course, rounds) in courses.iter().zip(latencies) {
        report.row(course.what, &pooled_cells(rounds));
    }
}

/// Returns the latencies of two round trips that follow a pause, in microseconds.
///
/// Like a hand-off, these include the time that the OS needs to wake idle processes.
async fn latencies_after_idle(run: &Run) -> Result<Vec<f64>, BoxError> {
    let mut times = vec![];
    let begun = Instant::now();
    while begun.elapsed() < run.duration / 4 {
        sleep(WORK).await;
        let before = Instant::now();
        run.server.ping().await?;
        run.server.ping().await?;
        times.push(before.elapsed().as_secs_f64() * 1e6);
    }
    Ok(times)
}

/// Runs the child process: contends for the lock and prints the measurements.
#[expect(clippy::print_stdout, reason = "the parent process reads it")]
pub(crate) async fn contend_and_print(
    url: &str,
    by: By,
    duration: Duration,
) -> Result<(), BoxError> {
    let holds = contend(url, by, duration).await?;
    println!("{}", serde_json::to_string(&holds)?);
    Ok(())
}

/// The acquisition time, the release time, and whether the child process was the holder.
type Hold = (f64, f64, bool);

/// Runs both processes. Returns all holds in time order.
async fn round(course: &Course, duration: Duration) -> Result<Vec<Hold>, BoxError> {
    let mut second = Command::new(std::env::current_exe()?);
    second.args(["contend", "--url", &course.url]);
    second.args(["--seconds", &duration.as_secs_f64().to_string()]);
    second.args(["--by", &course.by.word()]);
    let second = tokio::task::spawn_blocking(move || second.output());
    let ours = contend(&course.url, course.by, duration).await?;
    let told = second.await??;
    let theirs = serde_json::from_slice(&told.stdout)
        .map_err(|_| String::from_utf8_lossy(&told.stderr).into_owned())?;
    let of = |holds: Vec<(f64, f64)>, second| {
        holds
            .into_iter()
            .map(move |(taken, sent)| (taken, sent, second))
    };
    let mut holds: Vec<_> = of(ours, false).chain(of(theirs, true)).collect();
    holds.sort_by(|one, two| one.0.total_cmp(&two.0));
    Ok(holds)
}

/// Returns the latency of each hand-off in which the lock moved to the other process.
fn hand_overs(holds: &[Hold]) -> Result<Vec<f64>, BoxError> {
    let mut times = vec![];
    for pair in holds.windows(2) {
        let [(_, sent, from), (taken, _, to)] = [pair[0], pair[1]];
        if taken < sent {
            return Err("mutual exclusion violated: two holds overlap".into());
        }
        if from != to {
            times.push(taken - sent);
        }
    }
    Ok(times)
}

/// Spawns a task that repeatedly acquires the lock, holds it, releases it and pauses.
///
/// Returns the time of each acquisition and of the start of its release.
async fn contend(url: &str, by: By, duration: Duration) -> Result<Vec<(f64, f64)>, BoxError> {
    let client = Client::connect(url).await?;
    let contender = match by {
        By::Mutex => Contender::mutex(&client, NAME),
        By::Fair => Contender::Fair(client.fair_mutex(NAME)),
    };
    let task = tokio::spawn(async move {
        let (start, mut holds) = (Instant::now(), vec![]);
        while start.elapsed() < duration {
            let work = async || {
                let acquired_at = now();
                sleep(WORK).await;
                holds.push((acquired_at, now()));
            };
            contender.hold(work).await?;
            sleep(WORK).await;
        }
        client.close().await;
        Ok(holds)
    });
    task.await?
}

/// Returns the microseconds since boot.
fn now() -> f64 {
    let time = clock_gettime(ClockId::Boottime);
    time.tv_sec as f64 * 1e6 + time.tv_nsec as f64 / 1e3
}

#[cfg(test)]
mod tests {
    use super::hand_overs;

    #[test]
    fn a_hand_over_is_from_a_release_to_the_next_hold_of_the_other_process() {
        let holds = [
            (1.0, 2.0, false),
            (3.0, 4.0, false),
            (6.0, 7.0, true),
            (10.0, 11.0, false),
        ];
        assert_eq!(hand_overs(&holds).unwrap(), [2.0, 3.0]);
        assert!(hand_overs(&[(1.0, 5.0, false), (4.0, 6.0, true)]).is_err());
    }
}
