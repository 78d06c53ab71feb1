//! Hand-off latency between two processes that contend for one lock.

use std::process::Command;
use std::time::Duration;

use clap::ValueEnum;
use leasehold::{Client, testing};
use rustix::time::{ClockId, clock_gettime};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::contender::{Contender, Raw};
use crate::figures::{p50s, pooled_cells, ratios};
use crate::report::{Report, Target};
use crate::run::{Failure, Run};

const NAME: &str = "leasehold-bench:hand-over";
/// Tasks per process when counting wakeups. With several tasks, the lock rarely leaves the process
/// that holds it, so latency is measured with one task per process.
const CROWD: usize = 4;
/// The hold time, and the pause after a release. Long enough for the waiter to go idle.
const WORK: Duration = Duration::from_millis(2);

/// The measurements of one process, on the system-wide clock.
#[derive(Debug, Default)]
struct Account {
    /// The time of each acquisition and of the start of its release, in microseconds.
    holds: Vec<(f64, f64)>,
    /// How many waiters were woken.
    woken: f64,
}

/// A variant of the scenario.
struct Course {
    what: &'static str,
    url: String,
    by: By,
    tasks: usize,
}

/// The lock implementation to measure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum By {
    Mutex,
    /// A FIFO mutex.
    Fair,
    /// The rslock crate.
    Rslock,
}

impl By {
    fn word(self) -> String {
        let value = self.to_possible_value();
        value.map_or_else(String::new, |value| value.get_name().to_owned())
    }
}

/// Measures the time from the start of a release until `lock` returns in the other process.
pub(crate) async fn measure(run: &Run, report: &mut Report) -> Result<(), Failure> {
    let mut raw = Contender::Raw(Raw::new(&run.server).await?.of(NAME));
    let course = |what, url: &str, by| Course {
        what,
        url: url.to_owned(),
        by,
        tasks: 1,
    };
    let crowd = |by| Course {
        tasks: CROWD,
        ..course("`Mutex`, Redis", run.server.url(), by)
    };
    let mut courses = vec![
        course("`Mutex`, Redis", run.server.url(), By::Mutex),
        course("`FairMutex`, Redis", run.server.url(), By::Fair),
        course("`Mutex`, local store", &run.local(), By::Mutex),
    ];
    if cfg!(feature = "rivals") {
        courses.push(course("rslock (polling)", run.server.url(), By::Rslock));
    }
    let (mut trips, mut rested, mut woken) = (vec![], vec![], vec![]);
    let (mut woken_fairly, mut commands) = (vec![], [vec![], vec![]]);
    let figures = run
        .in_turns(&mut courses, async |course| {
            let before = run.server.calls(|command| command == "evalsha").await?;
            let (holds, _) = round(course, run.turn).await?;
            if course.by != By::Rslock && course.url == run.server.url() {
                let calls = run.server.calls(|command| command == "evalsha").await? - before;
                let each = calls as f64 / holds.len() as f64;
                commands[usize::from(course.by == By::Fair)].push(each);
            }
            let times = hand_overs(&holds)?;
            // A polling waiter can sleep through a whole round.
            if times.is_empty() && course.by != By::Rslock {
                return Err("no hand-off between the processes; increase --seconds".into());
            }
            if course.by == By::Mutex && course.url == run.server.url() {
                trips.push(raw.run(Instant::now(), run.turn / 4).await?);
                rested.push(latencies_after_idle(&mut raw, run.turn / 4).await?);
                let (holds, wakes) = round(&crowd(By::Mutex), run.turn).await?;
                woken.push(wakes / 2.0 / holds.len() as f64);
                let (holds, wakes) = round(&crowd(By::Fair), run.turn).await?;
                woken_fairly.push(wakes / holds.len() as f64);
            }
            Ok(times)
        })
        .await?;
    // Index 0 is the warm-up round.
    add_table(report, &courses, &figures, &rested[1..]);
    let round_trips: Vec<_> = p50s(&trips[1..]).iter().map(|op| op / 2.0).collect();
    let what = "Hand-off: p50, `Mutex` / one raw round trip";
    let ratio = ratios(&p50s(&figures[0]), &round_trips);
    report.target(what, Target::AtMost(2.5), &ratio);
    let what = "Hand-off: `Mutex` wakeups per release and process";
    report.target(what, Target::AtMost(1.0), &woken[1..]);
    let what = "Hand-off: `EVALSHA` calls per op, `FairMutex` / `Mutex`";
    let more = ratios(&commands[1][1..], &commands[0][1..]);
    report.target(what, Target::AtMost(1.0), &more);
    let what = "Hand-off: `FairMutex` wakeups per release";
    report.target(what, Target::AtMost(1.0), &woken_fairly[1..]);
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
    let label = "Baseline: two raw round trips after 2 ms idle";
    report.row(label, &pooled_cells(baseline));
    for (course, rounds) in courses.iter().zip(latencies) {
        report.row(course.what, &pooled_cells(rounds));
    }
}

