//! The part of an acquisition that only a call with an owner has.

use std::future::pending;
use std::sync::Arc;

use super::call::Call;
use crate::engine::hold::reentrancy::OwnerSlot;
use crate::engine::recovery;
use crate::engine::release::background::release_in_background;
use crate::engine::release::owned_hold::OwnedHold;
use crate::engine::send::replaced::is_replaced;
use crate::engine::spec::kind::Kind;
use crate::model::lease::LossReason;
use crate::model::{HoldId, Timestamp};
use crate::store::Outcome;

pub(super) struct Reentry {
    /// An entry in the owner's hold that the store has not confirmed yet.
    entry: Option<OwnedHold>,
    pub(super) slot: Arc<OwnerSlot>,
    /// For a reader, the owner's write lock, which admits it.
    write_slot: Option<Arc<OwnerSlot>>,
    /// The write hold that the last read request named as its parent.
    pub(super) parent_write_hold: Option<HoldId>,
}

impl Reentry {
    pub(super) fn of(call: &Call<'_>) -> Option<Box<Self>> {
        let request = call.request;
        let owner = request.owner.as_ref()?;
        let slot = |kind| call.engine.owners.slot(owner, kind, &request.name);
        Some(Box::new(Self {
            entry: None,
            slot: slot(request.kind),
            write_slot: (request.kind == Kind::Read).then(|| slot(Kind::Write)),
            parent_write_hold: None,
        }))
    }

    pub(super) fn has_entry(&self) -> bool {
        self.entry.is_some()
    }

    /// Enters the owner's hold. If there is none, prepares a first acquire and returns `false`.
    pub(super) fn enter(&mut self, call: &Call<'_>) -> bool {
        self.entry.take_if(|entry| !entry.hold().is_active());
        if self.entry.is_none() {
            let entered = self.slot.enter();
            self.entry = entered.map(|hold| OwnedHold::entry(call.engine, hold));
        }
        if self.has_entry() {
            return true;
        }
        // The store may still have a hold that the owner has lost, which would block this one.
        let lost = self.slot.take_ended();
        if let Some(hold) = lost.filter(|hold| hold.loss().is_some() && !hold.is_detached()) {
            release_in_background(call.engine, &hold);
        }
        let writer = || self.write_slot.as_ref()?.hold_id();
        self.parent_write_hold = call.request.downgrades.clone().or_else(writer);
        false
    }

    /// Raises the count in the store. Returns the entry, or `None` if the hold has ended.
    pub(super) async fn increment(
        &mut self,
        call: &Call<'_>,
        deadline: Timestamp,
    ) -> Outcome<Option<OwnedHold>> {
        let Some(hold) = self.entry.as_ref().and_then(OwnedHold::reentrant) else {
            return Outcome::Done(None);
        };
        let outcome = hold.increment(
            call.shared(),
            call.request.term,
            deadline,
            call.fails_fast(deadline),
        );
        let outcome = outcome.await;
        if let Outcome::NotExecuted(error) | Outcome::Unknown(error) = &outcome
            && is_replaced(call.shared(), &hold.hold.spec, error).await
        {
            hold.hold.mark_lost(LossReason::NotInStore);
        }
        outcome.map(|entered| {
            let entry = self.entry.take()?;
            if !entered {
                return None;
            }
            recovery::on_reentry(&entry.hold().spec, call.request.term);
            // A shorter lease leaves the next renewal due, and that may be in flight already.
            if call.request.term.ttl() >= entry.hold().term().ttl() {
                call.engine.watchdog.reschedule(entry.hold());
            }
            Some(entry)
        })
    }

    /// Makes a new hold the owner's, and replaces `hold` with its first entry.
    pub(super) fn on_grant(&self, call: &Call<'_>, hold: &mut OwnedHold) {
        hold.disarm();
        *hold = OwnedHold::entry(call.engine, self.slot.set(hold.hold()));
    }
}

/// Waits until another call of the owner has acquired the lock, or a write lock that admits this
/// reader. Never returns without an owner.
pub(super) async fn owner_acquired(reentry: Option<&Reentry>) {
    let Some(reentry) = reentry else {
        return pending().await;
    };
    let write_lock = async {
        match &reentry.write_slot {
            Some(slot) => slot.acquired(reentry.parent_write_hold.as_ref()).await,
            None => pending().await,
        }
    };
    tokio::select! {
        () = reentry.slot.acquired(None) => {}
        () = write_lock => {}
    }
}
