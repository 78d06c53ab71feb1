//! Locks that are asked for and not waited for, by who asks at several stores at once. A future, a
//! timer and a task for each of them would cost more than the call.

use std::sync::Arc;

use super::Acquisition;
use crate::engine::ballot::Ballot;
use crate::engine::observe::Acquiring;
use crate::engine::reaper::{Asking, Debt};
use crate::engine::release::Retry;
use crate::engine::{Claim, Core, Grant, Held, Patience, Request};
use crate::error::Result;
use crate::op::mutex::Acquired;
use crate::planted::{Fault, planted};
use crate::store::InFlight;
use crate::store::errand::Errand;

/// A lock that was asked for. Dropped, it leaves nothing at the store: a release follows right
/// behind the request.
pub(crate) struct Bid {
    core: Arc<Core>,
    /// None once it is somebody else's.
    claim: Option<Claim>,
    /// Begun before the request was handed over.
    acquiring: Acquiring,
    /// Dropped after the claim was left to somebody else.
    _asking: Asking,
}

/// The answer to the bid of that number.
pub(crate) struct Word {
    pub(crate) number: usize,
    /// None if nothing that is certain was heard.
    said: Option<Acquired>,
}

/// What came of a bid.
pub(crate) enum Said {
    Given(Held),
    Busy,
    /// It is open. To be asked again [in the ordinary way](Bid::insist).
    Nothing(Bid),
}

impl Core {
    /// Asks for a lock, and has the answer put into the ballot under that number. None if that
    /// cannot be done now, or never for such a lock.
    pub(crate) fn bid(
        self: &Arc<Self>,
        request: &Request,
        number: usize,
        ballot: &Arc<Ballot<Word>>,
    ) -> Option<Bid> {
        let shared = &self.shared;
        let alone = request.owner.is_none() && request.along.is_empty();
        if !alone || !shared.store.takes_errands() {
            return None;
        }
        let asking = self.debts.asking();
        // After that, so that a close either waits for this request or is seen here.
        shared.life.check().ok()?;
        let id = request.kind.identity(self);
        let claim = Claim::arm(&shared.store, request, &request.name, id).ok()?;
        let asked = shared.clock.now();
        let until = asked.after(shared.limits.call);
        let acquiring = shared.observer.acquiring(&request.name, asked);
        let errand = Take {
            in_flight: Arc::clone(&claim.in_flight),
            ballot: Arc::clone(ballot),
            number,
            said: None,
        };
        let asks = claim.ask(&shared.store, until, errand);
        asks.then(|| Bid {
            core: Arc::clone(self),
            claim: Some(claim),
            acquiring,
            _asking: asking,
        })
    }
}

impl Bid {
    /// Reads the answer.
    pub(crate) fn hear(mut self, word: Word) -> Said {
        let shared = &self.core.shared;
        let observer = &shared.observer;
        match word.said {
            Some(Acquired::Held(token)) => {
                // What the store has forgotten since is to be asked again.
                let is_there = |claim: &mut Claim| {
                    let line = claim.in_flight.unanswered();
                    line.is_some_and(|line| shared.store.has(line))
                };
                let Some(claim) = self.claim.take_if(is_there) else {
                    return Said::Nothing(self);
                };
                claim.in_flight.settle();
                let times = (self.acquiring.begun, shared.clock.now());
                match self.core.granted(claim, times, token) {
                    Ok(Some(grant)) => {
                        self.acquiring.ended(observer, Ok(Some(&grant)));
                        Said::Given(Held::new(&self.core, grant.hold))
                    }
                    // It came too late, or the client was closed.
                    Ok(None) | Err(_) => Said::Nothing(self),
                }
            }
            Some(Acquired::Busy(_)) => {
                self.acquiring.ended(observer, Ok(None));
                Said::Busy
            }
            Some(Acquired::Elsewhere(_) | Acquired::Gone) | None => Said::Nothing(self),
        }
    }

    /// Asks for the same again, and waits for the answer.
    pub(crate) async fn insist(mut self, request: &Request) -> Result<Option<Grant>> {
        let core = Arc::clone(&self.core);
        let mut acquisition = Acquisition::new(&core, request, Patience::Once);
        acquisition.limit = self.acquiring.begun.after(core.shared.limits.call);
        acquisition.claim = self.claim.take().map(Box::new);
        let is_out = |claim: &Claim| claim.in_flight.unanswered().is_some();
        acquisition.retry = Retry::after(acquisition.claim.as_deref().is_some_and(is_out));
        acquisition.see_through(&mut self.acquiring).await
    }
}

impl Drop for Bid {
    fn drop(&mut self) {
        self.core.shared.observer.over(&self.acquiring);
        let Some(claim) = self.claim.take() else {
            return;
        };
        // Also if it was given and nobody has read that.
        match claim.in_flight.unanswered() {
            Some(_) if !planted(Fault::DroppedClaimStays) => self.core.pay(Debt::Claim(claim)),
            Some(_) | None => claim.settle(),
        }
    }
}

/// Takes the answer to the ballot.
struct Take {
    in_flight: Arc<InFlight>,
    ballot: Arc<Ballot<Word>>,
    number: usize,
    said: Option<Acquired>,
}

impl Errand<Acquired> for Take {
    /// Not if nobody counts any more. Whoever has dropped the bid after that sees by its flight
    /// whether anything has left.
    fn leaves(&mut self) -> bool {
        self.ballot.is_open()
    }

    fn answered(mut self, reply: Acquired) {
        // What was given stays in flight until somebody has read it.
        if !matches!(reply, Acquired::Held(_)) {
            self.in_flight.settle();
        }
        self.said = Some(reply);
    }
}

impl Drop for Take {
    fn drop(&mut self) {
        let (number, said) = (self.number, self.said.take());
        let is_urgent = said.is_none();
        self.ballot.put(Word { number, said }, is_urgent);
    }
}
