//! One period of a job. Times are Unix ms on the store's clock.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The end of the year 9999. Every platform's `SystemTime` can represent two periods more.
const MAX_TIME: i64 = 253_402_300_800_000;

/// One period of a [`Job`](crate::Job), by the store's clock.
///
/// Replicas with the same schedule have the same periods, so the start identifies a period on all
/// of them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Period {
    pub(crate) start: u64,
    pub(crate) end: u64,
}

impl Period {
    /// Returns the time at which the period starts.
    #[must_use]
    pub fn start(&self) -> SystemTime {
        system_time(self.start)
    }

    /// Returns the time at which the period ends and the next one starts.
    #[must_use]
    pub fn end(&self) -> SystemTime {
        system_time(self.end)
    }
}

/// A period in local time, on which replicas agree even if their time zone data differ.
#[derive(Clone, PartialEq, Eq, Debug, serde::Deserialize, serde::Serialize)]
pub(crate) struct LocalPeriod {
    pub(super) zone: String,
    pub(super) start: String,
    pub(super) end: String,
}

pub(crate) fn system_time(millis: u64) -> SystemTime {
    UNIX_EPOCH + Duration::from_millis(millis)
}

/// Limits a stored time to the range that the schedules and [`system_time`] support.
pub(crate) fn clamp_time(time: i64) -> u64 {
    time.clamp(0, MAX_TIME).unsigned_abs()
}
