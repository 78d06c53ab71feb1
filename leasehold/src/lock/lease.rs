//! The lease of a hold, for those who work under it.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use crate::engine::{Hold, Quorum};
use crate::error::{Error, Result};
use crate::model::lease::LeaseState;

/// What is known of a hold: state, time left, and the signal of its loss. Cheap to clone.
///
/// That of a [`MultiGuard`](crate::MultiGuard) speaks for all its holds: it is lost when one is.
/// That of a [`RedLockGuard`](crate::RedLockGuard) is lost when most servers no longer have it.
///
/// A lease keeps nothing alive: when the guard is gone, it says [`LeaseState::Released`]. It tells
/// you when to stop; it does not make a slow write harmless. For that, the resource must check a
/// fencing token.
#[derive(Clone)]
pub struct Lease {
    holds: Holds,
}

/// One hold, or several of which so many are needed.
#[derive(Clone)]
enum Holds {
    One(Arc<Hold>),
    Several(Arc<Quorum>),
}

/// Asks the one hold, or the several as one.
macro_rules! ask {
    ($lease:expr, $holds:ident => $question:expr) => {
        match &$lease.holds {
            Holds::One($holds) => $question,
            Holds::Several($holds) => $question,
        }
    };
}

impl Lease {
    pub(crate) fn of(hold: &Arc<Hold>) -> Self {
        let holds = Holds::One(Arc::clone(hold));
        Self { holds }
    }

    pub(crate) fn of_several(holds: &Arc<Quorum>) -> Self {
        let holds = Holds::Several(Arc::clone(holds));
        Self { holds }
    }

    /// Why it was lost, if it was.
    pub(super) fn loss(&self) -> Option<&'static str> {
        ask!(self, holds => holds.loss())
    }

    #[cfg(feature = "test-util")]
    pub(crate) fn deadline(&self) -> crate::model::Moment {
        ask!(self, holds => holds.deadline())
    }

    /// How much the hold may be relied upon at this moment.
    #[must_use]
    pub fn state(&self) -> LeaseState {
        ask!(self, holds => holds.state())
    }

    /// Whether the hold is inside its lease: neither lost nor given back.
    #[must_use]
    pub fn is_held(&self) -> bool {
        match self.state() {
            LeaseState::Held | LeaseState::Uncertain => true,
            LeaseState::Lost | LeaseState::Released => false,
        }
    }

    /// How long the hold may be relied upon if nothing renews it. Zero once it is lost.
    ///
    /// Counted from before the last request that the store confirmed, less 1 % and 2 ms.
    #[must_use]
    pub fn remaining(&self) -> Duration {
        ask!(self, holds => holds.remaining())
    }

    /// Why background renewal is failing, such as the server's error reply. `None` once a renewal
    /// succeeds; still available after the lease has expired.
    ///
    /// For a lease of several holds, this is the error of the first one that has any.
    #[must_use]
    pub fn renewal_error(&self) -> Option<Error> {
        match &self.holds {
            Holds::One(hold) => hold.renewal_error(),
            Holds::Several(holds) => holds.holds().iter().find_map(|hold| hold.renewal_error()),
        }
    }

    /// Returns when the hold is lost; at once if it is lost already.
    ///
    /// Giving the hold back is no loss: after that, this never returns.
    ///
    /// # Cancel safety
    ///
    /// Cancel safe. The loss is latched, so a later call returns at once.
    pub async fn lost(&self) {
        ask!(self, holds => holds.lost().await);
    }

    /// Returns when at most `margin` of the lease is left, or nothing is held any more.
    ///
    /// The time to stop for work that needs `margin` to stop. A renewal moves it.
    ///
    /// # Cancel safety
    ///
    /// Cancel safe.
    pub async fn ends_within(&self, margin: Duration) {
        ask!(self, holds => holds.ends_within(margin).await);
    }

    /// Runs `work` until it is done or nothing is held any more; then `work` is dropped.
    ///
    /// # Errors
    ///
    /// [`Error::Lost`] when the hold ended first, or was found to have ended with `work`.
    pub async fn while_held<T>(&self, work: impl Future<Output = T>) -> Result<T> {
        let done = tokio::select! {
            biased;
            () = self.ended() => None,
            done = work => Some(done),
        };
        let over = || ask!(self, holds => holds.over());
        match (done, self.loss().or_else(over)) {
            (Some(done), None) => Ok(done),
            (_, reason) => Err(Error::Lost(reason.unwrap_or("its lease ran out"))),
        }
    }

    /// Returns when nothing is held any more, or not enough.
    async fn ended(&self) {
        ask!(self, holds => holds.ended().await);
    }
}

impl fmt::Debug for Lease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut printed = f.debug_struct("Lease");
        let holds = match &self.holds {
            Holds::One(hold) => vec![Arc::clone(hold)],
            Holds::Several(holds) => holds.holds(),
        };
        for hold in holds {
            printed
                .field("name", &hold.claim.name)
                .field("hold", &hold.claim.id);
        }
        printed
            .field("state", &self.state())
            .field("remaining", &self.remaining())
            .finish()
    }
}
