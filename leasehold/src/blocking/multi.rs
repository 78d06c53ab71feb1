//! The blocking API for `MultiLock`.

use std::fmt;
use std::fs::File;
use std::sync::Arc;
use std::time::Duration;

use super::driver::Driver;
use super::try_with::try_with;
use super::{FairMutex, Interrupt, Lease, Mutex, RwLock};
use crate::error::{Error, Result};
use crate::lock::{LockOptions, MultiHold, WorkOutcome, setters};
use crate::model::lease::LeaseState;

/// A group of locks that are acquired together: the caller gets all of them or none.
///
/// This is the blocking version of [`leasehold::MultiLock`](crate::MultiLock), which documents the
/// guarantees and limitations.
///
/// # Panics
///
/// Methods that access the store panic if called from an async context.
///
/// # Examples
///
/// ```
/// # fn main() -> leasehold::Result<()> {
/// let client = leasehold::blocking::Client::memory();
/// let accounts = client.multi_lock(["lock:account:7", "lock:account:3"]);
/// let guard = accounts.lock()?;
/// assert!(matches!(client.mutex("lock:account:3").try_lock(), Err(leasehold::Error::Busy)));
/// guard.release()?;
/// assert_eq!(accounts.with(|_lease| 100)?, 100);
///
/// use leasehold::blocking::{Member, MultiLock};
///
/// let prices = client.rw_lock("lock:prices");
/// let sale = MultiLock::of([client.mutex("lock:checkout").into(), Member::Read(prices)]);
/// sale.lock()?.release()?;
/// # Ok(())
/// # }
/// ```
#[doc(alias = "RedissonMultiLock")]
#[derive(Clone)]
pub struct MultiLock {
    inner: crate::MultiLock,
    /// The drivers of all members. Calls run on the first.
    drivers: Vec<Arc<Driver>>,
}

/// One of the locks in a [`MultiLock`].
///
/// This is the blocking version of [`leasehold::Member`](crate::Member).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Member {
    /// A mutex in either key format.
    Mutex(Mutex),
    /// A fair mutex, which serves waiters in FIFO order.
    Fair(FairMutex),
    /// A read-write lock, acquired for shared read access.
    Read(RwLock),
    /// A read-write lock, acquired for exclusive write access.
    Write(RwLock),
}

impl From<Mutex> for Member {
    fn from(mutex: Mutex) -> Self {
        Self::Mutex(mutex)
    }
}

impl From<FairMutex> for Member {
    fn from(mutex: FairMutex) -> Self {
        Self::Fair(mutex)
    }
}

impl Member {
    fn into_parts(self) -> (crate::Member, Arc<Driver>) {
        use crate::Member::{Read, Write};
        match self {
            Self::Mutex(Mutex { inner, driver }) => (inner.into(), driver),
            Self::Fair(Mutex { inner, driver }) => (inner.into(), driver),
            Self::Read(RwLock { inner, driver }) => (Read(inner), driver),
            Self::Write(RwLock { inner, driver }) => (Write(inner), driver),
        }
    }
}

impl MultiLock {
    pub(super) fn new(inner: crate::MultiLock, driver: &Arc<Driver>) -> Self {
        let drivers = vec![Arc::clone(driver)];
        Self { inner, drivers }
    }

    /// Creates a `MultiLock` from existing handles, each of which keeps its settings.
    #[must_use]
    pub fn of(members: impl IntoIterator<Item: Into<Member>>) -> Self {
        let parts = members.into_iter().map(|member| member.into().into_parts());
        let (members, drivers): (Vec<_>, _) = parts.unzip();
        let inner = crate::MultiLock::of(members);
        Self { inner, drivers }
    }

    /// Acquires all locks, waiting until they are available.
    ///
    /// For a wait that can be interrupted, use [`lock_interruptibly`](Self::lock_interruptibly).
    ///
    /// # Errors
    ///
    /// See the async [`MultiLock::lock`](crate::MultiLock::lock).
    #[track_caller]
    pub fn lock(&self) -> Result<MultiGuard> {
        let guard = self.call(self.inner.lock())?;
        Ok(self.guard(guard))
    }

    /// Tries to acquire all locks without waiting. Fails with [`Error::Busy`] if any of them is busy.
    ///
    /// # Errors
    ///
    /// See the async [`MultiLock::try_lock`](crate::MultiLock::try_lock).
    #[track_caller]
    pub fn try_lock(&self) -> Result<MultiGuard> {
        let guard = self.call(self.inner.try_lock())?;
        Ok(self.guard(guard))
    }

