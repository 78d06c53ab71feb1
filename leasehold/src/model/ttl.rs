//! The validated TTL of a lease.

use std::fmt;
use std::time::Duration;

use crate::error::{Error, Result};

/// The TTL of a key in whole milliseconds.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) struct Ttl(u64);

/// When a key expires that outlives the holds of its lock, such as a token counter or the count of a semaphore.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub(crate) enum Expiry {
    #[default]
    Never,
    /// After [`Ttl::IDLE`], unless the key exists without a TTL. Another client may rely on such a key.
    IfNew,
    After(Ttl),
}

impl Ttl {
    /// For how long an unused key is kept by default.
    pub(crate) const IDLE: Self = Self(86_400_000);
    /// The default lease, which is the same as Redisson's watchdog timeout.
    pub(crate) const DEFAULT: Self = Self(30_000);
    /// A shorter lease would be used up by the safety margin and one round trip.
    pub(crate) const MIN: Duration = Duration::from_millis(10);
    /// Renewals are sent every third of the TTL, and would arrive too late below this.
    pub(crate) const MIN_RENEWED: Duration = Duration::from_millis(150);
    /// A token counter must outlast its token's timestamp, despite rounding and small clock steps.
    const MIN_TOKEN: Duration = Duration::from_secs(1);
    /// 100 years, which is within every server's limit.
    pub(crate) const MAX: Duration = Duration::from_secs(36_525 * 24 * 3600);

    /// Validates the TTL of a lease that is not renewed.
    pub(crate) fn fixed(duration: Duration) -> Result<Self> {
        Self::check("lease", "a fixed lease or expiry", duration, Self::MIN)
    }

    /// Validates the TTL of a lease that the watchdog renews.
    pub(crate) fn renewed(duration: Duration) -> Result<Self> {
        Self::within("ttl", duration, Self::MIN_RENEWED)
    }

    /// Validates the TTL of a fencing token counter.
    pub(crate) fn of_token(duration: Duration) -> Result<Self> {
        Self::within("token_ttl", duration, Self::MIN_TOKEN)
    }

    /// Validates the TTL of a mutex's value.
    pub(crate) fn of_value(duration: Duration) -> Result<Self> {
        Self::within("value_ttl", duration, Duration::from_millis(1))
    }

    /// Validates the longest lease of a failover grace.
    pub(crate) fn of_grace(duration: Duration) -> Result<Self> {
        Self::within("failover_grace", duration, Self::MIN)
    }

    fn within(setting: &'static str, duration: Duration, shortest: Duration) -> Result<Self> {
        Self::check(setting, format_args!("`{setting}`"), duration, shortest)
    }

    fn check(
        setting: &'static str,
        subject: impl fmt::Display,
        duration: Duration,
        shortest: Duration,
    ) -> Result<Self> {
        if !(shortest..=Self::MAX).contains(&duration) {
            return Err(Error::invalid(
                &[setting],
                format!("{subject} must be between {shortest:?} and 100 years, got {duration:?}"),
            ));
        }
        let millis = u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
        Ok(Self(millis))
    }

    /// Converts the remainder of an earlier lease, raising it to 1 ms if necessary.
    pub(crate) fn from_remaining(duration: Duration) -> Self {
        let longest = duration.min(Self::MAX).as_millis();
        Self(u64::try_from(longest).unwrap_or(u64::MAX).max(1))
    }

    /// Converts a time for which a key must last, rounding it up. Returns `None` for zero.
    pub(crate) fn at_least(duration: Duration) -> Option<Self> {
        let rounded_up = duration.saturating_add(Duration::from_nanos(999_999));
        (!duration.is_zero()).then(|| Self::from_remaining(rounded_up))
    }

    pub(crate) const fn as_millis(self) -> u64 {
        self.0
    }

    pub(crate) const fn as_duration(self) -> Duration {
        Duration::from_millis(self.0)
    }

    /// Returns the part of the lease that holders do not rely on: 1% for clock drift, and 2 ms for
    /// clock resolution.
    pub(crate) const fn margin(self) -> Duration {
        Duration::from_micros(self.0 * 10 + 2_000)
    }

    /// Returns how long a holder may rely on the lease, counted from before the request was sent.
    pub(crate) const fn validity(self) -> Duration {
        self.as_duration().saturating_sub(self.margin())
    }

    /// Returns the renewal interval.
    pub(crate) const fn period(self) -> Duration {
        Duration::from_micros(self.0 * 1000 / 3)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn validity_is_the_ttl_less_one_percent_and_two_milliseconds() {
        let ttl = Ttl::fixed(Duration::from_secs(30)).unwrap();
        assert_eq!(ttl.validity(), Duration::from_millis(30_000 - 300 - 2));
        assert_eq!(ttl.period(), Duration::from_secs(10));
        assert!(Ttl::fixed(Ttl::MIN).unwrap().validity() > Duration::ZERO);
        assert!(Ttl::fixed(Ttl::MAX).unwrap().validity() < Ttl::MAX);
    }

    #[test]
    fn durations_out_of_range_are_rejected() {
        for bad in [Duration::ZERO, Duration::from_millis(9), Duration::MAX] {
            assert!(matches!(Ttl::fixed(bad), Err(Error::Config(_))), "{bad:?}");
        }
        assert!(Ttl::renewed(Duration::from_millis(149)).is_err());
    }
}
