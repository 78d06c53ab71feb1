//! How long a waiter keeps its place, checked once.

use std::num::NonZeroU32;
use std::time::Duration;

use crate::error::{Error, Result};

/// How long a place in a queue at the store outlives a sign of life. As small as can be, since
/// every task that waits has it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct WaiterTtl(NonZeroU32);

impl WaiterTtl {
    /// Below this a sign of life every third of it could not be in time.
    const SHORTEST: Duration = Duration::from_millis(150);
    const LONGEST: Duration = Duration::from_secs(3600);

    pub(crate) fn new(longest: Duration) -> Result<Self> {
        let range = Self::SHORTEST..=Self::LONGEST;
        let millis = u32::try_from(longest.as_millis()).ok();
        let millis = millis.filter(|_| range.contains(&longest));
        let millis = millis.and_then(NonZeroU32::new).map(Self);
        millis.ok_or_else(|| {
            Error::config(format!(
                "`keep_place` must be between 150ms and 1 hour, got {longest:?}"
            ))
        })
    }

    pub(crate) const fn as_duration(self) -> Duration {
        Duration::from_millis(self.0.get() as u64)
    }
}
