//! Who waits for a fair lock has a place in a queue at the store, and a channel of its own.

use std::time::Duration;

use super::Acquisition;
use crate::engine::attendance::Place;
use crate::engine::hub::Listening;
use crate::engine::queue::Seat;
use crate::engine::release::Retry;
use crate::engine::{Kind, Patience};
use crate::model::WaiterTtl;
use crate::store::Outcome;

/// How long a waiter that gives up waits until its place is given up.
const FAREWELL: Duration = Duration::from_millis(250);

impl Acquisition<'_> {
    /// How long its place is to outlive a sign of life; none for who waits nowhere at the store.
    pub(super) fn wanted_place(&self) -> Option<WaiterTtl> {
        let stands = self.request.kind == Kind::Fair && !matches!(self.patience, Patience::Once);
        stands.then_some(self.request.place)
    }

    /// Somebody else has the lock, or comes first.
    pub(super) fn is_busy(&mut self) {
        (self.failing, self.retry) = (None, Retry::default());
        if let (None, Some(claim)) = (&self.place, &self.claim) {
            let place = Place::keep(&self.core.shared, &self.core.debts, claim);
            self.place = place.map(Box::new);
        }
    }

    /// Gives the place in the store's queue up, so that whoever asks next does not find it there.
    /// What this does not get done is the reaper's.
    pub(super) async fn give_up(&mut self) {
        let Some(claim) = &self.claim else { return };
        let shared = &self.core.shared;
        let until = shared.clock.now().after(FAREWELL);
        let left = claim.release(&shared.store, until).await;
        if matches!(left, Outcome::Done(_)) && claim.in_flight.unanswered().is_none() {
            self.place = None;
            self.abandon();
        }
    }

    /// The subscription of the seat; a new one if the last was for a claim that is given up.
    pub(super) fn listen<'s>(&self, seat: &'s mut Seat) -> &'s mut Listening {
        let name = self.front;
        let channel = self
            .request
            .kind
            .channel(name, self.claim.as_ref().map(|claim| &claim.id));
        seat.listening
            .take_if(|listening| !listening.is_on(&channel));
        let start = || Listening::start(&self.core.shared, name, channel);
        seat.listening.get_or_insert_with(start)
    }
}
