//! The blocking mutex.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use super::driver::Driver;
use super::try_with::try_with;
use super::{Interrupt, Lease, MutexGuard};
use crate::error::Result;
use crate::lock::fair::{Fair, Order, Unfair};
use crate::lock::{Holder, LockOptions, Status, setters};
#[cfg(doc)]
use crate::model::Owner;
use crate::model::owner::Identity;
use crate::model::{HoldId, Wire};

/// A blocking distributed lock with one holder at a time, across processes and hosts.
///
/// See the async [`Mutex`](crate::Mutex) for guarantees and limitations. The mutex is not reentrant
/// by default: a second [`lock`](Self::lock) waits for the first guard to be released, even on the
/// same thread.
///
/// # Panics
///
/// Methods that access the store panic if called from an async context.
///
/// # Examples
///
/// ```
/// # fn main() -> leasehold::Result<()> {
/// use std::time::Duration;
///
/// let client = leasehold::blocking::Client::memory();
/// let mutex = client.mutex("lock:orders:42").ttl(Duration::from_secs(10));
/// let guard = mutex.lock()?;
/// assert!(matches!(mutex.try_lock(), Err(leasehold::Error::Busy)));
/// assert!(matches!(mutex.try_lock_for(Duration::from_millis(20)), Err(leasehold::Error::Busy)));
/// guard.release()?;
/// assert_eq!(mutex.with(|_lease| 6 * 7)?, 42);
/// # Ok(())
/// # }
/// ```
#[doc(alias = "RLock")]
#[derive(Clone)]
pub struct Mutex<O: Order = Unfair> {
    pub(super) inner: crate::Mutex<O>,
    pub(super) driver: Arc<Driver>,
}

/// A blocking [`Mutex`] that serves waiters in FIFO order.
///
/// See the async [`FairMutex`](crate::FairMutex).
///
/// # Examples
///
/// ```
/// # fn main() -> leasehold::Result<()> {
/// let client = leasehold::blocking::Client::memory();
/// let guard = client.fair_mutex("lock:orders:42").lock()?;
/// guard.release()?;
/// # Ok(())
/// # }
/// ```
#[doc(alias = "RedissonFairLock")]
pub type FairMutex = Mutex<Fair>;

impl<O: Order> Mutex<O> {
    pub(super) fn new(inner: crate::Mutex<O>, driver: &Arc<Driver>) -> Self {
        let driver = Arc::clone(driver);
        Self { inner, driver }
    }

    /// Acquires the lock, blocking until it is available.
    ///
    /// To cancel the wait from another thread, use
    /// [`lock_interruptibly`](Self::lock_interruptibly).
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async [`lock`](crate::Mutex::lock).
    #[doc(alias = "acquire")]
    #[track_caller]
    pub fn lock(&self) -> Result<MutexGuard> {
        let guard = self.driver.call(self.inner.lock())?;
        Ok(MutexGuard::new(guard, &self.driver))
    }

    /// Attempts to acquire the lock without waiting, or fails with [`Busy`](crate::Error::Busy) if
    /// it is busy.
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async [`try_lock`](crate::Mutex::try_lock).
    #[doc(alias = "tryLock")]
    #[doc(alias = "try_acquire")]
    #[track_caller]
    pub fn try_lock(&self) -> Result<MutexGuard> {
        let guard = self.driver.call(self.inner.try_lock())?;
        Ok(MutexGuard::new(guard, &self.driver))
    }

    /// Waits up to `wait` to acquire the lock, or fails with [`Busy`](crate::Error::Busy) if it is
    /// still busy.
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async [`try_lock_for`](crate::Mutex::try_lock_for).
    #[doc(alias = "tryLock")]
    #[doc(alias = "lock_timeout")]
    #[doc(alias = "waitTime")]
    #[track_caller]
    pub fn try_lock_for(&self, wait: Duration) -> Result<MutexGuard> {
        let guard = self.driver.call(self.inner.try_lock_for(wait))?;
        Ok(MutexGuard::new(guard, &self.driver))
    }

