//! Random periods and offsets of `--once-per`, each with a crontab that starts it once per period.

use leasehold_test::Random;

use crate::hosts::Hosts;
use crate::schedulers::{ZONES, firings, instant, is_near_clock_change, seeds};

#[derive(Debug)]
struct Schedule {
    options: String,
    expression: String,
    zone: &'static str,
    /// A process per firing would take too long, so only the days around a clock change are run.
    is_frequent: bool,
}

fn long_period(random: &mut Random) -> Schedule {
    let (zone, hour) = (*random.one_of(&ZONES), random.between(0, 4));
    let day = *random.one_of(&[0, 0, 1, 6]);
    let (period, months, days) = match *random.one_of(&[0, 1, 2, 3, 4, 6, 12]) {
        0 => ("1w".to_owned(), 0, format!("* * {}", day + 1)),
        count => {
            let offset = random.between(0, count);
            (
                format!("{count}months"),
                offset,
                format!("{} {}-12/{count} *", day + 1, offset + 1),
            )
        }
    };
    Schedule {
        options: format!("--once-per {period} --offset {months}months{day}d{hour}h --tz {zone}"),
        expression: format!("5 {hour} {days}"),
        zone,
        is_frequent: false,
    }
}

fn short_period(random: &mut Random) -> Schedule {
    let zone = *random.one_of(&ZONES[..5]);
    let (hour, offset) = (*random.one_of(&[0, 1, 2, 23]), random.between(0, 3));
    let (period, hours) = match *random.one_of(&[0, 0, 6, 12, 24]) {
        0 => (format!("1d --tz {zone}"), hour.to_string()),
        length => (
            format!("{length}h"),
            format!("{}-23/{length}", hour % length),
        ),
    };
    Schedule {
        options: format!("--once-per {period} --offset {offset}h"),
        expression: format!("5 {hours} * * *"),
        zone,
        is_frequent: true,
    }
}

/// Starts three skewed hosts at each firing. Returns one that does not run exactly once, unless a
/// clock change has skipped it and a warning has pointed to `--cron`.
async fn find_fault(schedules: impl Iterator<Item = Schedule>) -> Option<String> {
    for schedule in schedules {
        let (hosts, zone) = (Hosts::start().await, schedule.zone);
        let options = Vec::from_iter(schedule.options.split(' '));
        let mut times = firings("cron", &schedule.expression, zone);
        times.retain(|time| !schedule.is_frequent || is_near_clock_change(*time, zone));
        let mut last_has_warned = false;
        for time in times {
            let (mut runs, mut has_warned) = (0, false);
            for skew in [0, 20, 100] {
                hosts.set_clock(time + skew).await;
                let result = hosts.run(&options);
                runs += result.stdout.lines().count();
                has_warned |= result.stderr.contains("--cron");
            }
            let is_explained = schedule.is_frequent && (has_warned || last_has_warned);
            if runs != 1 && !(runs == 0 && is_explained) {
                return Some(format!("{runs} runs at {}: {schedule:?}", instant(time)));
            }
            last_has_warned = has_warned;
        }
    }
    None
}

async fn search(generate: fn(&mut Random) -> Schedule) -> Option<String> {
    find_fault(seeds(12).map(|mut random| generate(&mut random))).await
}

#[tokio::test(flavor = "multi_thread")]
async fn weeks_and_months_run_each_firing_once() {
    assert_eq!(search(long_period).await, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clock_change_skips_no_firing_of_a_short_period_silently() {
    assert_eq!(search(short_period).await, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clock_change_that_moves_a_call_into_the_next_day_causes_a_warning() {
    let schedule = Schedule {
        options: "--once-per 1d --tz America/Nuuk".to_owned(),
        expression: "30 23 * * *".to_owned(),
        zone: "America/Nuuk",
        is_frequent: true,
    };
    assert_eq!(find_fault([schedule].into_iter()).await, None);
}
