//! The guard returned by a `MultiLock`.

use std::fmt;
use std::fs::File;

use super::super::Lease;
use crate::engine::OwnedHold;
use crate::engine::multi::MultiHolds;
use crate::error::Result;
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
    owned: MultiHolds,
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
    pub(super) fn new(owned: Vec<OwnedHold>) -> Self {
        let describe = |owned: &OwnedHold| MultiHold {
            name: owned.name().to_owned(),
            hold: owned.hold().id().clone(),
            token: owned.hold().token(),
        };
        let holds = owned.iter().map(describe).collect();
        let owned = MultiHolds::new(owned);
        let lease = Lease::of_several(owned.leases());
        Self {
            owned,
            lease,
            holds,
        }
    }

    /// Releases all locks. Returns `Ok` only if all of them were held until the release.
    ///
    /// Each lock is released as by [`Guard::release`](crate::guard::Guard::release). A failure to
    /// release one does not stop the others from being released.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Lost`](crate::Error::Lost) if any lock had already been lost. Otherwise returns the first
    /// release error, in order of lock name.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the clients complete the release in the background.
    #[doc(alias = "unlock")]
    pub async fn release(self) -> Result<()> {
        self.owned.release().await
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
        self.owned.forget();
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
        self.owned.hold_files()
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
        self.owned.transfer().await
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