    /// Acquires all locks, waiting up to `wait`. Fails with [`Error::Busy`] on timeout.
    ///
    /// # Errors
    ///
    /// See the async [`MultiLock::try_lock_for`](crate::MultiLock::try_lock_for).
    #[track_caller]
    pub fn try_lock_for(&self, wait: Duration) -> Result<MultiGuard> {
        let guard = self.call(self.inner.try_lock_for(wait))?;
        Ok(self.guard(guard))
    }

    /// Acquires all locks, runs `work` on the current thread, and releases the locks.
    ///
    /// Unlike the async [`with`](crate::MultiLock::with), this method cannot cancel `work` if a
    /// lock is lost, so `work` must check its [`Lease`].
    ///
    /// # Errors
    ///
    /// Returns [`Error::Lost`] if a lock was lost before `work` finished. See [`lock`](Self::lock)
    /// for other errors.
    ///
    /// # Panics
    ///
    /// If `work` panics, the locks are released and the panic propagates.
    #[track_caller]
    pub fn with<T>(&self, work: impl FnOnce(Lease) -> T) -> Result<T> {
        self.lock()?.run_and_release(work)
    }

    try_with! {
        with:
        pub fn try_with = try_lock;
        pub fn try_with_for = try_lock_for;
    }

    setters! {
        /// Sets a fixed lease: every lock expires after `lease` and is not renewed.
        ///
        /// See the async [`MultiLock::fixed_lease`](crate::MultiLock::fixed_lease).
        pub fn fixed_lease(..);

        /// Sets the TTL of every lock and enables automatic renewal.
        ///
        /// See the async [`MultiLock::ttl`](crate::MultiLock::ttl).
        pub fn ttl(..);

        /// Sets the maximum time for which the locks are renewed.
        ///
        /// See the async [`MultiLock::max_hold`](crate::MultiLock::max_hold).
        pub fn max_hold(..);

        /// Sets how long [`lock`](Self::lock) keeps retrying while a store is unreachable.
        ///
        /// Defaults to 30 s.
        pub fn outage(..);

        /// Adds the label `group` with this value to the wait and hold metrics of this handle.
        ///
        /// See [`Mutex::metric_label`](crate::Mutex::metric_label).
        pub fn metric_label(..);

        /// Sets whether waiters rely on notifications or poll the store.
        ///
        /// See the async [`MultiLock::wait`](crate::MultiLock::wait).
        pub fn wait(..);

        /// Gives every exclusive member a fencing token. See
        /// [`Mutex::fenced`](crate::Mutex::fenced).
        pub fn fenced(..);

        /// Sets when unused fencing token counters expire. See
        /// [`Mutex::token_ttl`](crate::Mutex::token_ttl).
        pub fn token_ttl(..);

        /// Keeps the fencing token counter forever. See [`Mutex::keep_keys`](crate::Mutex::keep_keys).
        pub fn keep_keys(..);
    }

    fn configure(self, set: impl Fn(&mut LockOptions)) -> Self {
        let inner = self.inner.configure(set);
        Self { inner, ..self }
    }

    /// Acquires all locks, waiting until they are available or `interrupt` is triggered.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Interrupted`] if interrupted, in which case no locks are held. See
    /// [`lock`](Self::lock) for other errors.
    #[doc(alias = "lockInterruptibly")]
    #[track_caller]
    pub fn lock_interruptibly(&self, interrupt: &Interrupt) -> Result<MultiGuard> {
        let guard = self.call(interrupt.run(self.inner.lock()))?;
        Ok(self.guard(guard))
    }

    /// Acquires all locks, waiting up to `wait` or until `interrupt` is triggered.
    ///
    /// Fails with [`Error::Busy`] on timeout.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Interrupted`] if interrupted, in which case no locks are held. See
    /// [`try_lock_for`](Self::try_lock_for) for other errors.
    #[track_caller]
    pub fn try_lock_for_interruptibly(
        &self,
        wait: Duration,
        interrupt: &Interrupt,
    ) -> Result<MultiGuard> {
        let guard = self.call(interrupt.run(self.inner.try_lock_for(wait)))?;
        Ok(self.guard(guard))
    }

    #[track_caller]
    fn call<T>(&self, work: impl Future<Output = Result<T>>) -> Result<T> {
        let first = self.drivers.first();
        first.map_or_else(
            || Err(Error::config("a MultiLock requires at least one lock")),
            |driver| driver.call(work),
        )
    }

