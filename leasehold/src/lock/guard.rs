//! RAII guards that release a lock when dropped.
//!
//! Mutexes, read-write locks and leased permits share one type, [`Guard`], whose type parameter
//! identifies the lock mode.

use std::fmt;
use std::fs::File;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;

use super::lease::Lease;
use super::outcome::{Scoped, WorkOutcome};
use crate::engine::{self, Hold, OwnedHold};
use crate::error::{Error, Result};
use crate::model::lease::LeaseState;
use crate::model::{HoldId, Token};

/// A [`Guard`] that releases a [`Mutex`](crate::Mutex) when dropped.
pub type MutexGuard = Guard<Exclusive>;

/// A [`Guard`] that releases a read lock on a [`RwLock`](crate::RwLock) when dropped.
#[doc(alias = "RwLockReadGuard")]
pub type ReadGuard = Guard<Reading>;

/// A [`Guard`] that releases the write lock on a [`RwLock`](crate::RwLock) when dropped.
#[doc(alias = "RwLockWriteGuard")]
pub type WriteGuard = Guard<Writing>;

/// A [`Guard`] that releases one or more [`PermitSemaphore`](crate::PermitSemaphore) permits when
/// dropped.
#[doc(alias = "SemaphorePermit")]
pub type Permit = Guard<Leased>;

/// Marks the guards of a [`Mutex`](crate::Mutex).
#[derive(Debug)]
#[expect(clippy::exhaustive_enums, reason = "uninhabited marker type")]
pub enum Exclusive {}

/// Marks the guards of a [`PermitSemaphore`](crate::PermitSemaphore).
#[derive(Debug)]
#[expect(clippy::exhaustive_enums, reason = "uninhabited marker type")]
pub enum Leased {}

/// Marks the read guards of a [`RwLock`](crate::RwLock).
#[derive(Debug)]
#[expect(clippy::exhaustive_enums, reason = "uninhabited marker type")]
pub enum Reading {}

/// Marks the write guards of a [`RwLock`](crate::RwLock).
#[derive(Debug)]
#[expect(clippy::exhaustive_enums, reason = "uninhabited marker type")]
pub enum Writing {}

/// The lock mode of a [`Guard`]: [`Exclusive`], [`Reading`], [`Writing`] or [`Leased`].
///
/// This trait is sealed and cannot be implemented outside this crate.
#[doc(alias = "LockMode")]
pub trait Side: Named {}

impl Side for Exclusive {}
impl Side for Leased {}
impl Side for Reading {}
impl Side for Writing {}

impl Named for Exclusive {
    const NAME: &'static str = "MutexGuard";
}

impl Named for Leased {
    const NAME: &'static str = "Permit";
}

impl Named for Reading {
    const NAME: &'static str = "ReadGuard";
}

impl Named for Writing {
    const NAME: &'static str = "WriteGuard";
}

use sealed::Named;

#[expect(unnameable_types, reason = "this seals the trait")]
mod sealed {
    pub trait Named: 'static {
        /// The type name in the guard's `Debug` output.
        const NAME: &'static str;
    }
}

/// An RAII guard that releases its lock when dropped.
///
/// The guard wraps no data, because a distributed lock can be lost while its guard exists. Hold
/// the guard yourself if the work is short or must not be canceled, and watch [`lost`]. Use
/// [`run`](Self::run) if it should stop at a loss, or [`with`] if it is also safe to repeat. If a
/// delayed write could cause damage, have the resource check a [fencing token](Self::token).
///
/// # Release
///
/// There are three ways to release a lock:
///
/// - [`run`](Self::run) and [`with`] release it automatically and report whether it was lost.
/// - [`release`] waits for the store's reply and reports whether the lock was lost.
/// - Dropping the guard stops renewal immediately and queues the release for a background task.
///   This needs no runtime context, never blocks a running runtime and never fails. The release is
///   also sent if the [program exits](crate::manual::cancelling#exiting).
///
/// If [`reenter`] has created several guards, only the last remaining one releases the lock.
///
/// [`lost`]: Self::lost
/// [`with`]: crate::Mutex::with
/// [`release`]: Self::release
/// [`reenter`]: Self::reenter
#[doc(alias = "LockGuard")]
#[must_use = "the lock is released when the guard is dropped"]
#[clippy::has_significant_drop]
pub struct Guard<S: Side> {
    /// Shared with the guards from `reenter`.
    owned: Arc<OwnedHold>,
    /// For a read guard, whether an upgrade requests a fencing token.
    fenced_upgrade: bool,
    side: PhantomData<fn() -> S>,
}

