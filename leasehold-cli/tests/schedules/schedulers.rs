//! The times at which other implementations of cron fire, in Unix seconds.

use std::ops::Range;
use std::process::Command;

use jiff::Timestamp;
use jiff::tz::TimeZone;
use leasehold_test::Random;

const PROGRAMS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../target/interop");
pub(crate) const HOUR: i64 = 3600;
pub(crate) const DAY: i64 = 24 * HOUR;
/// From the start of 2027.
pub(crate) const TWO_YEARS: Range<i64> = 20_819 * DAY..21_550 * DAY;
/// Their clocks change at night, at midnight, just before midnight, by half an hour, or never.
pub(crate) const ZONES: [&str; 7] = [
    "Europe/London",
    "America/New_York",
    "America/Santiago",
    "America/Nuuk",
    "Australia/Lord_Howe",
    "Asia/Kathmandu",
    "UTC",
];

/// Returns `count` generators, or as many as `SEEDS` asks for.
pub(crate) fn seeds(count: usize) -> impl Iterator<Item = Random> {
    let count = std::env::var("SEEDS").map_or(count, |text| text.parse().unwrap());
    (1..).take(count).map(Random::fixed)
}

/// `scheduler` is `cron` or `kubernetes`.
pub(crate) fn firings(scheduler: &str, expression: &str, zone: &str) -> Vec<i64> {
    let output = Command::new(format!("{PROGRAMS}/schedulers/{scheduler}"))
        .args([expression, zone])
        .args([TWO_YEARS.start, TWO_YEARS.end].map(|time| time.to_string()))
        .output()
        .expect("run this suite with `./check schedules`");
    assert!(output.status.success(), "{expression}: {output:?}");
    let text = String::from_utf8(output.stdout).unwrap();
    let mut times = Vec::from_iter(text.lines().map(|line| line.parse().unwrap()));
    // Local times that a clock change skips share a run.
    times.dedup();
    times
}

pub(crate) fn instant(time: i64) -> Timestamp {
    Timestamp::from_second(time).unwrap()
}

/// Returns `true` if the clocks show the local time of `time` for the second time.
pub(crate) fn is_repeated(time: i64, zone: &str) -> bool {
    let (zone, time) = (TimeZone::get(zone).unwrap(), instant(time));
    zone.to_ambiguous_timestamp(zone.to_datetime(time))
        .earlier()
        .unwrap()
        != time
}

pub(crate) fn is_near_clock_change(time: i64, zone: &str) -> bool {
    let zone = TimeZone::get(zone).unwrap();
    zone.to_offset(instant(time - 2 * DAY)) != zone.to_offset(instant(time + 2 * DAY))
}
