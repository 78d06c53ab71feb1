//! Random cron expressions.

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use leasehold::{Calendar, Client, Job, Memory, OptionalExtension};
use leasehold_test::{Random, iterations};
use tokio::time::sleep;

use crate::hosts::Hosts;
use crate::schedulers::{HOUR, ZONES, firings, instant, is_near_clock_change, is_repeated, seeds};

/// Returns a field whose numbers are from `low` to `high`.
fn field(random: &mut Random, scheduler: &str, low: u64, high: u64) -> String {
    let first = random.between(low, high);
    let last = random.between(first + 1, high + 1);
    let step = random.between(1, high);
    match random.between(0, 12) {
        0..3 => "*".to_owned(),
        3..6 => format!("*/{step}"),
        6 => format!("{first}-{last}"),
        7 => format!("{first}-{last}/{step}"),
        8 if scheduler == "kubernetes" => format!("{first}/{step}"),
        9 => format!(
            "{},{}",
            field(random, scheduler, low, high),
            field(random, scheduler, low, high)
        ),
        _ => last.to_string(),
    }
}

fn days(random: &mut Random, scheduler: &str) -> String {
    [(1, 28), (1, 12), (0, 6)]
        .map(|(low, high)| field(random, scheduler, low, high))
        .join(" ")
}

/// Returns a minute and an hour. Most are near the time at which clocks change.
fn times(random: &mut Random) -> (&'static str, &'static str) {
    (
        *random.one_of(&["0", "5", "30", "59", "*/30", "0,1"]),
        *random.one_of(&["0", "1", "2", "23", "1-3", "0,23", "*/6", "*"]),
    )
}

/// Calls the job after a delay, and returns the start of the period that it ran.
async fn call(job: &Job, (delay, wait): (Duration, Duration)) -> Option<SystemTime> {
    sleep(delay).await;
    let (run, guard) = job.try_start_for(wait).await.optional().unwrap()?;
    assert!(run.started() >= run.period().start());
    guard.release().await.unwrap();
    Some(run.period().start())
}

/// This is the calendar of `run --cron`. On a paused clock, a host that is ahead costs no time.
#[tokio::test(start_paused = true)]
async fn three_skewed_hosts_run_each_firing_once() {
    for mut random in seeds(iterations(25, 100)) {
        let ((minute, hour), zone) = (times(&mut random), *random.one_of(&ZONES));
        let scheduler = *random.one_of(&["cron", "kubernetes"]);
        let days = if random.between(0, 4) == 0 {
            "* * 0,6".to_owned()
        } else {
            days(&mut random, scheduler)
        };
        let expression = format!("{minute} {hour} {days}");
        let memory = Memory::new();
        let calendar = Calendar::started_by_cron(&expression, zone).unwrap();
        let host = |()| {
            Client::builder()
                .memory(&memory)
                .calendar_job("x", calendar.clone())
        };
        let [a, b, c] = [(); 3].map(host);
        for time in firings(scheduler, &expression, zone) {
            let firing = SystemTime::try_from(instant(time)).unwrap();
            // Firings can be a minute apart, which allows hosts from 15 s ahead to 44 s behind.
            memory.set_time(firing - Duration::from_secs(15));
            let mut start = || {
                let wait = Duration::from_secs(*random.one_of(&[0, 600]));
                (random.up_to(Duration::from_secs(59)), wait)
            };
            let runs: [_; 3] =
                tokio::join!(call(&a, start()), call(&b, start()), call(&c, start())).into();
            let is_due = hour == "*" || !is_repeated(time, zone);
            assert_eq!(
                Vec::from_iter(runs.into_iter().flatten()),
                Vec::from_iter(is_due.then_some(firing)),
                "{scheduler} fires {expression:?} in {zone} at {}",
                instant(time)
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_cli_runs_each_firing_once_across_clock_changes() {
    let (hosts, expression, zone) = (Hosts::start().await, "5 */6 * * *", "Europe/London");
    let mut times = firings("cron", expression, zone);
    times.retain(|time| is_near_clock_change(*time, zone));
    assert_eq!(times.len(), 64);
    for (index, time) in times.into_iter().enumerate() {
        let mut outputs = vec![];
        for skew in [if index % 8 == 0 { -2 } else { 0 }, 9, HOUR] {
            hosts.set_clock(time + skew).await;
            let result = hosts.run(&["--cron", expression, "--tz", zone]);
            outputs.push(result.stdout + &result.stderr);
        }
        assert_eq!(outputs, [&format!("{}\n", instant(time)), "", ""]);
    }
}

/// Has three replicas try `Calendar::cron` every day, and returns a day that differs from cron's.
async fn find_wrong_day() -> Option<String> {
    for mut random in seeds(12) {
        let (hosts, zone) = (Hosts::start().await, *random.one_of(&ZONES));
        let time_of_day = format!("30 {}", random.between(0, 4));
        let expression = format!("{time_of_day} {}", days(&mut random, "cron"));
        let due = BTreeSet::from_iter(firings("cron", &expression, zone));
        let mut replicas = [(); 3].map(|()| hosts.replica(&expression, zone));
        let daily = firings("cron", &format!("{time_of_day} * * *"), zone);
        for time in daily.into_iter().skip_while(|time| !due.contains(time)) {
            hosts.set_clock(time).await;
            let mut runs = 0;
            for replica in &mut replicas {
                runs += replica.try_run().await;
            }
            if runs != usize::from(due.contains(&time)) {
                return Some(format!(
                    "{runs} runs of {expression:?} in {zone} at {}",
                    instant(time)
                ));
            }
        }
    }
    None
}

#[tokio::test]
async fn the_library_runs_on_the_days_of_cron() {
    assert_eq!(find_wrong_day().await, None);
}
