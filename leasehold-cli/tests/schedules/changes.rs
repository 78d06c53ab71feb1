//! Random edits of a crontab, and clocks that go wrong.

use std::collections::BTreeSet;

use leasehold_test::Random;

use crate::hosts::Hosts;
use crate::schedulers::{HOUR, instant, seeds};

/// A midnight in UTC.
const START: i64 = 1_893_456_000;

/// Runs a crontab for five days, and lets `change` edit its hours or the error of the store's clock
/// at random times. Returns a firing that neither runs once nor has a line that says why not.
async fn find_fault(change: fn(&mut Random, &mut BTreeSet<i64>, &mut i64)) -> Option<String> {
    for mut random in seeds(12) {
        let hosts = Hosts::start().await;
        let (mut hours, mut error) = (BTreeSet::from([4]), 0);
        for hour in 0..5 * 24 {
            if random.between(0, 12) == 0 {
                change(&mut random, &mut hours, &mut error);
            }
            if !hours.contains(&(hour % 24)) {
                continue;
            }
            let list = Vec::from_iter(hours.iter().map(i64::to_string)).join(",");
            let options = ["--cron", &format!("0 {list} * * *"), "--tz", "UTC"];
            let time = START + hour * HOUR;
            hosts.set_clock(time + error).await;
            let [first, duplicate] = [(); 2].map(|()| hosts.run(&options));
            let has_run = !first.stdout.is_empty();
            let is_silent_skip = !has_run && first.stderr.is_empty();
            let is_noisy = has_run && error >= 0 && !duplicate.stderr.is_empty();
            if is_silent_skip || is_noisy || !duplicate.stdout.is_empty() {
                let time = instant(time);
                return Some(format!(
                    "{options:?} at {time}{error:+}s: {first:?}, {duplicate:?}"
                ));
            }
        }
    }
    None
}

#[tokio::test(flavor = "multi_thread")]
async fn an_edit_skips_no_firing_silently() {
    let fault = find_fault(|random, hours, _| {
        let hour = *random.one_of(&[0, 4, 5, 10, 16, 23]);
        if !hours.remove(&hour) {
            hours.insert(hour);
        }
    });
    assert_eq!(fault.await, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_clock_skips_no_firing_silently() {
    let fault = find_fault(|random, _, error| {
        *error = *random.one_of(&[-800, -120, -45, 0, 45, 800]);
    });
    assert_eq!(fault.await, None);
}