    fn guard(&self, inner: crate::MultiGuard) -> MultiGuard {
        let drivers = self.drivers.clone();
        MultiGuard { inner, drivers }
    }
}

impl fmt::Debug for MultiLock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.fmt(f)
    }
}

/// A guard that holds every lock of a [`MultiLock`] and releases them when
/// dropped.
///
/// This is the blocking version of [`leasehold::MultiGuard`](crate::MultiGuard), which documents
/// the guarantees and limitations.
///
/// # Panics
///
/// Methods that access the store or block panic if called from an async context.
#[must_use = "the locks are released when the guard is dropped"]
#[clippy::has_significant_drop]
pub struct MultiGuard {
    // Declared before `drivers`, so that the releases are queued before the clients start to close.
    inner: crate::MultiGuard,
    drivers: Vec<Arc<Driver>>,
}

impl MultiGuard {
    /// Releases all locks. Returns `Ok` only if all of them were held until the release.
    ///
    /// # Errors
    ///
    /// See the async [`MultiGuard::release`](crate::MultiGuard::release).
    ///
    /// # Panics
    ///
    /// Panics if called from an async context. The locks are still released.
    #[track_caller]
    pub fn release(self) -> Result<()> {
        self.drivers[0].call(self.inner.release())
    }

    /// Extends the fixed lease of every lock so that it lasts for at least `lease` from now. After
    /// an error, some of them may be extended.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`MutexGuard::extend`](crate::MutexGuard::extend).
    #[track_caller]
    pub fn extend(&self, lease: Duration) -> Result<()> {
        self.drivers[0].call(self.inner.extend(lease))
    }

    /// Runs `work` on the calling thread, releases the locks, and reports whether one was lost.
    ///
    /// See [`Guard::run`](super::Guard::run).
    ///
    /// # Panics
    ///
    /// If `work` panics, the locks are released and the panic propagates.
    #[track_caller]
    pub fn run<T>(self, work: impl FnOnce(Lease) -> T) -> WorkOutcome<T> {
        self.lease().run(work, self.inner.release()).outcome
    }

    #[track_caller]
    fn run_and_release<T>(self, work: impl FnOnce(Lease) -> T) -> Result<T> {
        self.lease().run(work, self.inner.release()).into_result()
    }

    /// Waits until any of the locks is lost. Returns immediately if one is already lost.
    #[track_caller]
    pub fn lost(&self) {
        self.lease().lost();
    }

    /// Blocks for up to `wait` until the lock is lost, and returns `true` if it was lost.
    #[track_caller]
    #[must_use]
    pub fn lost_for(&self, wait: Duration) -> bool {
        self.lease().lost_for(wait)
    }

    /// Returns `true` if the leases of all locks are still valid.
    #[must_use]
    pub fn is_held(&self) -> bool {
        self.inner.is_held()
    }

    /// Returns the worst lease state among the locks.
    #[must_use]
    pub fn state(&self) -> LeaseState {
        self.inner.lease().state()
    }

    /// Returns the combined lease, which reports the shortest remaining time and the worst state
    /// among the locks.
    #[must_use]
    pub fn lease(&self) -> Lease {
        Lease::new(self.inner.lease(), &self.drivers[0])
    }

    /// Consumes the guard without releasing the locks, and returns their names and hold IDs.
    ///
    /// See the async [`MultiGuard::forget`](crate::MultiGuard::forget).
    #[must_use]
    pub fn forget(self) -> Vec<MultiHold> {
        self.inner.forget()
    }

    /// Returns the file descriptors that keep locks on the local store held, so that a child
    /// process can inherit them.
    ///
    /// # Errors
    ///
    /// See the async [`MultiGuard::hold_files`](crate::MultiGuard::hold_files).
    pub fn hold_files(&self) -> Result<Vec<File>> {
        self.inner.hold_files()
    }

    /// Releases all locks except those whose [hold file](Self::hold_files) is open in another
    /// process.
    ///
    /// Returns `true` if any lock remains held.
    ///
    /// # Errors
    ///
    /// See the async [`MultiGuard::hand_over`](crate::MultiGuard::hand_over).
    #[track_caller]
    pub fn hand_over(self) -> Result<bool> {
        self.drivers[0].call(self.inner.hand_over())
    }

    /// Returns the name, hold ID and fencing token of each lock, sorted by name.
    #[must_use]
    pub fn holds(&self) -> &[MultiHold] {
        self.inner.holds()
    }
}

impl fmt::Debug for MultiGuard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.fmt(f)
    }
}
