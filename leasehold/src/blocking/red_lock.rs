//! The blocking API for `RedLock`.

use std::borrow::Borrow;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use super::driver::Driver;
use super::try_with::try_with;
use super::{Client, Interrupt, Lease};
use crate::error::{Answer, Error, Result};
use crate::lock::{LockOptions, Status, WorkOutcome, setters};
use crate::model::lease::LeaseState;
use crate::model::{HoldId, Token, Wire};

/// A lock that is held on a majority of independent servers and tolerates failure of the rest.
///
/// This is the blocking version of [`leasehold::RedLock`](crate::RedLock), which documents the
/// guarantees and limitations.
///
/// Each client has its own background thread. Calls use the first client's runtime.
///
/// # Panics
///
/// Methods that access the store panic if called from an async context.
///
/// # Examples
///
/// ```
/// # fn main() -> leasehold::Result<()> {
/// use leasehold::blocking::{Client, RedLock};
///
/// let clients = [Client::memory(), Client::memory(), Client::memory()]; // three servers
/// let guard = RedLock::new(&clients, "lock:orders:42").lock()?;
/// guard.release()?;
/// # Ok(())
/// # }
/// ```
#[doc(alias = "RedissonRedLock")]
#[derive(Clone)]
pub struct RedLock {
    inner: crate::RedLock,
    drivers: Vec<Arc<Driver>>,
}

impl RedLock {
    /// Creates a handle to the lock `name`, given one client for each server.
    #[must_use]
    pub fn new<C: Borrow<Client>>(clients: impl IntoIterator<Item = C>, name: &str) -> Self {
        let driver = |client: C| Arc::clone(&client.borrow().driver);
        let drivers: Vec<_> = clients.into_iter().map(driver).collect();
        let inner = crate::RedLock::new(drivers.iter().map(|driver| &driver.client), name);
        Self { inner, drivers }
    }

    /// Acquires the lock, waiting until a majority of the servers grant it.
    ///
    /// # Errors
    ///
    /// See the async [`RedLock::lock`](crate::RedLock::lock).
    #[track_caller]
    pub fn lock(&self) -> Result<RedLockGuard> {
        let guard = self.call(self.inner.lock())?;
        Ok(self.guard(guard))
    }

    /// Tries to acquire the lock without waiting. Fails with [`Error::Busy`] if it is busy.
    ///
    /// # Errors
    ///
    /// See the async [`RedLock::try_lock`](crate::RedLock::try_lock).
    #[track_caller]
    pub fn try_lock(&self) -> Result<RedLockGuard> {
        let guard = self.call(self.inner.try_lock())?;
        Ok(self.guard(guard))
    }

    /// Acquires the lock, waiting up to `wait`. Fails with [`Error::Busy`] if it stays busy.
    ///
    /// # Errors
    ///
    /// See the async [`RedLock::try_lock_for`](crate::RedLock::try_lock_for).
    #[track_caller]
    pub fn try_lock_for(&self, wait: Duration) -> Result<RedLockGuard> {
        let guard = self.call(self.inner.try_lock_for(wait))?;
        Ok(self.guard(guard))
    }

    /// Acquires the lock, runs `work` on the current thread, and releases the lock.
    ///
    /// Unlike the async [`with`](crate::RedLock::with), this method cannot cancel `work` if the
    /// lock is lost, so `work` must check its [`Lease`].
    ///
    /// # Errors
    ///
    /// Returns [`Error::Lost`] if the lock was lost before `work` finished. See
    /// [`lock`](Self::lock) for other errors.
    ///
    /// # Panics
    ///
    /// If `work` panics, the lock is released and the panic propagates.
    #[track_caller]
    pub fn with<T>(&self, work: impl FnOnce(Lease) -> T) -> Result<T> {
        self.lock()?.run_and_release(work)
    }

    try_with! {
        with:
        pub fn try_with = try_lock;
        pub fn try_with_for = try_lock_for;
    }

    /// Sets the key format used on every server.
    ///
    /// See the async [`RedLock::wire`](crate::RedLock::wire).
    #[must_use]
    pub fn wire(self, wire: Wire) -> Self {
        let inner = self.inner.wire(wire);
        Self { inner, ..self }
    }

