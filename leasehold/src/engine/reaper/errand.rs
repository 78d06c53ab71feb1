//! The first try of a release that nobody awaits. Most of them need no other, and so no task.

use std::sync::Arc;

use tracing::Span;

use super::{Debt, Debts};
use crate::engine::observe::Observer;
use crate::engine::{Core, Hold};
use crate::op::mutex::Released;
use crate::store::errand::Errand;

impl Core {
    /// Has a hold given back that nobody will release.
    pub(crate) fn leave(&self, hold: &Arc<Hold>) {
        if !hold.is_detached() {
            // Count the release first: a closed client disconnects when its last hold ends and no
            // release is pending.
            self.debts.owed.change(|tally| tally.owed += 1);
            self.end(hold);
            self.submit(Debt::Hold(Arc::clone(hold)));
        }
    }

    /// Sends a release, right behind what is out over the same connection. The reaper does what
    /// this does not get done.
    pub(in crate::engine) fn pay(&self, debt: Debt) {
        self.debts.owed.change(|tally| tally.owed += 1);
        self.submit(debt);
    }

    /// Sends a release that is already counted as pending.
    fn submit(&self, debt: Debt) {
        let store = &self.shared.store;
        let letter = debt.claim().letter().filter(|_| store.takes_errands());
        let Some(letter) = letter else {
            return self.debts.queue(debt, Span::none());
        };
        let payment = Payment {
            debts: self.debts.clone(),
            observer: Arc::clone(&self.shared.observer),
            span: self.shared.observer.releasing(debt.claim()),
            debt: Some(debt),
            is_paid: false,
        };
        letter.send(store, self.call_limit(), payment);
    }
}

/// Pays a debt.
struct Payment {
    debts: Debts,
    observer: Arc<Observer>,
    span: Span,
    /// None once it is dropped.
    debt: Option<Debt>,
    is_paid: bool,
}

impl Errand<Released> for Payment {
    fn answered(mut self, _: Released) {
        self.is_paid = true;
    }
}

impl Drop for Payment {
    fn drop(&mut self) {
        let Some(debt) = self.debt.take() else { return };
        if !self.is_paid && !is_refused(&debt) {
            return self.debts.queue(debt, self.span.clone());
        }
        let (observer, span) = (&self.observer, &self.span);
        span.in_scope(|| observer.released(debt.claim(), span, "reaper", "freed"));
        self.debts.owed.change(|tally| {
            tally.owed -= 1;
            tally.released += 1;
        });
    }
}

/// Whether the store has certainly not given what was asked for, so that there is nothing to free.
fn is_refused(debt: &Debt) -> bool {
    matches!(debt, Debt::Claim(claim) if claim.in_flight.unanswered().is_none())
}
