//! A read-only view of a lock's lease.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use crate::engine::{Hold, Quorum};
use crate::error::{Error, Result};
use crate::model::lease::{LeaseState, RAN_OUT};

/// A read-only view of a lock's lease, for checking its remaining time and detecting its loss.
///
/// A `Lease` is cheap to clone and does not keep the lock held: once the guard releases the lock,
/// the state is [`LeaseState::Released`].
///
/// The lease of a [`MultiGuard`](crate::MultiGuard) is lost when any of its locks is lost. The
/// lease of a [`RedLockGuard`](crate::RedLockGuard) is lost when the lock is no longer held on a
/// majority of the servers.
///
/// A lease tells you when to stop, but cannot prevent a delayed write from arriving after the lock
/// is lost. For that, the resource must check a [fencing token](crate::manual::fencing).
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
    pub(crate) fn deadline(&self) -> crate::model::Timestamp {
        ask!(self, holds => holds.deadline())
    }

    /// Returns the current state of the lease.
    #[must_use]
    pub fn state(&self) -> LeaseState {
        ask!(self, holds => holds.state())
    }

    /// Returns `true` if the lease is still valid: the lock has been neither lost nor released.
    #[doc(alias = "is_valid")]
    #[must_use]
    pub fn is_held(&self) -> bool {
        match self.state() {
            LeaseState::Held | LeaseState::Uncertain => true,
            LeaseState::Lost | LeaseState::Released => false,
        }
    }

    /// Returns how long the lease stays valid without another renewal, or zero once it is lost.
    ///
    /// The lease is measured from just before the client sent the last confirmed request, minus a
    /// safety margin of 1% of the TTL plus 2 ms.
    #[doc(alias = "validity_time")]
    #[doc(alias = "getLeaseTime")]
    #[must_use]
    pub fn remaining(&self) -> Duration {
        ask!(self, holds => holds.remaining())
    }

    /// Returns the error that is causing background renewal to fail, if any.
    ///
    /// A successful renewal clears the error; expiry of the lease does not. If the lease covers
    /// several locks, this returns the error of the first lock that has one.
    #[must_use]
    pub fn renewal_error(&self) -> Option<Error> {
        match &self.holds {
            Holds::One(hold) => hold.renewal_error(),
            Holds::Several(holds) => holds.holds().iter().find_map(|hold| hold.renewal_error()),
        }
    }

    /// Waits until the lock is lost, completing immediately if it already is.
    ///
    /// A release is not a loss: once the lock is released, this future never completes.
    ///
    /// # Cancel safety
    ///
    /// This method is cancel safe. Loss is permanent, so a later call still observes it.
    pub async fn lost(&self) {
        ask!(self, holds => holds.lost().await);
    }

    /// Waits until at most `margin` of the lease remains, or the lock is lost or released.
    ///
    /// Use this to start a graceful shutdown that takes up to `margin`. Each renewal postpones the
    /// deadline.
    ///
    /// # Cancel safety
    ///
    /// This method is cancel safe.
    #[doc(alias = "expires_within")]
    pub async fn ends_within(&self, margin: Duration) {
        ask!(self, holds => holds.ends_within(margin).await);
    }

    /// Runs `work`, canceling it if the lock is lost or released first.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Lost`] if `work` was canceled, or if the lock is no longer held when `work`
    /// completes.
    pub async fn while_held<T>(&self, work: impl Future<Output = T>) -> Result<T> {
        let done = tokio::select! {
            biased;
            () = self.ended() => None,
            done = work => Some(done),
        };
        let over = || ask!(self, holds => holds.over());
        match (done, self.loss().or_else(over)) {
            (Some(done), None) => Ok(done),
            (_, reason) => Err(Error::Lost(reason.unwrap_or(RAN_OUT))),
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