    setters! {
        /// Sets a fixed lease: the lock expires after `lease` and is not renewed.
        ///
        /// See the async [`RedLock::fixed_lease`](crate::RedLock::fixed_lease).
        pub fn fixed_lease(..);

        /// Sets the TTL of the lock and enables automatic renewal.
        ///
        /// See the async [`RedLock::ttl`](crate::RedLock::ttl).
        pub fn ttl(..);

        /// Sets the maximum time for which the lock is renewed.
        ///
        /// See the async [`RedLock::max_hold`](crate::RedLock::max_hold).
        pub fn max_hold(..);

        /// Sets how long [`lock`](Self::lock) keeps retrying while too few servers are reachable
        /// for a quorum.
        ///
        /// Defaults to 30 s.
        pub fn outage(..);

        /// Adds the label `group` with this value to the wait and hold metrics of this handle.
        ///
        /// See [`Mutex::metric_label`](crate::Mutex::metric_label).
        pub fn metric_label(..);

        /// Enables fencing: each acquisition gets a [`Token`](crate::Token) greater than all
        /// earlier ones.
        ///
        /// See the async [`RedLock::fenced`](crate::RedLock::fenced).
        pub fn fenced(..);

        /// Makes each server's fencing token counter expire `ttl` after its last token.
        ///
        /// See the async [`RedLock::token_ttl`](crate::RedLock::token_ttl).
        pub fn token_ttl(..);

        /// Keeps the fencing token counter forever. See [`Mutex::keep_keys`](crate::Mutex::keep_keys).
        pub fn keep_keys(..);

        /// Sets whether waiters subscribe to notifications or poll. See
        /// [`Mutex::wait`](crate::Mutex::wait).
        pub fn wait(..);
    }

    fn configure(self, set: impl Fn(&mut LockOptions)) -> Self {
        let inner = self.inner.configure(set);
        Self { inner, ..self }
    }

    /// Sets the maximum TTL or fixed lease that any client may use for this lock. Defaults to 30 s.
    ///
    /// See the async [`RedLock::longest_lease`](crate::RedLock::longest_lease).
    #[must_use]
    pub fn longest_lease(self, longest: Duration) -> Self {
        let inner = self.inner.longest_lease(longest);
        Self { inner, ..self }
    }

    /// Sets the per-node timeout, which limits how long an acquisition attempt waits for each
    /// server's reply.
    ///
    /// See the async [`RedLock::answer_timeout`](crate::RedLock::answer_timeout).
    #[must_use]
    pub fn answer_timeout(self, longest: Duration) -> Self {
        let inner = self.inner.answer_timeout(longest);
        Self { inner, ..self }
    }

    /// Returns the name passed to [`new`](Self::new).
    #[must_use]
    pub fn name(&self) -> &str {
        self.inner.name()
    }

    /// Returns the address of each server, in the order of the clients.
    ///
    /// See the async [`RedLock::addresses`](crate::RedLock::addresses).
    #[must_use]
    pub fn addresses(&self) -> Vec<String> {
        self.inner.addresses()
    }

    /// Acquires the lock, waiting until a majority of the servers grant it or `interrupt` is
    /// triggered.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Interrupted`] if interrupted, in which case the lock is not held. See
    /// [`lock`](Self::lock) for other errors.
    #[doc(alias = "lockInterruptibly")]
    #[track_caller]
    pub fn lock_interruptibly(&self, interrupt: &Interrupt) -> Result<RedLockGuard> {
        let guard = self.call(interrupt.run(self.inner.lock()))?;
        Ok(self.guard(guard))
    }

    /// Like [`try_lock_for`](Self::try_lock_for), but stops early if `interrupt` is set.
    ///
    /// # Errors
    ///
    /// Also returns [`Interrupted`](crate::Error::Interrupted), without having acquired anything.
    #[track_caller]
    pub fn try_lock_for_interruptibly(
        &self,
        wait: Duration,
        interrupt: &Interrupt,
    ) -> Result<RedLockGuard> {
        let guard = self.call(interrupt.run(self.inner.try_lock_for(wait)))?;
        Ok(self.guard(guard))
    }

    /// Returns `true` unless a majority of the servers report the lock as free.
    ///
    /// # Errors
    ///
    /// See the async [`RedLock::is_locked`](crate::RedLock::is_locked).
    #[track_caller]
    pub fn is_locked(&self) -> Result<bool> {
        self.call(self.inner.is_locked())
    }

    /// Returns the state of the lock on each server, in the order of the clients.
    ///
    /// # Errors
    ///
    /// See the async [`RedLock::status_by_server`](crate::RedLock::status_by_server).
    #[track_caller]
    pub fn status_by_server(&self) -> Result<Vec<(Answer, Option<Status>)>> {
        self.call(self.inner.status_by_server())
    }

