//! The guard returned by a `RedLock`.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};

use super::super::Lease;
use super::super::guard::extend;
use super::check_longest;
use super::keeping::Keeping;
use super::returning::Returns;
use crate::engine::Held;
use crate::engine::several::background;
use crate::error::{Error, Result};
use crate::model::{HoldId, Token, majority};

/// The loss reason when fewer than a majority of the servers confirm the hold.
const GONE: &str = "no longer held on a majority of the servers";
/// How long to wait for the last answers when others can have the lock already.
const GRACE: Duration = Duration::from_millis(50);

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
    kept: Arc<Keeping>,
}

impl RedLockGuard {
    pub(super) fn new(name: &Arc<str>, longest: Duration, kept: Arc<Keeping>) -> Self {
        Self {
            name: Arc::clone(name),
            longest,
            lease: Lease::of_several(&kept.quorum),
            kept,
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
        let loss = self.lease.loss();
        // When all but so many are free, others can have the lock.
        let (clock, need) = (self.kept.clock, majority(self.kept.size()));
        let spare = self.kept.size() - need;
        let holds = self.kept.end();
        let enough = holds.len().saturating_sub(spare);
        let mut releases = Returns::of(holds, enough);
        if let Some(reason) = loss {
            return Err(Error::Lost(reason));
        }
        let (mut freed, mut had, mut left) = (0, releases.len(), releases.len());
        // The clients say sooner what went wrong, unless nobody runs them any more.
        let (begun, last) = (clock.now(), releases.until().after(GRACE));
        let (mut end, mut failed) = (last, None);
        while let Some(Some(released)) = clock.timeout_at(end, releases.next()).await {
            match released {
                Ok(()) => (freed, left) = (freed + 1, left - 1),
                Err(Error::Lost(_)) => (had, left) = (had - 1, left - 1),
                Err(error) => failed = Some(error),
            }
            if freed == need || had < need {
                break;
            }
            if end == last && left <= spare {
                end = clock.now().after(GRACE);
            }
        }
        releases.go_on();
        match failed {
            _ if had < need => Err(Error::Lost(GONE)),
            _ if left <= spare => Ok(()),
            Some(error) => Err(error),
            None => Err(Error::Timeout(clock.now().since(begun))),
        }
    }

    /// Consumes the guard without releasing the lock.
    ///
    /// Renewal stops, and the lock remains on each server until its TTL expires.
    pub fn forget(self) {
        for held in self.kept.end() {
            let (core, hold) = held.take();
            core.forget(&hold);
        }
    }

    /// Returns one hold ID for each server on which the lock is currently held.
    #[must_use]
    pub fn hold_ids(&self) -> Vec<HoldId> {
        self.kept.look(|held| held.hold().claim.id.clone())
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
        let (mut extending, mut tried) = (FuturesUnordered::new(), vec![]);
        let (mut done, mut failed) = (0, None);
        let parts = |held: &Held| (Arc::clone(held.core()), Arc::clone(held.hold()));
        loop {
            let joined = self.kept.quorum.joined();
            // One that joins late is to last as long as the others.
            for (core, hold) in self.kept.look(parts) {
                if !tried.contains(&hold.claim.id) {
                    tried.push(hold.claim.id.clone());
                    extending.push(async move { extend(&core, &hold, lease).await });
                }
            }
            let extended = tokio::select! {
                extended = extending.next() => extended,
                () = joined => continue,
            };
            match extended {
                Some(Ok(())) => done += 1,
                Some(Err(error)) => failed = Some(error),
                None => break,
            }
            if done == majority(self.kept.size()) {
                background(extending);
                return Ok(());
            }
        }
        match (self.lease.loss(), failed) {
            (Some(reason), _) => Err(Error::Lost(reason)),
            (None, failed) => Err(failed.unwrap_or(Error::Lost(GONE))),
        }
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
        self.kept.token
    }
}

impl Drop for RedLockGuard {
    fn drop(&mut self) {
        drop(self.kept.end());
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
