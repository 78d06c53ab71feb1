//! The distributed read-write lock.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;

use super::guard::{ReadGuard, WriteGuard};
use super::lease::Lease;
use super::options::{LockOptions, WAIT_ENDED};
use super::setters::setters;
use super::status::{Holder, Status};
use super::try_with::try_with;
use crate::engine::{self, Engine, Kind, OwnedHold, WaitLimit, admin};
use crate::error::{Error, Result};
#[cfg(doc)]
use crate::model::Owner;
use crate::model::{HoldId, Identity};
use crate::op::Inspected;

/// A distributed lock that allows many readers or one writer, across processes and hosts.
///
/// Create a handle with [`Client::rw_lock`](crate::Client::rw_lock).
///
/// # When not to use it
///
/// A [`Mutex`](crate::Mutex) is cheaper if most callers write, or if a read takes no longer than
/// acquiring the lock. Never use the same name for a read-write lock and
/// another kind of lock: each rejects the other's key.
///
/// # Lease
///
/// Each reader and writer has its own lease, which is renewed like that of a
/// [`Mutex`](crate::Mutex). A crashed reader blocks writers for at most its own TTL, regardless of
/// other readers.
///
/// # Reentrancy
///
/// The lock is not reentrant by default: a task deadlocks if it requests the write lock while
/// holding a read lock, or the reverse. Within the work of `with_read`, `with_write`, `run` or
/// `while_held`, that request fails instead. Use [`reenter`] to get another guard, [`downgrade`] to
/// turn a write guard into a read guard, or [`try_upgrade`] to write as the sole reader.
///
/// A second read lock can also deadlock, as in tokio: it waits behind a waiting writer, which waits for
/// the first. That does not happen within the work of [`with_read`](Self::with_read), `run` or
/// `while_held`, or on a handle with [`prefer_readers`](Self::prefer_readers). A task or thread that the
/// work spawns is not within it. For the same reason, readers must acquire several locks in one order.
///
/// Handles with the same [`owner`](Self::owner) can re-enter in either mode, and can acquire a read
/// lock while holding the write lock.
///
/// # Fairness
///
/// New readers wait [while a writer is waiting](Self::prefer_writers), so overlapping readers cannot
/// starve it. Writers within one client are served in FIFO order.
/// Releasing the write lock notifies all waiters, and the waiting readers then acquire the lock
/// together unless another writer acquires it first. The writers of different clients
/// [take turns](crate::manual::choosing#waiting-and-fairness).
///
/// # Cost
///
/// A read lock takes as many commands as a mutex and somewhat more work on the server. It is
/// worthwhile for many long-running readers.
///
/// # Examples
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> leasehold::Result<()> {
/// let client = leasehold::Client::memory();
/// let prices = client.rw_lock("lock:prices");
/// let (first, second) = (prices.read().await?, prices.read().await?);
/// assert!(matches!(prices.try_write().await, Err(leasehold::Error::Busy)));
/// first.release().await?;
/// second.release().await?;
///
/// let writer = prices.write().await?;
/// assert!(matches!(prices.try_read().await, Err(leasehold::Error::Busy)));
/// let reader = writer.downgrade().await?; // no other writer can acquire in between
/// reader.release().await?;
/// # Ok(())
/// # }
/// ```
///
/// [`reenter`]: crate::guard::Guard::reenter
/// [`downgrade`]: WriteGuard::downgrade
/// [`try_upgrade`]: ReadGuard::try_upgrade
#[doc(alias = "RReadWriteLock")]
#[doc(alias = "ReadWriteLock")]
#[doc(alias = "shared_lock")]
#[derive(Clone)]
pub struct RwLock {
    pub(super) options: LockOptions,
}

impl RwLock {
    pub(crate) fn new(engine: Arc<Engine>, name: &str) -> Self {
        let options = LockOptions::new(engine, name);
        Self { options }
    }

    /// Acquires a shared read lock, waiting until there is no writer.
    ///
    /// This also waits behind a waiting writer that has [preference](Self::prefer_writers).
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Mutex::lock`](crate::Mutex::lock).
    ///
    /// # Cancel safety
    ///
    /// Dropping the future does not leak the lock: the client rolls back an in-flight request in
    /// the background.
    #[doc(alias = "readLock")]
    #[doc(alias = "lock_shared")]
    pub async fn read(&self) -> Result<ReadGuard> {
        let guard = self.acquire_read(self.options.unbounded_wait()).await?;
        guard.ok_or(WAIT_ENDED)
    }

    /// Acquires the exclusive write lock, waiting until there is no other reader or writer.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Mutex::lock`](crate::Mutex::lock), and [`Error::Config`] if the
    /// [`owner`](Self::owner) holds only a read lock, because waiting would deadlock.
    ///
    /// # Cancel safety
    ///
    /// Same as [`read`](Self::read). The caller also loses its position in the client's queue.
    #[doc(alias = "writeLock")]
    #[doc(alias = "lock_exclusive")]
    pub async fn write(&self) -> Result<WriteGuard> {
        self.check_upgrade()?;
        let guard = self.acquire_write(self.options.unbounded_wait()).await?;
        guard.ok_or(WAIT_ENDED)
    }

    /// Attempts to acquire a read lock without waiting, or fails with [`Error::Busy`] if a writer
    /// holds the lock or waits for it with [preference](Self::prefer_writers).
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Mutex::try_lock`](crate::Mutex::try_lock).
    ///
    /// # Cancel safety
    ///
    /// Same as [`read`](Self::read).
    #[doc(alias = "tryLock")]
    pub async fn try_read(&self) -> Result<ReadGuard> {
        self.acquire_read(WaitLimit::NO_WAIT)
            .await?
            .ok_or(Error::Busy)
    }

    /// Attempts to acquire the write lock without waiting, or fails with [`Error::Busy`] if there is another
    /// reader or writer.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Mutex::try_lock`](crate::Mutex::try_lock).
    ///
    /// # Cancel safety
    ///
    /// Same as [`read`](Self::read).
    #[doc(alias = "tryLock")]
    pub async fn try_write(&self) -> Result<WriteGuard> {
        self.acquire_write(WaitLimit::NO_WAIT)
            .await?
            .ok_or(Error::Busy)
    }

    /// Waits up to `wait` to acquire a read lock, or fails with [`Error::Busy`] if the lock is still busy.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Mutex::try_lock_for`](crate::Mutex::try_lock_for).
    ///
    /// # Cancel safety
    ///
    /// Same as [`read`](Self::read).
    pub async fn try_read_for(&self, wait: Duration) -> Result<ReadGuard> {
        self.acquire_read(WaitLimit::Timeout(wait))
            .await?
            .ok_or(Error::Busy)
    }

    /// Waits up to `wait` to acquire the write lock, or fails with [`Error::Busy`] if the lock is still busy.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Mutex::try_lock_for`](crate::Mutex::try_lock_for).
    ///
    /// # Cancel safety
    ///
    /// Same as [`write`](Self::write).
    pub async fn try_write_for(&self, wait: Duration) -> Result<WriteGuard> {
        self.acquire_write(WaitLimit::Timeout(wait))
            .await?
            .ok_or(Error::Busy)
    }

    /// Acquires a read lock, runs `work`, and releases the lock.
    ///
    /// See [`Mutex::with`](crate::Mutex::with).
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`read`](Self::read), and [`Error::Lost`] if the lock is lost
    /// before `work` completes.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future cancels `work` and releases the lock.
    pub async fn with_read<T>(&self, work: impl AsyncFnOnce(Lease) -> T) -> Result<T> {
        self.read().boxed().await?.scope(work).await
    }

    try_with! {
        with_read:
        pub async fn try_with_read = try_read;
        pub async fn try_with_read_for = try_read_for;
    }

    /// Acquires the write lock, runs `work`, and releases the lock.
    ///
    /// See [`Mutex::with`](crate::Mutex::with).
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`write`](Self::write), and [`Error::Lost`] if the lock is lost
    /// before `work` completes.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future cancels `work` and releases the lock.
    pub async fn with_write<T>(&self, work: impl AsyncFnOnce(Lease) -> T) -> Result<T> {
        self.write().boxed().await?.scope(work).await
    }

    try_with! {
        with_write:
        pub async fn try_with_write = try_write;
        pub async fn try_with_write_for = try_write_for;
    }

    /// Returns the name of the lock, without the client's prefix.
    #[doc(alias = "getName")]
    #[must_use]
    pub fn name(&self) -> &str {
        &self.options.name
    }

    setters! {
        /// Sets a fixed lease, which is not renewed automatically, for read and write locks.
        ///
        /// See [`Mutex::fixed_lease`](crate::Mutex::fixed_lease).
        #[doc(alias = "leaseTime")]
        pub fn fixed_lease(..);

        /// Sets the TTL of an automatically renewed lease for read and write locks.
        ///
        /// Defaults to the client's TTL. See [`Mutex::ttl`](crate::Mutex::ttl).
        #[doc(alias = "lockWatchdogTimeout")]
        pub fn ttl(..);

        /// Stops renewal once the lock has been held for `longest`.
        ///
        /// See [`Mutex::max_hold`](crate::Mutex::max_hold).
        pub fn max_hold(..);

        /// Sets the outage timeout: how long [`read`](Self::read) and [`write`](Self::write) retry
        /// while the store is unavailable.
        ///
        /// Defaults to 30 seconds. See [`Mutex::outage`](crate::Mutex::outage).
        #[doc(alias = "outage_timeout")]
        pub fn outage(..);

        /// Adds the label `group` with this value to the wait and hold metrics of this handle.
        ///
        /// See [`Mutex::metric_label`](crate::Mutex::metric_label).
        pub fn metric_label(..);

        /// Sets whether waiters subscribe to release notifications (the default) or poll.
        pub fn wait(..);

        /// Lets readers go first, even while a writer is waiting.
        ///
        /// A read of this handle passes every waiting writer. A write of this handle lets new readers in
        /// while it waits. Overlapping readers can then starve writers.
        ///
        /// Use this for a read that one service makes on behalf of another, which already holds a read lock.
        /// That read would otherwise deadlock with a waiting writer.
        #[doc(alias = "read_preferring")]
        pub fn prefer_readers(..);

        /// Makes new readers wait while a writer of this handle is waiting. This is the default.
        ///
        /// By default, a writer waits without preference if its ACL lacks the [permissions](crate::Refusal), or
        /// if its call meets a migration of the lock's cluster slot. With this setting, it fails, or waits for the migration.
        ///
        /// The current readers finish, and then a writer acquires the lock. Redisson's readers, and those with
        /// [`prefer_readers`](Self::prefer_readers), can still starve the writer, but mutual exclusion holds.
        /// [`try_write`](Self::try_write) does not wait, so it blocks nobody.
        ///
        /// A writer that times out or is canceled unblocks the readers at once, unless another
        /// client's writer is waiting too. One that crashes, or whose future is no longer polled,
        /// blocks them for 5 seconds, or for at most 10 if another writer gives up meanwhile.
        ///
        /// The preference ends when a writer acquires the lock. After its release, the waiting
        /// readers and writers compete on equal terms, so constant writers do not lock readers out.
        /// There is no queue, however: a reader that is always slower to react than the others can
        /// keep losing, and so can one writer against the others. One slow reader also delays all
        /// new readers for as long as a writer waits for it, so bound that wait with
        /// `try_write_for`.
        ///
        /// The preference does not affect `try_upgrade`. A member of a `MultiLock` has it only
        /// while the `MultiLock` waits for that member. Two such members whose readers each take
        /// more than 2 s can keep the `MultiLock` waiting.
        ///
        /// # Examples
        ///
        /// ```
        /// # #[tokio::main(flavor = "current_thread")]
        /// # async fn main() -> leasehold::Result<()> {
        /// let client = leasehold::Client::memory();
        /// let prices = client.rw_lock("lock:prices");
        /// let reader = prices.read().await?;
        /// let (writer, released) = tokio::join!(prices.write(), async {
        ///     assert!(prices.try_read().await.is_err()); // the writer is waiting
        ///     reader.release().await
        /// });
        /// released?;
        /// writer?.release().await?;
        /// # Ok(())
        /// # }
        /// ```
        #[doc(alias = "write_preferring")]
        pub fn prefer_writers(..);

        /// Makes the lock reentrant for `owner`.
        ///
        /// Without waiting, the owner can re-enter a read or write lock that it holds, and can
        /// acquire a read lock while it holds the write lock. See
        /// [`Mutex::owner`](crate::Mutex::owner).
        ///
        /// Read and write acquisitions are counted separately, so the read lock stays held after
        /// the write lock is released.
        ///
        /// # Examples
        ///
        /// ```
        /// # #[tokio::main(flavor = "current_thread")]
        /// # async fn main() -> leasehold::Result<()> {
        /// let client = leasehold::Client::memory();
        /// let owner = client.owner();
        /// let prices = client.rw_lock("lock:prices").owner(&owner);
        /// let writer = prices.write().await?;
        /// let reader = prices.read().await?; // same owner, so this does not wait
        /// writer.release().await?;
        /// assert_eq!(prices.read_hold_count(&owner).await?, 1);
        /// assert!(prices.write().await.is_err()); // waiting would deadlock
        /// reader.release().await?;
        /// # Ok(())
        /// # }
        /// ```
        #[doc(alias = "reentrant")]
        pub fn owner(..);

        /// Requests a fencing token with each write lock.
        ///
        /// Read locks get no token. See [`Mutex::fenced`](crate::Mutex::fenced).
        pub fn fenced(..);

        /// Makes the fencing token counter expire `ttl` after it last issued a token.
        ///
        /// See [`Mutex::token_ttl`](crate::Mutex::token_ttl).
        pub fn token_ttl(..);

        /// Keeps the fencing token counter forever. See [`Mutex::keep_keys`](crate::Mutex::keep_keys).
        pub fn keep_keys(..);
    }

    pub(crate) fn configure(mut self, set: impl Fn(&mut LockOptions)) -> Self {
        set(&mut self.options);
        self
    }

    /// Releases all read and write locks regardless of holder, and returns `true` if any was held.
    ///
    /// This wakes all waiters.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Mutex::force_unlock`](crate::Mutex::force_unlock).
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the lock may or may not be released.
    #[doc(alias = "forceUnlock")]
    pub async fn force_unlock(&self) -> Result<bool> {
        let name = self.options.key()?;
        admin::force_unlock(&self.options.engine, Kind::Write, &name).await
    }

    /// Returns `true` if any read lock is currently held, including one held by the writer.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`status`](Self::status).
    #[doc(alias = "isLocked")]
    pub async fn is_read_locked(&self) -> Result<bool> {
        let holds = self.inspect().await?.holds;
        Ok(holds.iter().any(|hold| !hold.exclusive))
    }

    /// Returns `true` if the write lock is currently held.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`status`](Self::status).
    #[doc(alias = "isLocked")]
    pub async fn is_write_locked(&self) -> Result<bool> {
        let holds = self.inspect().await?.holds;
        Ok(holds.iter().any(|hold| hold.exclusive))
    }

    /// Returns the reentrant read lock count of `who`, a [`HoldId`] or [`Owner`].
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`status`](Self::status), and [`Error::Config`] if the owner
    /// belongs to another client.
    #[doc(alias = "getHoldCount")]
    pub async fn read_hold_count(&self, who: &impl Identity) -> Result<u64> {
        self.count(Kind::Read, who).await
    }

    /// Returns the reentrant write lock count of `who`, a [`HoldId`] or [`Owner`].
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`read_hold_count`](Self::read_hold_count).
    #[doc(alias = "getHoldCount")]
    pub async fn write_hold_count(&self, who: &impl Identity) -> Result<u64> {
        self.count(Kind::Write, who).await
    }

    /// Takes over a read lock that another process, or an earlier run, acquired with the ID `hold`.
    ///
    /// Like [`Mutex::adopt`](crate::Mutex::adopt), this neither shortens the lease nor excludes
    /// other adopters.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Mutex::adopt`](crate::Mutex::adopt).
    ///
    /// # Cancel safety
    ///
    /// Same as [`Mutex::adopt`](crate::Mutex::adopt).
    pub async fn adopt_read(&self, hold: HoldId) -> Result<ReadGuard> {
        self.adopt(Kind::Read, hold).await.map(ReadGuard::new)
    }

    /// Takes over a write lock that another process, or an earlier run, acquired with the ID
    /// `hold`.
    ///
    /// Like [`Mutex::adopt`](crate::Mutex::adopt), this neither shortens the lease nor excludes
    /// other adopters.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Mutex::adopt`](crate::Mutex::adopt).
    ///
    /// # Cancel safety
    ///
    /// Same as [`Mutex::adopt`](crate::Mutex::adopt).
    pub async fn adopt_write(&self, hold: HoldId) -> Result<WriteGuard> {
        self.adopt(Kind::Write, hold).await.map(WriteGuard::new)
    }

    /// Returns the remaining TTL of the whole lock, or `None` if it is free or has no expiry.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`status`](Self::status).
    #[doc(alias = "remainTimeToLive")]
    pub async fn remaining(&self) -> Result<Option<Duration>> {
        Ok(self.inspect().await?.remaining)
    }

    /// Returns the lock's readers, writer and remaining TTL, or `None` if it is free.
    ///
    /// Reading the client details takes one more request per client; see
    /// [`Mutex::status`](crate::Mutex::status).
    ///
    /// # Errors
    ///
    /// Returns [`Error::Protocol`] if the key is not a read-write lock, or another [`Error`] if the
    /// request fails.
    pub async fn status(&self) -> Result<Option<Status>> {
        Status::read_as(&self.options, Kind::Write).await
    }

    /// Returns the lock's holders with the writer first, or an empty list if it is free.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`status`](Self::status).
    pub async fn holders(&self) -> Result<Vec<Holder>> {
        let status = self.status().await?;
        Ok(status.map_or_else(Vec::new, |status| status.holders))
    }

    async fn inspect(&self) -> Result<Inspected> {
        self.options.inspect(Kind::Write).await
    }

    async fn count(&self, kind: Kind, who: &impl Identity) -> Result<u64> {
        let hold = self.options.hold_id(kind, who)?;
        let state = self.inspect().await?;
        let found = hold.and_then(|hold| state.find(&hold, kind == Kind::Write));
        Ok(found.map_or(0, |hold| hold.count))
    }

    async fn adopt(&self, kind: Kind, hold: HoldId) -> Result<OwnedHold> {
        self.options.check_adoptable()?;
        let request = self.options.request(kind)?;
        engine::adopt(&self.options.engine, &request, hold).await
    }

    async fn acquire_read(&self, limit: WaitLimit) -> Result<Option<ReadGuard>> {
        let request = self.options.request(Kind::Read)?;
        let hold = self.options.acquire(&request, limit).await?;
        Ok(hold.map(|hold| ReadGuard::new(hold).with_fenced_upgrade(self.options.fenced)))
    }

    async fn acquire_write(&self, limit: WaitLimit) -> Result<Option<WriteGuard>> {
        let request = self.options.request(Kind::Write)?;
        let hold = self.options.acquire(&request, limit).await?;
        Ok(hold.map(WriteGuard::new))
    }

    /// Rejects an unbounded wait for the write lock while the owner holds only a read lock.
    pub(super) fn check_upgrade(&self) -> Result<()> {
        let name = self.options.key()?;
        let Some(owner) = &self.options.owner else {
            return Ok(());
        };
        engine::check_upgrade(&self.options.engine, owner, &name)
    }
}

impl fmt::Debug for RwLock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.options.fmt_handle("RwLock", f)
    }
}
