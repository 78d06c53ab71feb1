//! The periods of a job. All times are Unix ms on the store's clock.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use super::Ttl;
use crate::error::{Error, Result};

/// The end of the year 9999. Every platform's `SystemTime` can represent two periods more.
const MAX_TIME: i64 = 253_402_300_800_000;

/// One period of a [`Job`](crate::Job), by the store's clock.
///
/// Periods start at multiples of their length since the Unix epoch, so the start identifies a run
/// on every replica.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Period {
    start: u64,
    end: u64,
}

impl Period {
    /// Returns the time at which the period starts.
    #[must_use]
    pub fn start(&self) -> SystemTime {
        UNIX_EPOCH + Duration::from_millis(self.start)
    }

    /// Returns the time at which the period ends and the next one starts.
    #[must_use]
    pub fn end(&self) -> SystemTime {
        UNIX_EPOCH + Duration::from_millis(self.end)
    }

    pub(crate) fn end_millis(self) -> u64 {
        self.end
    }
}

/// The store's time, and the end of the job's last claimed period.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Progress {
    pub(crate) now: u64,
    pub(crate) claimed_until: u64,
}

impl Progress {
    pub(crate) fn new(now: i64, claimed_until: i64) -> Self {
        let clamp = |time: i64| time.clamp(0, MAX_TIME).unsigned_abs();
        Self {
            now: clamp(now),
            claimed_until: clamp(claimed_until),
        }
    }
}

/// The validated length of a job's periods.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Schedule(u64);

impl Schedule {
    pub(crate) fn new(period: Duration) -> Result<Self> {
        match Ttl::fixed(period) {
            Ok(length) if length.as_duration() == period => Ok(Self(length.as_millis())),
            Ok(_) | Err(_) => Err(Error::config(format!(
                "a job's period must be a whole number of milliseconds between {:?} and 100 \
                 years, got {period:?}",
                Ttl::MIN
            ))),
        }
    }

    /// Returns the current period, unless it starts before the last claimed one ends.
    ///
    /// Claimed periods thus never overlap, even if the clock steps back or their length changes.
    pub(crate) fn due(self, progress: Progress) -> Option<Period> {
        let start = progress.now - progress.now % self.0;
        (start >= progress.claimed_until).then(|| self.starting_at(start))
    }

    /// Returns the first future period that can be claimed, and the time until it starts.
    pub(crate) fn next(self, progress: Progress) -> (Period, Duration) {
        let earliest = progress.claimed_until.max(progress.now + 1);
        let start = earliest.next_multiple_of(self.0);
        let delay = Duration::from_millis(start - progress.now);
        (self.starting_at(start), delay)
    }

    fn starting_at(self, start: u64) -> Period {
        let end = start + self.0;
        Period { start, end }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SCHEDULE: Schedule = Schedule(100);

    /// Returns the start of the due period, and the start of the next with the time until then.
    fn plan(now: i64, claimed_until: i64) -> (Option<u64>, u64, u128) {
        let progress = Progress::new(now, claimed_until);
        let (next, delay) = SCHEDULE.next(progress);
        let due = SCHEDULE.due(progress).map(|period| period.start);
        (due, next.start, delay.as_millis())
    }

    #[test]
    fn a_period_includes_its_start_but_not_its_end() {
        assert_eq!(plan(499, 500), (None, 500, 1));
        assert_eq!(plan(500, 500), (Some(500), 600, 100));
        assert_eq!(plan(599, 500), (Some(500), 600, 1));
        assert_eq!(plan(930, 500), (Some(900), 1000, 70));
    }

    #[test]
    fn no_period_overlaps_an_earlier_claim() {
        // The clock has stepped back.
        assert_eq!(plan(230, 500), (None, 500, 270));
        // The claim was for a period of another length.
        assert_eq!(plan(560, 550), (None, 600, 40));
    }

    #[test]
    fn extreme_records_do_not_overflow() {
        assert_eq!(plan(130, i64::MIN), (Some(100), 200, 70));
        let longest = Schedule::new(Ttl::MAX).unwrap();
        let (next, _) = longest.next(Progress::new(i64::MAX, i64::MAX));
        assert!(next.start() < next.end());
    }
}
