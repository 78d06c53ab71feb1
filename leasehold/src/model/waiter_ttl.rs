//! The validated TTL of a waiter that the store records.

use std::num::NonZeroU32;
use std::time::Duration;

use crate::error::{Error, Result};

/// How long the store keeps a fair lock's waiter, or a writer's intent, after the last refresh.
/// Stored compactly, because every waiting task has one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct WaiterTtl(NonZeroU32);

impl WaiterTtl {
    /// Heartbeats are sent every third of the TTL, and would arrive too late below this.
    const MIN: Duration = Duration::from_millis(150);
    const MAX: Duration = Duration::from_secs(3600);

    pub(crate) fn new(ttl: Duration) -> Result<Self> {
        let range = Self::MIN..=Self::MAX;
        let millis = u32::try_from(ttl.as_millis()).ok();
        let millis = millis.filter(|_| range.contains(&ttl));
        let millis = millis.and_then(NonZeroU32::new).map(Self);
        millis.ok_or_else(|| {
            Error::invalid(
                &["keep_place"],
                format!("`keep_place` must be between 150ms and 1 hour, got {ttl:?}"),
            )
        })
    }

    pub(crate) const fn as_duration(self) -> Duration {
        Duration::from_millis(self.0.get() as u64)
    }
}
