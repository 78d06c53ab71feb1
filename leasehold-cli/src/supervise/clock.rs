//! The clock that `run` and the supervisor share. It advances during system suspend, as a lease
//! does.

use std::time::Duration;

use crate::platform::platform;

/// Returns the milliseconds since boot.
pub(super) fn now() -> u64 {
    let time = platform()
        .clock()
        .now()
        .expect("every supported system has its clock");
    millis(time.into())
}

/// Converts a duration to milliseconds, rounding down.
pub(super) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
