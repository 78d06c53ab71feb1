//! Holds that are given back by who does so at several stores at once.

use std::sync::Arc;

use super::Release;
use crate::engine::Held;
use crate::engine::ballot::Ballot;
use crate::engine::reaper::Asking;
use crate::error::Result;
use crate::model::Timestamp;
use crate::op::mutex::Released;
use crate::store::errand::Errand;

/// A hold on its way back. Dropped on the way, it is still given back.
pub(crate) struct Return {
    held: Held,
    release: Release,
    /// Dropped after the hold was left to somebody else.
    asking: Asking,
}

/// What came of a hold that was [sent](Return::send) back.
pub(crate) enum Returned {
    Freed,
    /// It was lost before.
    Lost(&'static str),
    /// It is open. To be given back [in the ordinary way](Return::finish).
    Unheard(Return),
}

impl Return {
    pub(crate) fn of(held: Held) -> Self {
        let core = held.core();
        let (release, asking) = (Release::new(core), core.debts.asking());
        Self {
            held,
            release,
            asking,
        }
    }

    /// How long that is tried.
    pub(crate) fn until(&self) -> Timestamp {
        self.release.until
    }

    /// Gives the hold back, and has the answer put into the ballot. Itself if that cannot be done
    /// now, or never for such a lock.
    pub(crate) fn send(mut self, ballot: &Arc<Ballot<Returned>>) -> Option<Self> {
        let (core, hold) = (Arc::clone(self.held.core()), self.held.hold());
        let shared = &core.shared;
        let sends = shared.store.takes_errands() && shared.life.check().is_ok();
        let letter = hold.claim.letter().filter(|_| sends && !hold.is_detached());
        let Some(letter) = letter else {
            return Some(self);
        };
        if let Some(reason) = self.release.begin(&core, hold) {
            ballot.put(Returned::Lost(reason), true);
            return None;
        }
        let until = self.release.until;
        let errand = Give {
            going: Some(self),
            in_time: false,
            ballot: Arc::clone(ballot),
        };
        letter.send(&shared.store, until, errand);
        None
    }

    /// Gives the hold back, and waits for the answer.
    pub(crate) async fn finish(self) -> Result<()> {
        let (core, hold) = self.held.take();
        let freed = core.free(hold, self.release).await;
        drop(self.asking);
        freed
    }
}

/// Takes the answer to the ballot.
struct Give {
    /// None once the hold is free.
    going: Option<Return>,
    /// It left while the lease was valid.
    in_time: bool,
    ballot: Arc<Ballot<Returned>>,
}

impl Errand<Released> for Give {
    fn leaves(&mut self) -> bool {
        let in_time = |going: &Return| {
            let clock = going.held.core().shared.clock;
            clock.is_before(going.held.hold().deadline())
        };
        self.in_time = self.going.as_ref().is_some_and(in_time);
        true
    }

    fn answered(mut self, reply: Released) {
        if let Released::Freed { published } = reply
            && let Some(mut going) = self.going.take()
        {
            going.held.is_free();
            let (hold, span) = (going.held.hold(), &going.release.span);
            hold.claim.freed(published);
            hold.claim.settle();
            let shared = &going.held.core().shared;
            span.in_scope(|| shared.gave_back(hold, &Ok(()), span));
        }
    }
}

impl Drop for Give {
    fn drop(&mut self) {
        let Some(mut going) = self.going.take() else {
            return self.ballot.put(Returned::Freed, false);
        };
        let in_flight = &going.held.hold().claim.in_flight;
        going.release.silence = in_flight.unanswered().is_some();
        going.release.may_be_free = self.in_time && going.release.silence;
        if self.ballot.is_open() {
            return self.ballot.put(Returned::Unheard(going), true);
        }
        // Nobody waits for it any more.
        let core = Arc::clone(going.held.core());
        core.debts.order(async move { drop(going.finish().await) });
    }
}
