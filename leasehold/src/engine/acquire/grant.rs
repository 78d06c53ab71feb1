//! From a claim to a hold, or to several.

use std::sync::Arc;

use super::{Acquisition, Attempt};
use crate::engine::release::Retry;
use crate::engine::{Claim, Core, Grant, Hold};
use crate::error::{Error, Result};
use crate::model::lease::Tracker;
use crate::model::{Timestamp, Token};
use crate::planted::{Fault, planted};

impl Acquisition<'_> {
    /// The claim, made when it is first needed.
    pub(super) fn claim(&mut self) -> Result<&Claim> {
        if self.claim.is_none() {
            let (core, request, place) = (self.core, self.request, self.wanted_place());
            let arm = |name| {
                let id = request.kind.identity(core);
                Claim::arm(&core.shared.store, request, name, id)
            };
            // From the first one on, so that a failure leaves none.
            let claim = self.claim.insert(Box::new(arm(self.front)?));
            claim.place = place;
            for name in request.but(self.front) {
                claim.along.push(arm(name)?);
            }
        }
        self.claim.as_deref().ok_or(Error::Closed(
            "internal error: the acquisition has no hold ID",
        ))
    }

    /// The store said held: a hold, unless its lease has run out on the way.
    pub(super) fn granted(
        &mut self,
        asked: Timestamp,
        answered: Timestamp,
        token: Option<Token>,
    ) -> Result<Option<Grant>> {
        // The store took it away with the grant.
        self.place = None;
        let Some(claim) = self.claim.take() else {
            return Ok(None);
        };
        let mut grant = self.core.granted(*claim, (asked, answered), token)?;
        if let (Some(grant), Some(post)) = (&mut grant, &self.post) {
            grant.stake = Some(post.open(self.core, &grant.hold));
        }
        Ok(grant)
    }

    /// Of several locks, not the one that was waited for is busy, but the one of this number.
    pub(super) fn elsewhere(&mut self, number: usize) -> Attempt {
        (self.failing, self.retry) = (None, Retry::default());
        let mut others = self.request.but(self.front);
        self.front = others.nth(number - 1).unwrap_or(self.front);
        // The next one names the locks in another order.
        self.abandon();
        Attempt::Elsewhere
    }

    /// Of several holds some are gone: taken by a request whose answer was lost, and removed since.
    pub(super) fn gone(&mut self) -> Result<Attempt> {
        match self.claim.take() {
            Some(claim) if !claim.along.is_empty() => {
                self.core.debts.leave_claim(*claim);
                Ok(Attempt::Again)
            }
            _ => Err(Error::protocol(
                "the store reported a new hold as already lost",
            )),
        }
    }
}

impl Core {
    /// The holds of a claim that the store has granted. None if the lease has run out on the way:
    /// then the reaper has the claim.
    pub(crate) fn granted(
        &self,
        claim: Claim,
        (asked, answered): (Timestamp, Timestamp),
        token: Option<Token>,
    ) -> Result<Option<Grant>> {
        let shared = &self.shared;
        let asked = match planted(Fault::DeadlineFromReply) {
            true => answered,
            false => asked,
        };
        let mut tracker = Tracker::granted(claim.term, asked);
        if tracker.ended(answered).is_some() && !planted(Fault::NoRecheck) {
            self.debts.leave_claim(claim);
            return Ok(None);
        }
        let observer = &shared.observer;
        let keep = |claim| {
            let hold = Hold::granted(claim, shared.clock, tracker.clone(), token, observer);
            let hold = Arc::new(hold);
            if hold.claim.kind.leases() {
                shared.watch(&hold, answered);
            }
            hold
        };
        let mut claims = claim.apart();
        let Some(hold) = claims.next().map(keep) else {
            return Ok(None);
        };
        let along: Vec<_> = claims.map(keep).collect();
        // After that, so that a close either finds the holds watched or is seen here.
        if let Err(closed) = shared.life.check() {
            let all = along.iter().chain([&hold]);
            all.for_each(|hold| self.leave(hold));
            return Err(closed);
        }
        let mut grant = Grant::of(hold, None);
        grant.along = along;
        Ok(Some(grant))
    }
}
