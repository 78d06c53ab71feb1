//! How much the times in two stores may differ.

use std::time::Duration;

use tokio::time::Instant;

/// Covers rounding, and the leases that a script leaves slightly longer than necessary.
const MIN_TOLERANCE: Duration = Duration::from_millis(1_500);
/// A reply sums the TTLs of a lock and of all its holds. No scenario has more.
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

    /// Returns the allowed difference between TTLs that an earlier step set and this one reads.
    pub(super) fn get(&self) -> Duration {
        let skew = self.longest_step + self.step_started.elapsed();
        MIN_TOLERANCE + skew * MAX_TTLS_PER_REPLY
    }
}