impl<S: Side> Guard<S> {
    pub(super) fn new(owned: impl Into<Arc<OwnedHold>>) -> Self {
        Self {
            owned: owned.into(),
            fenced_upgrade: false,
            side: PhantomData,
        }
    }

    pub(super) fn with_fenced_upgrade(mut self, fenced: bool) -> Self {
        self.fenced_upgrade = fenced;
        self
    }

    fn hold(&self) -> &Arc<Hold> {
        self.owned.hold()
    }

    /// Releases the lock, returning an error if it had been lost.
    ///
    /// The client retries for up to the [call timeout](crate::ClientBuilder::call_timeout), and
    /// then in the background until the TTL must have expired. If a reply is lost and the retry
    /// finds the lock gone, the release counts as successful, so a force-unlock at that moment goes
    /// undetected.
    ///
    /// If other guards from [`reenter`](Self::reenter) exist, this only drops the guard. If the
    /// [owner](crate::Owner) acquired the lock more than once, this decrements the hold count in
    /// the store.
    ///
    /// # Errors
    ///
    /// - [`Error::Lost`] if the lock was lost before the release.
    /// - [`Error::Timeout`], [`Error::Unavailable`] or [`Error::Refused`] if the store has not
    ///   confirmed the release yet.
    /// - [`Error::Closed`] if the client is closed. It still releases the lock in the background,
    ///   retrying for one call timeout.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the client finishes the release in the background and discards the
    /// result.
    ///
    /// # Edge cases
    ///
    /// - If the lock is already known to be lost, the client still removes whatever this
    ///   acquisition left in the store.
    /// - A rejection that is not [retryable](Error::is_retryable) ends the retries with a warning.
    /// - If an ACL denies publishing the notification, the release succeeds and logs a warning.
    ///   Waiters notice it up to 2 s late.
    /// - A read lock that this client renews keeps a write lock of the same name alive. The client
    ///   retries the release of the write lock for that long, even beyond its TTL.
    #[doc(alias = "unlock")]
    #[doc(alias = "unlockAsync")]
    #[doc(alias = "tryRelease")]
    pub async fn release(self) -> Result<()> {
        let Some(release) = Arc::into_inner(self.owned).map(OwnedHold::release) else {
            return Ok(());
        };
        release.await
    }

    /// Returns `true` if the lease is still valid.
    ///
    /// This checks local state and sends no request, so it reflects a force-unlock or data loss
    /// only after the client has detected it.
    #[doc(alias = "is_valid")]
    #[must_use]
    pub fn is_held(&self) -> bool {
        self.lease().is_held()
    }

    /// Waits until the lock is lost, returning immediately if it already is.
    ///
    /// A lock is lost when its lease expires without a renewal. It is also lost when the store no
    /// longer has it, unless the client [restores](crate::manual::failover) it. Loss is permanent.
    ///
    /// # Cancel safety
    ///
    /// This method is cancel safe.
    pub async fn lost(&self) {
        self.lease().lost().await;
    }

    /// Returns the [`Lease`], which lets other code monitor the lock without owning the guard.
    #[must_use]
    pub fn lease(&self) -> Lease {
        Lease::new(self.hold())
    }

    /// Returns the current state of the lease.
    #[must_use]
    pub fn state(&self) -> LeaseState {
        self.lease().state()
    }

    /// Runs `work`, canceling it if the lock is lost first.
    ///
    /// Dropping the future cancels `work`, but does not release the lock.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Lost`] if `work` was canceled, or if the lock is no longer held when `work`
    /// completes.
    ///
    /// # Examples
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> leasehold::Result<()> {
    /// let client = leasehold::Client::memory();
    /// let guard = client.mutex("lock:report").lock().await?;
    /// let sum = guard.while_held(async { 40 + 2 }).await?;
    /// assert_eq!(sum, 42);
    /// guard.release().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn while_held<T>(&self, work: impl Future<Output = T>) -> impl Future<Output = Result<T>> {
        self.lease().limit(work)
    }

