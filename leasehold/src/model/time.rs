//! Points in time on a store's clock.

use std::time::Duration;

/// A point on the store's own clock: the time since that clock's origin.
///
/// Timestamps of different stores must not be compared.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) struct Timestamp(u64);

impl Timestamp {
    /// Later than any time that a clock can return.
    pub(crate) const NEVER: Self = Self(u64::MAX);

    pub(crate) const fn from_origin(elapsed: Duration) -> Self {
        Self(nanos(elapsed))
    }

    pub(crate) const fn since_origin(self) -> Duration {
        Duration::from_nanos(self.0)
    }

    pub(crate) const fn after(self, wait: Duration) -> Self {
        Self(self.0.saturating_add(nanos(wait)))
    }

    pub(crate) const fn before(self, wait: Duration) -> Self {
        Self(self.0.saturating_sub(nanos(wait)))
    }

    /// Returns the time from `earlier` to `self`, or zero if `earlier` is later.
    pub(crate) const fn since(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }

    /// Returns the middle of the time until `end`, or this time if `end` is earlier.
    pub(crate) fn halfway_to(self, end: Self) -> Self {
        self.after(end.since(self) / 2)
    }
}

/// Saturates after 584 years. Every call and hold has several timestamps, so their size matters.
const fn nanos(duration: Duration) -> u64 {
    let whole = duration.as_secs().saturating_mul(1_000_000_000);
    whole.saturating_add(duration.subsec_nanos() as u64)
}

pub(crate) fn millis(duration: Duration) -> u64 {
    duration.as_millis().try_into().unwrap_or(u64::MAX)
}

/// The current time, read once per operation.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Now {
    /// Milliseconds on the store's clock, used for expiry.
    pub(crate) mono_ms: u64,
    /// Milliseconds since the Unix epoch, used for values that other hosts read.
    pub(crate) epoch_ms: u64,
    /// Microseconds since the Unix epoch, for tokens.
    pub(crate) epoch_us: u64,
}

impl Now {
    /// Combines a time on the store's clock with the corresponding time since the Unix epoch.
    pub(crate) fn new(now: Timestamp, epoch: Duration) -> Self {
        let saturate = |units: u128| u64::try_from(units).unwrap_or(u64::MAX);
        Self {
            mono_ms: saturate(now.since_origin().as_millis()),
            epoch_ms: saturate(epoch.as_millis()),
            epoch_us: saturate(epoch.as_micros()),
        }
    }
}
