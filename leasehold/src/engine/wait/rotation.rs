//! The order in which clients ask for a contended RedLock. Performs no I/O.
//!
//! The replies to a release tell how many other clients wait. That number is this client's *place*:
//! it lets as many releases pass before it votes again. The clients then vote one at a time, without
//! having to agree on a server. A client whose place has not come *pauses* after each release, and
//! may take the lock only if it is still free afterwards.
//!
//! None of this affects mutual exclusion, and the servers keep no state for it.

use std::ops::Range;
use std::time::Duration;

use crate::engine::stall::STALL_TIME;
use crate::model::Timestamp;

/// Timers have no finer resolution.
const MIN_ROUND_TRIP: Duration = Duration::from_millis(1);
const MAX_ALLOWANCE: Duration = Duration::from_millis(128);
/// A fixed limit would make all clients that reach it vote together.
const MAX_PAUSE_MS: Range<u64> = 1_000..2_000;
/// How long a client keeps its place after its last call or hold.
const PLACE_TTL: Duration = Duration::from_secs(1);

/// What one client knows about the competition for one lock.
#[derive(Debug)]
pub(crate) struct Rotation {
    /// How many other clients waited at this client's last confirmed release.
    others: u32,
    /// The releases of other clients since this client's last one.
    passed: u32,
    /// The rounds that this client has lost since its last release.
    losses: u32,
    /// The round trip to a majority that can grant the lock.
    round_trip: Duration,
    /// The unit of a pause. It follows the round trip, but rises only gradually, because a caller that
    /// reads its replies late measures too long a round trip.
    pause_unit: Duration,
    /// Lengthens a pause by the last hold, so that distant clients can use their places.
    allowance: Duration,
    pause_end: Timestamp,
    usage: Usage,
}

#[derive(Clone, Copy, Debug)]
enum Usage {
    Holding,
    LastUsed(Timestamp),
}

impl Rotation {
    pub(crate) fn new(now: Timestamp) -> Self {
        Self {
            others: 0,
            passed: 0,
            losses: 0,
            round_trip: MIN_ROUND_TRIP,
            pause_unit: MIN_ROUND_TRIP,
            allowance: Duration::ZERO,
            pause_end: now,
            usage: Usage::LastUsed(now),
        }
    }

    /// Returns `true` if a call would compete with another call or hold.
    pub(crate) fn is_contended(&self, now: Timestamp) -> bool {
        match self.usage {
            Usage::Holding => true,
            Usage::LastUsed(at) => {
                (self.others > 0 || self.losses > 0) && now.since(at) < PLACE_TTL
            }
        }
    }

    /// Keeps the round trip, because the majority may still need a slow server.
    pub(crate) fn forget_place(&mut self, now: Timestamp) {
        *self = Self {
            round_trip: self.round_trip,
            pause_unit: self.pause_unit,
            ..Self::new(now)
        };
    }

    pub(crate) fn is_holding(&self) -> bool {
        matches!(self.usage, Usage::Holding)
    }

    pub(crate) fn round_trip(&self) -> Duration {
        self.round_trip
    }

    pub(crate) fn set_round_trip(&mut self, round_trip: Duration) {
        self.round_trip = round_trip.max(MIN_ROUND_TRIP);
        self.pause_unit = self.round_trip.min(self.pause_unit * 2 + STALL_TIME);
    }

    /// Raises the round trip, and leaves the unit of a pause as it is.
    ///
    /// Calls that do not wait run rounds too. Each one that is polled late would otherwise double
    /// the unit, and the client's waiters would then pause for seconds.
    pub(crate) fn raise_round_trip(&mut self, round_trip: Duration) {
        self.round_trip = self.round_trip.max(round_trip);
    }

    pub(crate) fn pause_end(&self) -> Timestamp {
        self.pause_end
    }

    /// Returns the length of a pause. Its random part separates clients that have the same place.
    pub(crate) fn draw_pause(&self) -> Duration {
        let place = self.others.saturating_sub(self.passed);
        let random = fastrand::u32(..self.losses.saturating_mul(2).max(1));
        let pause = self.pause_unit.saturating_mul(place.saturating_add(random));
        let allowance = self.allowance * u32::from(place > 0);
        pause
            .saturating_add(allowance)
            .min(Duration::from_millis(fastrand::u64(MAX_PAUSE_MS)))
    }

    pub(crate) fn start_pause(&mut self, now: Timestamp) {
        self.pause_end = now.after(self.draw_pause());
    }

    pub(crate) fn on_other_release(&mut self) {
        self.passed = self.passed.saturating_add(1);
    }

    pub(crate) fn on_loss(&mut self) {
        self.losses = self.losses.saturating_add(1);
    }

    pub(crate) fn on_wait_ended(&mut self, now: Timestamp) {
        if let Usage::LastUsed(at) = &mut self.usage {
            *at = now;
        }
    }

    pub(crate) fn on_acquired(&mut self) {
        self.usage = Usage::Holding;
    }

    /// Until the servers have replied, the client assumes that the same others still wait.
    pub(crate) fn on_release_sent(&mut self, held_for: Duration, now: Timestamp) {
        self.usage = Usage::LastUsed(now);
        self.allowance = held_for.min(MAX_ALLOWANCE);
        self.losses = 0;
        self.passed = 0;
        self.start_pause(now);
    }

    pub(crate) fn on_release_confirmed(&mut self, others: u32, sent_at: Timestamp, now: Timestamp) {
        self.others = others;
        self.set_round_trip(now.since(sent_at));
        self.start_pause(now);
    }
}