    /// Runs `work`, releases the lock, and reports what happened to both.
    ///
    /// Like [`with`](crate::Mutex::with), this cancels `work` if the lock is lost. Unlike `with`,
    /// it tells canceled work from finished work, and returns the output even if the lock was lost.
    ///
    /// Canceled work can still take effect, as a query that the database has received does. During
    /// an outage, this waits up to the call timeout for the release, unlike dropping the guard.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future cancels `work` and releases the lock. In a request handler, run a payment
    /// or similar work [in its own task](crate::manual::cookbook#work-that-must-not-be-cut-off).
    ///
    /// # Examples
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> leasehold::Result<()> {
    /// # async fn charge() -> u32 { 7 }
    /// use leasehold::WorkOutcome;
    ///
    /// let client = leasehold::Client::memory();
    /// let guard = client.mutex("lock:orders:42").lock().await?;
    /// match guard.run(async |_lease| charge().await).await {
    ///     WorkOutcome::Completed(receipt) => println!("paid: {receipt}"),
    ///     WorkOutcome::CompletedButLost(receipt, loss) => {
    ///         println!("paid: {receipt}; check for a second payment, because {loss}");
    ///     }
    ///     WorkOutcome::Canceled(loss) => println!("payment status unknown, because {loss}"),
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub async fn run<T>(self, work: impl AsyncFnOnce(Lease) -> T) -> WorkOutcome<T> {
        self.lease()
            .run(work, self.release().boxed(), |scoped| scoped.outcome)
            .await
    }

    pub(super) fn scope<T>(
        self,
        work: impl AsyncFnOnce(Lease) -> T,
    ) -> impl Future<Output = Result<T>> {
        self.lease().run(work, self.release(), Scoped::into_result)
    }

    /// Returns the name of the lock, without the client's prefix.
    #[doc(alias = "getName")]
    #[must_use]
    pub fn name(&self) -> &str {
        self.owned.name()
    }

    /// Returns the ID that identifies this acquisition in the store.
    #[must_use]
    pub fn hold_id(&self) -> &HoldId {
        self.hold().id()
    }

    /// Returns the fencing token, or `None` if the lock was acquired without one.
    ///
    /// Enable tokens with [`fenced`](crate::Mutex::fenced). The token does not change while the
    /// lock is held, and guards from [`reenter`](Self::reenter) share it. It is still returned
    /// after the lock is lost; a resource that has seen the next holder's token then rejects writes
    /// that carry this one.
    #[doc(alias = "fencing_token")]
    #[doc(alias = "getToken")]
    #[must_use]
    pub fn token(&self) -> Option<Token> {
        self.hold().token()
    }

    /// Extends a fixed lease so that it lasts for at least `lease` from now.
    ///
    /// This never shortens the lease.
    ///
    /// # Errors
    ///
    /// - [`Error::Config`] if the lease is renewed automatically, or if `lease` is not between
    ///   10 ms and 100 years.
    /// - [`Error::Lost`] if the lock is no longer held.
    /// - [`Error::Timeout`] or [`Error::Unavailable`] if the store did not confirm the request. The
    ///   lease may or may not have been extended, and is [uncertain] until the next reply.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the store may still extend the lease, but the client keeps the
    /// previous deadline.
    ///
    /// [uncertain]: crate::LeaseState::Uncertain
    #[doc(alias = "renew")]
    #[doc(alias = "refresh")]
    #[doc(alias = "updateLeaseTime")]
    pub async fn extend(&self, lease: Duration) -> Result<()> {
        engine::extend(&self.owned, lease).await
    }

    /// Returns another guard for the same acquisition.
    ///
    /// The lock stays held until the last guard is released or dropped. This sends no request and
    /// does not change the hold count in the store. In contrast, a second
    /// [`lock`](crate::Mutex::lock) without an owner would wait for this guard.
    #[doc(alias = "reentrant")]
    pub fn reenter(&self) -> Self {
        Self::new(Arc::clone(&self.owned)).with_fenced_upgrade(self.fenced_upgrade)
    }

    /// Consumes the guard without releasing the lock, and returns the hold ID.
    ///
    /// Renewal stops, so the lock expires with its TTL unless a client
    /// [adopts](crate::Mutex::adopt) it. Other guards that share this lease, including those of the
    /// same owner, no longer release the lock either.
    ///
    /// A write lock shares its key with the read lock that it was upgraded from, and lasts for as
    /// long as that is renewed. The client cannot remove it, because it may have been adopted.
    #[doc(alias = "detach")]
    #[doc(alias = "leak")]
    #[must_use]
    pub fn forget(self) -> HoldId {
        self.owned.forget();
        self.hold_id().clone()
    }

    /// Returns the file whose OS lock keeps this lock held, or `None` if the store is not local.
    /// A lock with [`min_hold`](crate::Mutex::min_hold) has no such file either, nor has one that
    /// was acquired on a [full disk](crate::Client::directory).
    ///
    /// If a child process inherits the file descriptor, the OS lock lasts until the child has also
    /// closed it. See [`hand_over`](Self::hand_over).
    ///
    /// # Errors
    ///
    /// Returns [`Error::Unavailable`] if the file descriptor cannot be duplicated.
    pub fn hold_file(&self) -> Result<Option<File>> {
        self.owned.hold_file()
    }

    /// Transfers the lock to a process that inherited its file, or releases it if there is none.
    ///
    /// Returns `true` if another process has the [hold file] open, in which case the lock stays
    /// held until that process closes it. Otherwise, behaves like [`release`](Self::release) and
    /// returns `false`.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`release`](Self::release).
    ///
    /// [hold file]: Self::hold_file
    #[doc(alias = "transfer")]
    pub async fn hand_over(self) -> Result<bool> {
        if self.owned.transfer() {
            return Ok(true);
        }
        self.release().await.map(|()| false)
    }
}

impl ReadGuard {
    /// Attempts to acquire the write lock without giving up this read lock, so that no other writer
    /// can come in between.
    ///
    /// Succeeds only for the sole reader. Fails at once with [`Error::Busy`] if the lock has another
    /// holder, or if another guard from [`reenter`](Self::reenter) or the same
    /// [owner](crate::RwLock::owner) shares this read lock. Two readers that both try therefore
    /// cannot deadlock, but neither succeeds until the other releases its read lock. Do not retry
    /// in a loop: release this guard, call [`write`](crate::RwLock::write), and read again.
    ///
    /// This guard keeps its read lock whatever the result. After a successful upgrade, release the
    /// two guards in either order. Releasing only the write guard lets other readers in again.
    ///
    /// The write lock has the same lease, except that [`max_hold`](crate::RwLock::max_hold)
    /// restarts. It has a new fencing token if the handle was [`fenced`](crate::RwLock::fenced). An
    /// upgrade goes ahead of waiting writers.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`try_write`](crate::RwLock::try_write), and [`Error::Lost`] if
    /// the read lock is lost. After an error, the client releases in the background any write lock
    /// that the store has granted.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future rolls back the write lock and keeps the read lock.
    ///
    /// # Examples
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> leasehold::Result<()> {
    /// use leasehold::OptionalExtension;
    ///
    /// let client = leasehold::Client::memory();
    /// let prices = client.rw_lock("lock:prices");
    /// let reader = prices.read().await?;
    /// // ... the prices turn out to be stale ...
    /// let upgraded = reader.try_upgrade().await.optional()?;
    /// reader.release().await?;
    /// let writer = match upgraded {
    ///     Some(writer) => writer, // what was read is still current
    ///     None => prices.write().await?, // another writer may have come first, so read again
    /// };
    /// writer.release().await?;
    /// # Ok(())
    /// # }
    /// ```
    #[doc(alias = "upgrade")]
    pub async fn try_upgrade(&self) -> Result<WriteGuard> {
        let writer = engine::try_upgrade(&self.owned, self.fenced_upgrade).await?;
        writer.map(WriteGuard::new).ok_or(Error::Busy)
    }
}

impl WriteGuard {
    /// Downgrades the write lock to a read lock, without letting another writer in between.
    ///
    /// The read lock has the same lease, except that [`max_hold`](crate::RwLock::max_hold)
    /// restarts. Other readers can then acquire the lock. If the write lock was re-entered, it
    /// keeps excluding them until its remaining guards are released.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`try_read`](crate::RwLock::try_read), and [`Error::Lost`] if
    /// either lock is lost during the call. After an error, the client releases both locks in the
    /// background.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future releases both the write lock and the read lock.
    pub async fn downgrade(self) -> Result<ReadGuard> {
        let fenced = self.token().is_some();
        let reader = engine::downgrade(self.owned).await?;
        Ok(ReadGuard::new(reader).with_fenced_upgrade(fenced))
    }
}

impl<S: Side> fmt::Debug for Guard<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hold = self.hold();
        f.debug_struct(S::NAME)
            .field("name", hold.name())
            .field("hold", hold.id())
            .field("remaining", &hold.remaining())
            .finish()
    }
}