    /// Force-unlocks the lock on every server, regardless of who holds it.
    ///
    /// Returns `true` if any server reported that it was held.
    ///
    /// # Errors
    ///
    /// See the async [`RedLock::force_unlock`](crate::RedLock::force_unlock).
    #[track_caller]
    pub fn force_unlock(&self) -> Result<bool> {
        self.call(self.inner.force_unlock())
    }

    #[track_caller]
    fn call<T>(&self, work: impl Future<Output = Result<T>>) -> Result<T> {
        let first = self.drivers.first();
        first.map_or_else(
            || {
                Err(Error::invalid(
                    &["url"],
                    "a RedLock requires 1 to 9 servers, got 0",
                ))
            },
            |driver| driver.call(work),
        )
    }

    fn guard(&self, inner: crate::RedLockGuard) -> RedLockGuard {
        let drivers = self.drivers.clone();
        RedLockGuard { inner, drivers }
    }
}

impl fmt::Debug for RedLock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.fmt(f)
    }
}

/// A guard that holds a [`RedLock`] and releases it when dropped.
///
/// This is the blocking version of [`leasehold::RedLockGuard`](crate::RedLockGuard), which
/// documents the guarantees and limitations.
///
/// # Panics
///
/// Methods that access the store or block panic if called from an async context.
#[must_use = "the lock is released when the guard is dropped"]
#[clippy::has_significant_drop]
pub struct RedLockGuard {
    // Declared before `drivers`, so that the releases are queued before the clients start to close.
    inner: crate::RedLockGuard,
    drivers: Vec<Arc<Driver>>,
}

impl RedLockGuard {
    /// Releases the lock. Returns `Ok` only if it was held until the release.
    ///
    /// # Errors
    ///
    /// See the async [`RedLockGuard::release`](crate::RedLockGuard::release).
    #[track_caller]
    pub fn release(self) -> Result<()> {
        self.drivers[0].call(self.inner.release())
    }

    /// Runs `work` on the calling thread, releases the lock, and reports whether it was lost.
    ///
    /// See [`Guard::run`](super::Guard::run).
    ///
    /// # Panics
    ///
    /// If `work` panics, the lock is released and the panic propagates.
    #[track_caller]
    pub fn run<T>(self, work: impl FnOnce(Lease) -> T) -> WorkOutcome<T> {
        self.lease().run(work, self.inner.release()).outcome
    }

    #[track_caller]
    fn run_and_release<T>(self, work: impl FnOnce(Lease) -> T) -> Result<T> {
        self.lease().run(work, self.inner.release()).into_result()
    }

    /// Extends a fixed lease to `lease` from now, on every server on which the lock is held.
    ///
    /// # Errors
    ///
    /// See the async [`RedLockGuard::extend`](crate::RedLockGuard::extend).
    #[track_caller]
    pub fn extend(&self, lease: Duration) -> Result<()> {
        self.drivers[0].call(self.inner.extend(lease))
    }

    /// Waits until the lock is lost. Returns immediately if it is already lost.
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

    /// Returns `true` if the lease is still valid on a majority of the servers.
    #[must_use]
    pub fn is_held(&self) -> bool {
        self.inner.is_held()
    }

    /// Returns the combined lease, which is valid as long as a majority of the per-server leases
    /// are.
    #[must_use]
    pub fn lease(&self) -> Lease {
        Lease::new(self.inner.lease(), &self.drivers[0])
    }

    /// Returns the current state of the lease.
    #[must_use]
    pub fn state(&self) -> LeaseState {
        self.lease().state()
    }

    /// Returns the name passed to [`RedLock::new`].
    #[must_use]
    pub fn name(&self) -> &str {
        self.inner.name()
    }

    /// Returns the fencing token, or `None` if the lock is not [fenced](super::RedLock::fenced).
    #[must_use]
    pub fn token(&self) -> Option<Token> {
        self.inner.token()
    }

    /// Returns one hold ID for each server on which the lock is currently held.
    #[must_use]
    pub fn hold_ids(&self) -> Vec<HoldId> {
        self.inner.hold_ids()
    }

    /// Consumes the guard without releasing the lock.
    ///
    /// See the async [`RedLockGuard::forget`](crate::RedLockGuard::forget).
    pub fn forget(self) {
        self.inner.forget();
    }
}

impl fmt::Debug for RedLockGuard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.fmt(f)
    }
}
