//! The clock that `run` and the supervisor share. It advances during system suspend, as a lease
//! does.

use std::ops::{Add, Sub};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::output::millis;
use crate::platform::{Process, platform};

/// An instant on the shared clock, in whole milliseconds since boot.
///
/// Arithmetic saturates, and rounds a duration down.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Deserialize, Serialize,
)]
#[serde(transparent)]
pub(super) struct Timestamp(u64);

impl Timestamp {
    pub(super) const BOOT: Self = Self(0);
    pub(super) const NEVER: Self = Self(u64::MAX);

    pub(super) const fn from_millis(millis: u64) -> Self {
        Self(millis)
    }

    pub(super) const fn as_millis(self) -> u64 {
        self.0
    }

    /// Returns when `process` started, or [`Self::BOOT`] if that is unknown.
    pub(super) const fn start_of(process: &Process) -> Self {
        Self(process.started)
    }

    /// Returns the time since this instant, or `None` if it is in the future.
    pub(super) fn checked_elapsed(self) -> Option<Duration> {
        now().0.checked_sub(self.0).map(Duration::from_millis)
    }

    /// Returns the time since this instant, or zero if it is in the future.
    pub(super) fn elapsed(self) -> Duration {
        self.checked_elapsed().unwrap_or_default()
    }

    /// Returns the time until this instant, or zero if it has passed.
    pub(super) fn remaining(self) -> Duration {
        Duration::from_millis(self.0.saturating_sub(now().0))
    }
}

impl Add<Duration> for Timestamp {
    type Output = Self;

    fn add(self, duration: Duration) -> Self {
        Self(self.0.saturating_add(millis(duration)))
    }
}

impl Sub<Duration> for Timestamp {
    type Output = Self;

    fn sub(self, duration: Duration) -> Self {
        Self(self.0.saturating_sub(millis(duration)))
    }
}

pub(super) fn now() -> Timestamp {
    let time = platform()
        .clock()
        .now()
        .expect("every supported system has its clock");
    Timestamp::BOOT + Duration::from(time)
}
