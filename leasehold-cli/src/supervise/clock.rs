//! The clock that `run` and the supervisor share. It advances during system suspend, as a lease
//! does.

use std::time::Duration;

use rustix::time::clock_gettime;

use crate::platform::platform;

/// Returns the milliseconds since boot.
pub(super) fn now() -> u64 {
    let time = clock_gettime(platform().clock());
    let seconds = u64::try_from(time.tv_sec).unwrap_or(0);
    let millis = u64::try_from(time.tv_nsec / 1_000_000).unwrap_or(0);
    seconds * 1000 + millis
}

/// Converts a duration to milliseconds, rounding down.
pub(super) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
