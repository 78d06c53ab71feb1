//! How much the times in two stores may differ.

use std::time::Duration;

use leasehold::testing::{Call, RwCall};
use tokio::time::Instant;

/// Covers rounding, and the leases that a script leaves slightly longer than necessary.
const MIN_TOLERANCE: Duration = Duration::from_millis(1_500);
/// Some inspections sum the TTLs of a lock and of all its holds. No scenario has more.
const MAX_TTLS_PER_REPLY: u32 = 20;

/// Grows with the longest step, because a step reaches the two stores at different times. A
/// stall therefore makes the rest of one sequence less strict instead of failing it.
pub(super) struct Tolerance {
    step_started: Instant,
    longest_step: Duration,
}

impl Tolerance {
    pub(super) fn new() -> Self {
        Self {
            step_started: Instant::now(),
            longest_step: Duration::ZERO,
        }
    }

    pub(super) fn start_step(&mut self) {
        self.longest_step = self.longest_step.max(self.step_started.elapsed());
        self.step_started = Instant::now();
    }

    /// Returns the allowed difference in a TTL that an earlier step set and this one reads.
    pub(super) fn of_ttl(&self) -> Duration {
        MIN_TOLERANCE + self.skew()
    }

    /// Returns the allowed difference in the time that `call` returns.
    pub(super) fn of_reply(&self, call: Option<&Call>) -> Duration {
        match call {
            Some(Call::AnyInspect { .. } | Call::Rw(RwCall::Inspect { .. })) => {
                MIN_TOLERANCE + self.skew() * MAX_TTLS_PER_REPLY
            }
            _ => self.of_ttl(),
        }
    }

    fn skew(&self) -> Duration {
        self.longest_step + self.step_started.elapsed()
    }
}
