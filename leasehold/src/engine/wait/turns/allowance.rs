//! The length of a pause: the *allowance* is the time that a yielding client gives the others,
//! beyond its own round trip.

use std::time::Duration;

pub(super) const MIN_ALLOWANCE: Duration = Duration::from_millis(2);
const MAX_ALLOWANCE: Duration = Duration::from_millis(128);
/// The allowance halves after this many complete yields in a row for each other client. While a
/// distant client starves, only one of the nearby ones has an incomplete yield in each cycle.
const COMPLETE_YIELDS_PER_CLIENT: u32 = 2;

/// What a client has learned from its yields. The methods take the `least` allowance, which depends
/// on the lock's kind and its current clients.
#[derive(Debug, Default)]
pub(super) struct Allowance {
    learned: Duration,
    /// The consecutive yields in which every other client had a turn.
    complete_yields: u32,
}

impl Allowance {
    pub(super) fn get(&self, least: Duration) -> Duration {
        self.learned.max(least).min(MAX_ALLOWANCE)
    }

    pub(super) fn raise_to(&mut self, allowance: Duration) {
        self.learned = self.learned.max(allowance);
    }

    /// Doubles the allowance, because a client that has missed its turn may be far away.
    pub(super) fn on_incomplete_yield(&mut self, least: Duration) {
        self.learned = self.get(least) * 2;
        self.complete_yields = 0;
    }

    pub(super) fn on_complete_yield(&mut self, least: Duration, other_clients: u32) {
        self.complete_yields += 1;
        if self.complete_yields / COMPLETE_YIELDS_PER_CLIENT >= other_clients {
            self.learned = self.get(least) / 2;
            self.complete_yields = 0;
        }
    }
}