    /// Acquires the lock, runs `work` on the calling thread, and releases the lock.
    ///
    /// Unlike the async [`with`](crate::Mutex::with), this cannot cancel `work` if the lock is
    /// lost, so `work` must check its [`Lease`].
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`lock`](Self::lock), and [`Lost`](crate::Error::Lost) if the
    /// lock is lost before `work` returns. An unconfirmed release is not an error.
    ///
    /// # Panics
    ///
    /// If `work` panics, the lock is released and the panic propagates.
    #[doc(alias = "with_lock")]
    #[track_caller]
    pub fn with<T>(&self, work: impl FnOnce(Lease) -> T) -> Result<T> {
        self.lock()?.run_and_release(work)
    }

    try_with! {
        with:
        pub fn try_with = try_lock;
        pub fn try_with_for = try_lock_for;
    }

    /// Returns the name of the lock, without the client's prefix.
    #[doc(alias = "getName")]
    #[must_use]
    pub fn name(&self) -> &str {
        self.inner.name()
    }

    setters! {
        /// Sets a fixed lease that is not renewed automatically, like Redisson's `leaseTime`.
        ///
        /// See the async [`fixed_lease`](crate::Mutex::fixed_lease).
        #[doc(alias = "leaseTime")]
        pub fn fixed_lease(..);

        /// Sets the TTL of an automatically renewed lease.
        ///
        /// See the async [`ttl`](crate::Mutex::ttl).
        #[doc(alias = "lockWatchdogTimeout")]
        #[doc(alias = "watchdog")]
        #[doc(alias = "auto_renew")]
        pub fn ttl(..);

        /// Stops renewal once the lock has been held for `longest`.
        ///
        /// See the async [`max_hold`](crate::Mutex::max_hold).
        pub fn max_hold(..);

        /// Sets the outage timeout: how long [`lock`](Self::lock) retries while the store is
        /// unavailable.
        ///
        /// See the async [`outage`](crate::Mutex::outage).
        #[doc(alias = "outage_timeout")]
        pub fn outage(..);

        /// Adds the label `group` with this value to the wait and hold metrics of this handle.
        ///
        /// See [`Mutex::metric_label`](crate::Mutex::metric_label).
        pub fn metric_label(..);

        /// Sets whether waiters subscribe to release notifications (the default) or poll.
        #[doc(alias = "getSpinLock")]
        #[doc(alias = "RedissonSpinLock")]
        #[doc(alias = "spin_lock")]
        pub fn wait(..);

        /// Makes the lock reentrant for `owner`.
        ///
        /// Use [`thread_owner`](super::Client::thread_owner) for per-thread reentrancy. See the
        /// async [`owner`](crate::Mutex::owner).
        #[doc(alias = "reentrant")]
        pub fn owner(..);

        /// Requests a fencing token with each acquisition.
        ///
        /// See the async [`fenced`](crate::Mutex::fenced).
        #[doc(alias = "RFencedLock")]
        #[doc(alias = "getFencedLock")]
        #[doc(alias = "lockAndGetToken")]
        #[doc(alias = "tryLockAndGetToken")]
        pub fn fenced(..);

        /// Makes the fencing token counter expire `ttl` after it last issued a token.
        ///
        /// See the async [`token_ttl`](crate::Mutex::token_ttl).
        pub fn token_ttl(..);

        /// Keeps the fencing token counter forever. See [`Mutex::keep_keys`](crate::Mutex::keep_keys).
        pub fn keep_keys(..);
    }

    fn configure(self, set: impl Fn(&mut LockOptions)) -> Self {
        let inner = self.inner.configure(set);
        Self { inner, ..self }
    }

    /// Acquires the lock, blocking until it is available or `interrupt` is set.
    ///
    /// If the wait is interrupted, the client rolls back an in-flight request in the background. If
    /// the lock is acquired before the interrupt, the guard is returned as usual.
    ///
    /// # Errors
    ///
    /// Returns [`Interrupted`](crate::Error::Interrupted), without holding the lock, if the wait is
    /// interrupted. Other errors are the same as for [`lock`](Self::lock).
    #[doc(alias = "lockInterruptibly")]
    #[track_caller]
    pub fn lock_interruptibly(&self, interrupt: &Interrupt) -> Result<MutexGuard> {
        let guard = self.driver.call(interrupt.run(self.inner.lock()))?;
        Ok(MutexGuard::new(guard, &self.driver))
    }

    /// Waits up to `wait` to acquire the lock, stopping early if `interrupt` is set.
    ///
    /// Fails with [`Busy`](crate::Error::Busy) if the lock is still busy after `wait`.
    ///
    /// # Errors
    ///
    /// Returns [`Interrupted`](crate::Error::Interrupted), without holding the lock, if the wait is
    /// interrupted. Other errors are the same as for [`try_lock_for`](Self::try_lock_for).
    #[track_caller]
    pub fn try_lock_for_interruptibly(
        &self,
        wait: Duration,
        interrupt: &Interrupt,
    ) -> Result<MutexGuard> {
        let wait = interrupt.run(self.inner.try_lock_for(wait));
        let guard = self.driver.call(wait)?;
        Ok(MutexGuard::new(guard, &self.driver))
    }

    /// Releases the lock regardless of its holder, and returns `true` if it was held.
    ///
    /// See the async [`force_unlock`](crate::Mutex::force_unlock).
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async method.
    #[doc(alias = "forceUnlock")]
    #[track_caller]
    pub fn force_unlock(&self) -> Result<bool> {
        self.driver.call(self.inner.force_unlock())
    }

    /// Returns `true` if any client currently holds the lock.
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async [`is_locked`](crate::Mutex::is_locked).
    #[doc(alias = "isLocked")]
    #[track_caller]
    pub fn is_locked(&self) -> Result<bool> {
        self.driver.call(self.inner.is_locked())
    }

    /// Queries the store and returns `true` if `who`, a [`HoldId`] or [`Owner`], holds the lock.
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async [`is_held_by`](crate::Mutex::is_held_by).
    #[doc(alias = "isHeldByCurrentThread")]
    #[doc(alias = "isHeldByThread")]
    #[track_caller]
    pub fn is_held_by(&self, who: &impl Identity) -> Result<bool> {
        self.driver.call(self.inner.is_held_by(who))
    }

    /// Takes over a lock that another process, or an earlier run, acquired with the ID `hold`.
    ///
    /// See the async [`adopt`](crate::Mutex::adopt).
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async method.
    #[doc(alias = "take_over")]
    #[track_caller]
    pub fn adopt(&self, hold: HoldId) -> Result<MutexGuard> {
        let guard = self.driver.call(self.inner.adopt(hold))?;
        Ok(MutexGuard::new(guard, &self.driver))
    }

    /// Returns the lock's holders and their client details, or an empty list if it is free.
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async [`holders`](crate::Mutex::holders).
    #[track_caller]
    pub fn holders(&self) -> Result<Vec<Holder>> {
        self.driver.call(self.inner.holders())
    }

    /// Queries the store for the reentrant hold count of `who`, a [`HoldId`] or [`Owner`].
    ///
    /// See the async [`hold_count`](crate::Mutex::hold_count).
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async method.
    #[doc(alias = "getHoldCount")]
    #[track_caller]
    pub fn hold_count(&self, who: &impl Identity) -> Result<u64> {
        self.driver.call(self.inner.hold_count(who))
    }

    /// Returns the remaining TTL of the lock, or `None` if it is free or has no expiry.
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async [`remaining`](crate::Mutex::remaining).
    #[doc(alias = "remainTimeToLive")]
    #[doc(alias = "PTTL")]
    #[track_caller]
    pub fn remaining(&self) -> Result<Option<Duration>> {
        self.driver.call(self.inner.remaining())
    }

    /// Returns the lock's holder and remaining TTL, or `None` if it is free.
    ///
    /// See the async [`status`](crate::Mutex::status).
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async method.
    #[track_caller]
    pub fn status(&self) -> Result<Option<Status>> {
        self.driver.call(self.inner.status())
    }
}

