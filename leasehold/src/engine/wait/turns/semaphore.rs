//! When the yield of a semaphore ends early.
//!
//! The turns on a semaphore can overlap, so their time says little. A yield therefore also ends once
//! the others have released as often as their turns would need.

use std::time::Duration;

use super::{TURN, Yield};
use crate::model::Timestamp;

/// A yield raises a semaphore's allowance to at least this much for each turn that it has timed.
const ALLOWANCE_PER_BUSY_TURN: Duration = Duration::from_millis(4);
/// For this many round trips, the turns on a semaphore pass without being counted: while a client
/// subscribes again, while a waiter that has its permit unsubscribes, and during the next acquire.
const UNCOUNTED_ROUND_TRIPS: u32 = 3;

/// What this client has seen of a semaphore.
#[derive(Debug, Default)]
pub(super) struct PermitUse {
    /// Its grants in the first [`TURN`] of its latest turn, apart from the first grant.
    further_grants: u32,
    /// How many further requests of the same size would have succeeded.
    spare: u32,
}

impl PermitUse {
    pub(super) fn on_first_grant(&mut self) {
        self.further_grants = 0;
    }

    /// Records another grant, which was requested `elapsed` after the start of the turn.
    pub(super) fn on_further_grant(&mut self, elapsed: Duration) {
        if elapsed < TURN {
            self.further_grants = self.further_grants.saturating_add(1);
        }
    }

    pub(super) fn set_spare(&mut self, spare: u32) {
        self.spare = spare;
    }

    /// Returns `true` if the releases during `yielded` suffice for a turn of each other client.
    pub(super) fn has_served(
        &self,
        other_clients: u32,
        yielded: &Yield,
        round_trip: Duration,
        now: Timestamp,
    ) -> bool {
        let waiting = other_clients.saturating_sub(self.spare);
        // The others presumably need as many holds for a turn as this client.
        let expected = waiting.saturating_mul(self.further_grants.saturating_add(1));
        let elapsed = now.since(yielded.started);
        let uncounted = (round_trip * UNCOUNTED_ROUND_TRIPS).div_duration_f64(elapsed);
        let releases = f64::from(yielded.releases) * (1.0 + uncounted);
        // A client with shorter holds than ours makes the expected releases early. If any client waits,
        // releases therefore end the yield only after one turn, which is the time that this one had.
        waiting == 0 || (elapsed >= TURN && releases >= expected.into())
    }
}

/// Returns the allowance that a semaphore can afford, because it has stayed busy during `yielded`.
pub(super) fn affordable_allowance(yielded: &Yield) -> Duration {
    ALLOWANCE_PER_BUSY_TURN * yielded.turns
}
