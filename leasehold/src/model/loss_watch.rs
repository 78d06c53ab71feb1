//! Tells a waiter that acquires nothing whether a lock is free, or only missing until its holder has restored it.

use std::time::Duration;

use super::grace::PauseReading;
use super::roster::{FLOOR, PAUSE_INTERVAL};

/// What one waiter knows of the roster of a lock that it has seen held.
#[derive(Default, Debug)]
pub struct LossWatch {
    latest: Option<PauseReading>,
    /// That reading is from a time when the lock was held.
    is_settled: bool,
    /// Until this time of the wait, the holder may restore a lock that appears free.
    doubted_until: Option<Duration>,
}

impl LossWatch {
    /// Returns `true` if the waiter must pass a reading to [`Self::on_held`] when it finds the lock held.
    #[must_use]
    pub fn needs_reading(&self) -> bool {
        !self.is_settled
    }

    /// Returns `true` if the waiter must pass a reading to [`Self::on_free`] when it finds the lock free.
    #[must_use]
    pub fn has_seen_held(&self) -> bool {
        self.latest.is_some()
    }

    /// Records a `reading` that has followed a reply with a holder.
    pub fn on_held(&mut self, reading: PauseReading) {
        (self.latest, self.is_settled, self.doubted_until) = (Some(reading), true, None);
    }

    /// Records a `reading` that has followed a reply without a holder, after a wait of `elapsed`. Returns `None` if
    /// the lock is free, or else after which time to read it again.
    pub fn on_free(&mut self, reading: PauseReading, elapsed: Duration) -> Option<Duration> {
        let earlier = std::mem::replace(self.latest.as_mut()?, reading);
        let delay = match reading.era {
            _ if !reading.remaining.is_zero() => reading.remaining,
            era if era == earlier.era => self.doubted_until?.saturating_sub(elapsed),
            Some((_, true)) => Duration::ZERO,
            // The pause begins only when the first holder arrives.
            Some((_, false)) | None => FLOOR,
        };
        self.is_settled = false;
        self.doubted_until = (!delay.is_zero()).then_some(elapsed + delay);
        // A waiter that slept through a restore would take a second loss for the first.
        Some(delay.min(PAUSE_INTERVAL))
    }
}
