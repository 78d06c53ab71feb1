//! The guard returned by a `MultiLock`.

use std::fmt;
use std::fs::File;
use std::sync::Arc;

use futures_util::future::join_all;

use super::super::Lease;
use super::Held;
use crate::engine::Quorum;
use crate::engine::bond::Bond;
use crate::error::{Error, Result};
use crate::model::{HoldId, Token};

/// A guard that holds every lock of a [`MultiLock`](super::MultiLock) and releases them when
/// dropped.
///
/// If any lock is lost, the whole guard is lost: the remaining locks are released immediately, and
/// the caller must stop the protected work. See [`Guard`](crate::guard::Guard) for the guarantees
/// of each lock.
#[must_use = "the locks are released when the guard is dropped"]
#[clippy::has_significant_drop]
pub struct MultiGuard {
    bond: Bond<Vec<Held>>,
    lease: Lease,
    holds: Vec<MultiHold>,
}

/// Information about one lock held by a [`MultiGuard`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MultiHold {
    /// The name that the lock's handle was created with.
    pub name: String,
    /// The hold ID, which identifies this acquisition in the store.
    pub hold: HoldId,
    /// The fencing token, if fencing is enabled for this lock.
    pub token: Option<Token>,
}

impl MultiGuard {
    pub(super) fn new(mut guards: Vec<Held>) -> Self {
        guards.sort_by(|one, two| one.name().cmp(two.name()));
        let hold = |guard: &Held| MultiHold {
            name: guard.name().to_owned(),
            hold: guard.hold_id().clone(),
            token: guard.token(),
        };
        let holds = guards.iter().map(hold).collect();
        let held = guards.iter().map(|guard| Arc::clone(guard.hold()));
        let lease = Lease::of_several(&Arc::new(Quorum::all(held.collect())));
        let watched = lease.clone();
        let bond = Bond::new(guards, async move { watched.lost().await });
        Self { bond, lease, holds }
    }

    /// Releases all locks. Returns `Ok` only if all of them were held until the release.
    ///
    /// Each lock is released as by [`Guard::release`](crate::guard::Guard::release). A failure to
    /// release one does not stop the others from being released.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Lost`] if any lock had already been lost. Otherwise returns the first
    /// release error, in order of lock name.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the clients complete the release in the background.
    #[doc(alias = "unlock")]
    pub async fn release(self) -> Result<()> {
        let release = async |guard: Held| guard.release().await.map(|()| false);
        self.end(release).await.map(drop)
    }

    /// Ends each hold in this way. Whether that leaves one.
    async fn end<F: Future<Output = Result<bool>>>(self, end: impl Fn(Held) -> F) -> Result<bool> {
        let guards = self.bond.take().unwrap_or_default();
        // In the order in which others wait for them, backwards: who gets the first finds the rest.
        let results = join_all(guards.into_iter().rev().map(end)).await;
        let unseen = results.iter().find_map(|result| match result {
            Err(Error::Lost(reason)) => Some(*reason),
            _ => None,
        });
        match self.lease.loss().or(unseen) {
            Some(reason) => Err(Error::Lost(reason)),
            None => results
                .into_iter()
                .rev()
                .try_fold(false, |stays, one| Ok(one? || stays)),
        }
    }

    /// Returns `true` if the leases of all locks are still valid.
    #[doc(alias = "isHeldByCurrentThread")]
    #[must_use]
    pub fn is_held(&self) -> bool {
        self.lease.is_held()
    }

    /// Waits until any of the locks is lost. Returns immediately if one is already lost.
    ///
    /// # Cancel safety
    ///
    /// This method is cancel safe.
    pub async fn lost(&self) {
        self.lease.lost().await;
    }

    /// Returns the combined lease, which reports the shortest remaining time and the worst state
    /// among the locks.
    #[must_use]
    pub fn lease(&self) -> Lease {
        self.lease.clone()
    }

    /// Runs `work`, canceling it if any of the locks is lost.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Lost`] if a lock is lost before `work` finishes.
    pub async fn while_held<T>(&self, work: impl Future<Output = T>) -> Result<T> {
        self.lease.while_held(work).await
    }

    /// Consumes the guard without releasing the locks, and returns their names and hold IDs.
    ///
    /// Renewal stops and each lock expires independently, as with
    /// [`Guard::forget`](crate::guard::Guard::forget). If one lock was lost earlier, the others
    /// have already been released.
    #[must_use]
    pub fn forget(self) -> Vec<MultiHold> {
        for guard in self.bond.take().unwrap_or_default() {
            let _ = guard.forget();
        }
        self.holds
    }

    /// Returns the file descriptors that keep locks on the local store held, so that a child
    /// process can inherit them.
    ///
    /// Members on other stores are skipped. See
    /// [`Guard::hold_file`](crate::guard::Guard::hold_file).
    ///
    /// # Errors
    ///
    /// Returns [`Error::Unavailable`] if a descriptor cannot be duplicated.
    pub fn hold_files(&self) -> Result<Vec<File>> {
        let files = self.bond.look(|guards| {
            let files = guards.iter().map(Held::hold_file);
            files.filter_map(Result::transpose).collect()
        });
        files.unwrap_or_else(|| Ok(vec![]))
    }

    /// Releases all locks except those whose [hold file](Self::hold_files) is open in another
    /// process.
    ///
    /// Returns `true` if any lock remains held.
    ///
    /// See [`Guard::hand_over`](crate::guard::Guard::hand_over).
    ///
    /// # Errors
    ///
    /// See [`release`](Self::release).
    #[doc(alias = "transfer")]
    pub async fn hand_over(self) -> Result<bool> {
        self.end(Held::hand_over).await
    }

    /// Returns the name, hold ID and fencing token of each lock, sorted by name.
    #[must_use]
    pub fn holds(&self) -> &[MultiHold] {
        &self.holds
    }
}

impl fmt::Debug for MultiGuard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MultiGuard")
            .field("holds", &self.holds)
            .field("remaining", &self.lease.remaining())
            .finish()
    }
}