/// Returns the latencies of ops that each follow a pause, in microseconds.
///
/// Like a hand-off, these include the time that the OS needs to wake idle processes.
async fn latencies_after_idle(raw: &mut Contender, turn: Duration) -> Result<Vec<f64>, Failure> {
    let mut times = vec![];
    let begun = Instant::now();
    while begun.elapsed() < turn {
        sleep(WORK).await;
        let before = Instant::now();
        raw.hold(async || ()).await?;
        times.push(before.elapsed().as_secs_f64() * 1e6);
    }
    Ok(times)
}

/// Runs the child process: contends for the lock and prints the measurements.
#[expect(clippy::print_stdout, reason = "the parent process reads it")]
pub(crate) async fn contend_and_tell(
    url: &str,
    by: By,
    tasks: usize,
    turn: Duration,
) -> Result<(), Failure> {
    let account = contend(url, by, tasks, turn).await?;
    println!("{} woken", account.woken);
    for (taken, sent) in account.holds {
        println!("{taken} {sent}");
    }
    Ok(())
}

/// The acquisition time, the release time, and whether the child process was the holder.
type Hold = (f64, f64, bool);

/// Runs both processes. Returns all holds in time order, and the number of wakeups.
async fn round(course: &Course, turn: Duration) -> Result<(Vec<Hold>, f64), Failure> {
    let mut second = Command::new(std::env::current_exe()?);
    second.args(["contend", "--url", &course.url]);
    second.args(["--seconds", &turn.as_secs_f64().to_string()]);
    second.args(["--tasks", &course.tasks.to_string()]);
    second.args(["--by", &course.by.word()]);
    let second = tokio::task::spawn_blocking(move || second.output());
    let ours = contend(&course.url, course.by, course.tasks, turn).await?;
    let told = second.await??;
    let theirs = read(&String::from_utf8(told.stdout)?)
        .ok_or_else(|| String::from_utf8_lossy(&told.stderr).into_owned())?;
    let of = |account: Account, second| {
        let holds = account.holds.into_iter();
        holds.map(move |(taken, sent)| (taken, sent, second))
    };
    let woken = ours.woken + theirs.woken;
    let mut holds: Vec<_> = of(ours, false).chain(of(theirs, true)).collect();
    holds.sort_by(|one, two| one.0.total_cmp(&two.0));
    Ok((holds, woken))
}

fn read(told: &str) -> Option<Account> {
    let mut lines = told.lines().map(|line| line.split_once(' '));
    let (woken, _) = lines.next()??;
    let hold = |line: Option<(&str, &str)>| {
        let (taken, sent) = line?;
        Some((taken.parse().ok()?, sent.parse().ok()?))
    };
    Some(Account {
        woken: woken.parse().ok()?,
        holds: lines.map(hold).collect::<Option<_>>()?,
    })
}

/// Returns the latency of each hand-off in which the lock moved to the other process.
fn hand_overs(holds: &[Hold]) -> Result<Vec<f64>, Failure> {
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

/// Spawns tasks that repeatedly acquire the lock, hold it, release it and pause.
async fn contend(url: &str, by: By, tasks: usize, turn: Duration) -> Result<Account, Failure> {
    let client = match by {
        By::Mutex | By::Fair => Client::connect(url).await?,
        By::Rslock => Client::memory(),
    };
    let begun = Instant::now();
    let mut contending = JoinSet::new();
    for mut contender in contenders(&client, url, by, tasks)? {
        contending.spawn(async move {
            let mut holds = vec![];
            while begun.elapsed() < turn {
                let work = async || {
                    let taken = now();
                    sleep(WORK).await;
                    holds.push((taken, now()));
                };
                contender.hold(work).await?;
                sleep(WORK).await;
            }
            Ok::<_, Failure>(holds)
        });
    }
    let mut account = Account::default();
    while let Some(done) = contending.join_next().await {
        account.holds.extend(done??);
    }
    let stats = testing::stats(&client);
    account.woken = (stats.woken_by_message + stats.woken_by_gap + stats.woken_by_timer) as f64;
    client.close().await;
    Ok(account)
}

#[cfg_attr(
    not(feature = "rivals"),
    expect(unused_variables, reason = "only rslock needs the URL")
)]
fn contenders(client: &Client, url: &str, by: By, tasks: usize) -> Result<Vec<Contender>, Failure> {
    #[cfg(feature = "rivals")]
    if by == By::Rslock {
        let manager = rslock::LockManager::new(vec![url]);
        let one = |_| Contender::Rslock(manager.clone(), format!("{NAME}:rslock"));
        return Ok((0..tasks).map(one).collect());
    }
    let one = |_| match by {
        By::Mutex => Ok(Contender::mutex(client, NAME)),
        By::Fair => Ok(Contender::Fair(client.fair_mutex(NAME))),
        By::Rslock => Err("rslock requires building with --features rivals".into()),
    };
    (0..tasks).map(one).collect()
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
