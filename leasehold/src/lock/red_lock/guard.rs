//! The guard returned by a `RedLock`.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use super::super::Lease;
use crate::engine::redlock::{self, QuorumHold};
use crate::error::{Error, Result};
use crate::model::{HoldId, Token};

/// A guard that holds a [`RedLock`](super::RedLock) and releases it when dropped.
///
/// The lock is lost when it is no longer held on a majority of the servers. Until then, a
/// background task keeps trying to acquire it on any server that did not grant it or has lost it.
/// See [`Guard`](crate::guard::Guard) for the guarantees of a held lock.
#[must_use = "the lock is released when the guard is dropped"]
#[clippy::has_significant_drop]
pub struct RedLockGuard {
    name: Arc<str>,
    longest: Duration,
    lease: Lease,
    hold: Arc<QuorumHold>,
}

impl RedLockGuard {
    pub(super) fn new(name: &Arc<str>, longest: Duration, hold: Arc<QuorumHold>) -> Self {
        Self {
            name: Arc::clone(name),
            longest,
            lease: Lease::of_several(hold.leases()),
            hold,
        }
    }

    /// Releases the lock. Returns `Ok` only if it was held until the release.
    ///
    /// This method returns once enough servers have replied for another client to acquire the lock.
    /// The remaining requests complete in the background.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Lost`] if the lock was no longer held on a majority of the servers. If too
    /// few servers reply in time, returns the last error, and the clients keep retrying in the
    /// background.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the clients complete the release in the background.
    #[doc(alias = "unlock")]
    pub async fn release(self) -> Result<()> {
        redlock::release(&self.hold).await
    }

    /// Consumes the guard without releasing the lock.
    ///
    /// Renewal stops, and the lock remains on each server until its TTL expires.
    pub fn forget(self) {
        self.hold.take_holds().iter().for_each(|held| held.forget());
    }

    /// Returns one hold ID for each server on which the lock is currently held.
    #[must_use]
    pub fn hold_ids(&self) -> Vec<HoldId> {
        let mut ids = vec![];
        self.hold
            .for_each_hold(|held| ids.push(held.hold().id().clone()));
        ids
    }

    /// Extends a fixed lease to `lease` from now, on every server on which the lock is held.
    ///
    /// # Errors
    ///
    /// - [`Error::Lost`] if the lock is no longer held on a majority of the servers, or expired
    ///   before it could be extended.
    /// - [`Error::Config`] if the lock is renewed automatically, or if `lease` exceeds
    ///   [`longest_lease`](super::RedLock::longest_lease).
    /// - The last server error, if too few servers reply. Extensions that succeeded are not rolled
    ///   back; [`lease`](Self::lease) reports how long the lock remains valid.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the lease may be extended on some, all or none of the servers.
    pub async fn extend(&self, lease: Duration) -> Result<()> {
        check_longest(lease, self.longest)?;
        redlock::extend(&self.hold, lease).await
    }

    /// Returns the name passed to [`RedLock::new`](super::RedLock::new).
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns `true` if the lease is still valid on a majority of the servers.
    #[doc(alias = "isHeldByCurrentThread")]
    #[must_use]
    pub fn is_held(&self) -> bool {
        self.lease.is_held()
    }

    /// Waits until the lock is lost. Returns immediately if it is already lost.
    ///
    /// # Cancel safety
    ///
    /// This method is cancel safe.
    pub async fn lost(&self) {
        self.lease.lost().await;
    }

    /// Returns the combined lease, which is valid as long as a majority of the per-server leases
    /// are.
    #[doc(alias = "validity")]
    #[must_use]
    pub fn lease(&self) -> Lease {
        self.lease.clone()
    }

    /// Runs `work`, canceling it if the lock is lost.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Lost`] if the lock is lost before `work` finishes.
    pub async fn while_held<T>(&self, work: impl Future<Output = T>) -> Result<T> {
        self.lease.while_held(work).await
    }

    /// Returns the fencing token, or `None` if the lock is not [fenced](super::RedLock::fenced).
    #[doc(alias = "fencing_token")]
    #[must_use]
    pub fn token(&self) -> Option<Token> {
        self.hold.token()
    }
}

impl Drop for RedLockGuard {
    fn drop(&mut self) {
        drop(self.hold.take_holds());
    }
}

impl fmt::Debug for RedLockGuard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RedLockGuard")
            .field("name", &self.name)
            .field("remaining", &self.lease.remaining())
            .finish()
    }
}

/// Rejects a lease that could outlast the quarantine of a restarted server.
pub(super) fn check_longest(lease: Duration, longest: Duration) -> Result<()> {
    if lease > longest {
        return Err(Error::config(format!(
            "lease of {lease:?} exceeds `longest_lease` ({longest:?}); use a shorter lease, or \
             raise the limit in every process that uses this lock"
        )));
    }
    Ok(())
}
