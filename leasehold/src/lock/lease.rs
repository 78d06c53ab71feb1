//! A read-only view of a lock's lease.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use crate::engine::{Hold, LeaseSet};
use crate::error::{Error, Result};
use crate::model::lease::{End, LeaseState, LossReason};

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

#[derive(Clone)]
enum Holds {
    One(Arc<Hold>),
    Set(Arc<LeaseSet>),
}

/// Evaluates an expression on either a `Hold` or a `LeaseSet`, which have the same methods.
macro_rules! delegate {
    ($lease:expr, $holds:ident => $expression:expr) => {
        match &$lease.holds {
            Holds::One($holds) => $expression,
            Holds::Set($holds) => $expression,
        }
    };
}

impl Lease {
    pub(crate) fn new(hold: &Arc<Hold>) -> Self {
        let holds = Holds::One(Arc::clone(hold));
        Self { holds }
    }

    pub(crate) fn from_set(holds: &Arc<LeaseSet>) -> Self {
        let holds = Holds::Set(Arc::clone(holds));
        Self { holds }
    }

    #[cfg(feature = "test-util")]
    pub(crate) fn deadline(&self) -> crate::model::Timestamp {
        delegate!(self, holds => holds.deadline())
    }

    /// Returns the current state of the lease.
    #[must_use]
    pub fn state(&self) -> LeaseState {
        delegate!(self, holds => holds.state())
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
        delegate!(self, holds => holds.remaining())
    }

    /// Returns the error that is causing background renewal to fail, if any.
    ///
    /// A successful renewal clears the error; expiry of the lease does not. If the lease covers
    /// several locks, this returns the error of the first lock that has one.
    #[must_use]
    pub fn renewal_error(&self) -> Option<Error> {
        match &self.holds {
            Holds::One(hold) => hold.renewal_error(),
            Holds::Set(holds) => holds.holds().iter().find_map(|hold| hold.renewal_error()),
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
        delegate!(self, holds => holds.lost().await);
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
        delegate!(self, holds => holds.ends_within(margin).await);
    }

    /// Runs `work`, canceling it if the lock is lost or released first.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Lost`] if `work` was canceled, or if the lock is no longer held when `work`
    /// completes.
    pub async fn while_held<T>(&self, work: impl Future<Output = T>) -> Result<T> {
        let output = tokio::select! {
            biased;
            () = async { delegate!(self, holds => holds.ended().await) } => None,
            output = work => Some(output),
        };
        let loss = delegate!(self, holds => holds.loss()).map(End::Lost);
        match loss.or_else(|| delegate!(self, holds => holds.end_reason())) {
            Some(end) => Err(end.into()),
            None => output.ok_or_else(|| LossReason::Expired.into()),
        }
    }

    /// Implements the `with` methods: runs `work` while the lock is held, and then `release`.
    pub(super) async fn scope<T>(
        self,
        work: impl AsyncFnOnce(Self) -> T,
        release: impl Future<Output = Result<()>>,
    ) -> Result<T> {
        let output = self.while_held(work(self.clone())).await?;
        fail_if_lost(release.await).map(|()| output)
    }
}

impl fmt::Debug for Lease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut printed = f.debug_struct("Lease");
        let holds = match &self.holds {
            Holds::One(hold) => vec![Arc::clone(hold)],
            Holds::Set(holds) => holds.holds(),
        };
        for hold in holds {
            printed.field("name", hold.name()).field("hold", hold.id());
        }
        printed
            .field("state", &self.state())
            .field("remaining", &self.remaining())
            .finish()
    }
}

/// Filters the result of the release that ends a `with` call. Only a lost lock is an error: if the
/// store merely did not confirm the release, the work still ran under the lock.
pub(crate) fn fail_if_lost(release: Result<()>) -> Result<()> {
    match release {
        Err(lost @ Error::Lost(_)) => Err(lost),
        Ok(()) | Err(_) => Ok(()),
    }
}