impl Mutex {
    /// Sets the key format, which determines the other libraries that can share this lock.
    ///
    /// See the async [`wire`](crate::Mutex::wire).
    #[doc(alias = "key_format")]
    #[doc(alias = "SETNX")]
    #[must_use]
    pub fn wire(self, wire: Wire) -> Self {
        let inner = self.inner.wire(wire);
        Self { inner, ..self }
    }

    /// Keeps the lock busy for at least `shortest` after each acquisition.
    ///
    /// See the async [`min_hold`](crate::Mutex::min_hold).
    #[doc(alias = "lockAtLeastFor")]
    #[must_use]
    pub fn min_hold(self, shortest: Duration) -> Self {
        let inner = self.inner.min_hold(shortest);
        Self { inner, ..self }
    }
}

impl Mutex<Fair> {
    /// Sets the waiter TTL: how long a waiter keeps its queue position without a heartbeat.
    ///
    /// See the async [`keep_place`](crate::Mutex::keep_place).
    #[doc(alias = "waiter_ttl")]
    #[doc(alias = "fairLockWaitTimeout")]
    #[must_use]
    pub fn keep_place(self, longest: Duration) -> Self {
        let inner = self.inner.keep_place(longest);
        Self { inner, ..self }
    }
}

impl<O: Order> fmt::Debug for Mutex<O> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.fmt(f)
    }
}
