//! The distributed mutex.

use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;

use super::fairness::{Fair, Order, Unfair};
use super::guard::MutexGuard;
use super::lease::Lease;
use super::options::{LockOptions, WAIT_ENDED};
use super::setters::setters;
use super::status::{Holder, Status};
use super::try_with::try_with;
use crate::engine::{self, AcquireRequest, Engine, Kind, WaitLimit, admin};
use crate::error::{Error, Result};
#[cfg(doc)]
use crate::model::Owner;
use crate::model::{HoldId, Identity, LockKind, Wire};

/// A distributed lock with one holder at a time, across processes and hosts.
///
/// Create a handle with [`Client::mutex`](crate::Client::mutex). Each acquisition is called a
/// *hold*, and is identified by a [`HoldId`].
///
/// # When not to use it
///
/// Within a single process, `tokio::sync::Mutex` is faster and cannot be lost. If a delayed write
/// from a previous holder could cause damage, a lease alone is not enough: the resource must reject
/// that write with a [fencing token](Self::fenced) or a conditional update. If you need higher
/// availability than one server provides, see the [guarantees](crate::manual::guarantees).
///
/// # Lease
///
/// The lock has a [TTL](Self::ttl), 30 seconds by default. The client renews it every third of the
/// TTL until the lock is released. Use [`fixed_lease`] for a lease that is not renewed.
///
/// # Reentrancy
///
/// The mutex is not reentrant by default: a second `lock()` waits for the first guard to be
/// released, even in the same task. Within the work of [`with`](Self::with), `run` or `while_held`,
/// it fails instead of waiting forever. To re-enter, use [`MutexGuard::reenter`] or handles with
/// the same [`owner`](Self::owner).
///
/// # Fairness
///
/// Within a client, waiters with the same [wait strategy](Self::wait) are served in FIFO order.
/// Clients [take turns](crate::manual::choosing#waiting-and-fairness). Use a
/// [`FairMutex`](crate::FairMutex) for FIFO order across clients.
///
/// # Settings
///
/// Setters consume and return the handle, and never fail. An invalid setting is reported as
/// [`Error::Config`] when you acquire the lock, before any request is sent.
///
/// # Examples
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> leasehold::Result<()> {
/// use std::time::Duration;
///
/// use leasehold::{Client, Error};
///
/// let client = Client::memory();
/// let mutex = client.mutex("lock:orders:42");
/// let guard = mutex.lock().await?;
/// assert!(matches!(mutex.try_lock().await, Err(Error::Busy)));
/// assert!(mutex.try_lock_for(Duration::from_millis(20)).await.is_err());
/// guard.release().await?;
/// let total = mutex.with(async |_lease| 6 * 7).await?;
/// assert_eq!(total, 42);
/// # Ok(())
/// # }
/// ```
///
/// [`fixed_lease`]: Self::fixed_lease
#[doc(alias = "RLock")]
#[doc(alias = "RedissonLock")]
#[doc(alias = "DistributedLock")]
#[derive(Clone)]
pub struct Mutex<O: Order = Unfair> {
    pub(super) options: LockOptions,
    pub(super) kind: Kind,
    order: PhantomData<fn() -> O>,
}

impl<O: Order> Mutex<O> {
    fn with_kind(options: LockOptions, kind: Kind) -> Self {
        let order = PhantomData;
        Self {
            options,
            kind,
            order,
        }
    }

    /// Acquires the lock, waiting until it is available.
    ///
    /// # Errors
    ///
    /// - [`Error::Config`] if the name or a setting is invalid, or if the call would wait forever
    ///   for the lock of an [enclosing call](crate::manual::reentrancy#limits).
    /// - [`Error::Protocol`] if the key contains application data or another kind of lock.
    /// - [`Error::Unavailable`] or [`Error::Timeout`] if the store is unavailable for longer than
    ///   the [outage timeout](Self::outage).
    /// - [`Error::Refused`] if the server rejects the request, for example because an ACL
    ///   permission is missing.
    /// - [`Error::Closed`] if the client is closed.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future does not leak the lock: the client rolls back an in-flight request in
    /// the background. The caller loses its position in the queue.
    ///
    /// # Edge cases
    ///
    /// - If the server is read-only, the call retries until the outage timeout.
    /// - If the server is out of memory, a new call fails immediately. A call that has been waiting
    ///   retries until the outage timeout.
    /// - If the lease expires before the grant arrives, the client releases the lock and retries.
    ///   If it reads a grant after its connection has closed, it sends the acquire again.
    /// - If a fencing token cannot be issued, the call fails without holding the lock.
    /// - If the key already has a longer TTL, it keeps that.
    /// - Another client's lock without a TTL counts as held, and so does any string in the plain
    ///   key format.
    #[doc(alias = "acquire")]
    #[doc(alias = "lockAsync")]
    pub async fn lock(&self) -> Result<MutexGuard> {
        self.acquire(self.options.unbounded_wait())
            .await?
            .ok_or(WAIT_ENDED)
    }

    /// Attempts to acquire the lock without waiting, or fails with [`Error::Busy`] if it is busy.
    ///
    /// To skip your work in that case, use [`optional`](crate::OptionalExtension::optional) or
    /// [`try_with`](Self::try_with).
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`lock`](Self::lock), but retries for the
    /// [call timeout](crate::ClientBuilder::call_timeout) instead of the outage timeout. To fail
    /// as soon as connecting has failed, pass zero to [`try_lock_for`](Self::try_lock_for).
    ///
    /// # Cancel safety
    ///
    /// Same as [`lock`](Self::lock).
    #[doc(alias = "tryLock")]
    #[doc(alias = "try_acquire")]
    pub async fn try_lock(&self) -> Result<MutexGuard> {
        self.acquire(WaitLimit::NO_WAIT).await?.ok_or(Error::Busy)
    }

    /// Waits up to `wait` to acquire the lock, or fails with [`Error::Busy`] if it is still busy.
    ///
    /// The result is `Busy` only if the lock was seen held during the call. A call that times out
    /// behind another waiter of the same client returns that waiter's error, or `Busy` if that
    /// waiter saw the lock held. Otherwise it sends one request itself.
    ///
    /// To limit how long you wait, use `try_lock_for` rather than `tokio::time::timeout` around
    /// `lock`. `try_lock_for` finishes the request that it has in flight, whereas an external
    /// timeout rolls back a grant whose reply is still on its way.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`lock`](Self::lock). If a request gets no reply, the result
    /// is an error other than `Busy`. A request gets up to a second for its reply even if `wait` ends
    /// earlier, so a very short wait still acquires a free lock. It fails earlier if the client
    /// cannot connect. The [protection of held locks](crate::manual::failover) can add a few seconds.
    ///
    /// # Cancel safety
    ///
    /// Same as [`lock`](Self::lock).
    #[doc(alias = "tryLock")]
    #[doc(alias = "lock_timeout")]
    #[doc(alias = "waitTime")]
    pub async fn try_lock_for(&self, wait: Duration) -> Result<MutexGuard> {
        self.acquire(WaitLimit::Timeout(wait))
            .await?
            .ok_or(Error::Busy)
    }

    /// Acquires the lock, runs `work`, and releases the lock.
    ///
    /// `work` receives the [`Lease`], which reports the remaining time and the fencing token. If
    /// the lock is lost, `work` is canceled by dropping its future. Unless the work is safe to
    /// repeat, use [`MutexGuard::run`], which tells canceled work from work that finished without
    /// the lock.
    ///
    /// If the store is down when `work` ends, the release delays the result by up to the call
    /// timeout.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`lock`](Self::lock), and [`Error::Lost`] if the lock is lost
    /// before `work` completes or is found missing on release. An unconfirmed release is not an
    /// error: `work` ran under the lock, and the client finishes the release in the background.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future cancels `work` and releases the lock.
    ///
    /// # Examples
    ///
    /// If `work` returns a `Result`, it is nested inside the result of `with`:
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let client = leasehold::Client::memory();
    /// let import = async |_lease| -> std::io::Result<usize> {
    ///     let text = std::fs::read_to_string("Cargo.toml")?;
    ///     Ok(text.lines().count())
    /// };
    /// let lines = client.mutex("lock:import").with(import).await??;
    /// assert!(lines > 0);
    /// # Ok(())
    /// # }
    /// ```
    #[doc(alias = "with_lock")]
    pub async fn with<T>(&self, work: impl AsyncFnOnce(Lease) -> T) -> Result<T> {
        self.lock().boxed().await?.scope(work).await
    }

    try_with! {
        with:
        pub async fn try_with = try_lock;
        pub async fn try_with_for = try_lock_for;
    }

    setters! {
        /// Sets a fixed lease that is not renewed automatically, like Redisson's `leaseTime`.
        ///
        /// `lease` must be between 10 ms and 100 years. Overrides an earlier [`ttl`](Self::ttl).
        #[doc(alias = "leaseTime")]
        pub fn fixed_lease(..);

        /// Sets the TTL of an automatically renewed lease.
        ///
        /// The client renews the lease every third of the TTL. If the holder crashes, other clients
        /// wait up to one TTL for the lock.
        ///
        /// Defaults to the [client's TTL](crate::ClientBuilder::ttl), normally 30 seconds, and must
        /// be between 150 ms and 100 years. Overrides an earlier
        /// [`fixed_lease`](Self::fixed_lease).
        #[doc(alias = "lockWatchdogTimeout")]
        #[doc(alias = "watchdog")]
        #[doc(alias = "auto_renew")]
        pub fn ttl(..);

        /// Stops renewal once the lock has been held for `longest`.
        ///
        /// The lock is then lost within one TTL. By default there is no limit. `longest` must be
        /// greater than zero, and cannot be combined with [`fixed_lease`](Self::fixed_lease) or
        /// [`owner`](Self::owner).
        pub fn max_hold(..);

        /// Sets the outage timeout: how long [`lock`](Self::lock) retries while the store is
        /// unavailable.
        ///
        /// Defaults to 30 seconds, and must be greater than zero. It does not limit the wait for a
        /// busy lock; use [`try_lock_for`](Self::try_lock_for) for that. After the server has
        /// granted the lock, the call can take 4 seconds to confirm it, even with a shorter limit.
        ///
        /// If the whole process is stopped for more than 5 seconds, as on a laptop that sleeps, that
        /// time does not count. The client needs its
        /// [renewal thread](crate::ClientBuilder::renewal_thread) to notice such a stop.
        #[doc(alias = "outage_timeout")]
        pub fn outage(..);

        /// Adds the label `group` with this value to the wait and hold metrics of this handle.
        ///
        /// Use one value for all locks with the same purpose, such as `orders`, and not the name of
        /// the lock. A client keeps its first 100 values. A handle with a later or an empty one has
        /// no label. The [manual](crate::manual::observing#metrics) lists the metrics.
        pub fn metric_label(..);

        /// Sets whether waiters subscribe to release notifications (the default) or poll.
        #[doc(alias = "getSpinLock")]
        #[doc(alias = "RedissonSpinLock")]
        #[doc(alias = "spin_lock")]
        pub fn wait(..);

        /// Makes the lock reentrant for `owner`.
        ///
        /// If `owner` already holds the lock, acquiring it again succeeds without waiting. Each
        /// acquisition increments the hold count in the store and returns its own guard. The lock
        /// becomes free when the last guard is released.
        ///
        /// All of these guards share one lease, so they lose the lock together. Re-entering never
        /// shortens the lease. Renewal starts with the first acquisition that has no
        /// [`fixed_lease`](Self::fixed_lease), and continues until the last release.
        ///
        /// Acquiring fails with [`Error::Config`] if `owner` belongs to another client, or if the
        /// handle uses [`max_hold`](Self::max_hold) or [`Wire::Plain`].
        ///
        /// Nested acquisitions share one hold ID, and each outermost acquisition generates a new
        /// one. After a loss, the owner's next `lock()` acquires the lock anew.
        ///
        /// Concurrent calls of one owner never find the lock busy because of each other, even if
        /// one is canceled or no longer polled. They take one round trip each, in order, even if
        /// that exceeds their timeouts.
        ///
        /// The client sends one increment or decrement at a time, in the background for a dropped
        /// guard. After a lost reply, it checks the count before the next update.
        ///
        /// # Examples
        ///
        /// ```
        /// # #[tokio::main(flavor = "current_thread")]
        /// # async fn main() -> leasehold::Result<()> {
        /// let client = leasehold::Client::memory();
        /// let owner = client.owner();
        /// let mutex = client.mutex("lock:orders:42").owner(&owner);
        /// let outer = mutex.lock().await?;
        /// let inner = mutex.lock().await?; // same owner, so this does not wait
        /// assert_eq!(mutex.hold_count(&owner).await?, 2);
        /// inner.release().await?;
        /// assert!(mutex.is_held_by(&owner).await?);
        /// outer.release().await?;
        /// assert!(!mutex.is_locked().await?);
        /// # Ok(())
        /// # }
        /// ```
        #[doc(alias = "reentrant")]
        #[doc(alias = "threadId")]
        pub fn owner(..);

        /// Requests a fencing token with each acquisition.
        ///
        /// [`MutexGuard::token`] returns the [`Token`](crate::Token), which is greater than all
        /// earlier tokens of this lock. Enable fencing in every program that uses the lock: other
        /// holders get no token, so their writes cannot be fenced.
        ///
        /// Tokens keep increasing even after the server loses data, unless its clock is also set
        /// back to before the lost tokens were issued. See
        /// [`manual::fencing`](crate::manual::fencing).
        #[doc(alias = "RFencedLock")]
        #[doc(alias = "getFencedLock")]
        #[doc(alias = "lockAndGetToken")]
        #[doc(alias = "tryLockAndGetToken")]
        pub fn fenced(..);

        /// Makes the fencing token counter expire `ttl` after it last issued a token.
        ///
        /// Defaults to a day, except that a counter which exists without a TTL keeps none.
        /// After it has expired, the next token comes from the store's clock.
        ///
        /// Requires [`fenced`](Self::fenced). `ttl` must be between 1 s and 100 years, and may be
        /// shorter than the time for which the lock is held.
        ///
        /// A holder keeps its token, also when it reenters the lock. If a token is ahead of the
        /// store's clock, the TTL starts only when the clock has passed it. A `MultiLock` uses the
        /// setting of each member.
        ///
        /// - **The TTL is the clock error that you tolerate.** Once the counter has expired, tokens
        ///   decrease if the clock is set back by more than the TTL, or a new master's clock is
        ///   that far behind. Prefer hours to seconds.
        /// - **Do not share such a lock with Redisson's `RFencedLock`.** It restarts an expired
        ///   counter at 1, so the resource rejects its tokens until a Leasehold client acquires the
        ///   lock again. Use [`keep_keys`](Self::keep_keys) instead.
        /// - **Of different TTLs, the one that ends last applies.** A client with [`keep_keys`](Self::keep_keys),
        ///   or of release 0.1.6 without this setting, makes the counter permanent, unless that is ahead of the clock.
        ///   Tokens keep increasing in each case.
        /// - **An expiring counter can be lost early.** A `volatile-*` eviction policy can evict
        ///   it, and the local store drops it at a reboot. That counts as
        ///   [data loss](crate::manual::fencing#limitations). The local store's default cleanup
        ///   does not depend on the clock, so prefer it there.
        ///
        /// The local store needs no TTL, and has none by default. Once it stores more than 128 lock names, it deletes
        /// the counters of free locks and remembers only the highest deleted token. The next token
        /// of each of those locks is above that number.
        pub fn token_ttl(..);

        /// Keeps the fencing token counter forever, instead of for a day after its last token.
        ///
        /// Set this in every Leasehold client of a lock that Redisson's `RFencedLock` uses too. That restarts an
        /// expired counter at 1, so the resource would reject its tokens. Overrides an earlier
        /// [`token_ttl`](Self::token_ttl).
        #[doc(alias = "persist")]
        pub fn keep_keys(..);
    }

    pub(crate) fn configure(mut self, set: impl Fn(&mut LockOptions)) -> Self {
        set(&mut self.options);
        self
    }

    /// Returns the name of the lock, without the client's prefix.
    #[doc(alias = "getName")]
    #[must_use]
    pub fn name(&self) -> &str {
        &self.options.name
    }

    /// Releases the lock regardless of its holder, and returns `true` if it was held.
    ///
    /// This wakes a waiter. Two critical sections may overlap until the previous holder has
    /// [detected the loss](crate::manual::leases_and_loss#detecting-a-loss) and stopped.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Protocol`], and leaves the key unchanged, if the key is not a mutex in this
    /// handle's [key format](Mutex::wire). The plain format treats any string of up to 1 KiB as a
    /// lock.
    ///
    /// After [`Error::Timeout`], the request may have executed or may still execute. The client
    /// does not retry it, because a retry could release the next holder's lock.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the lock may or may not be released.
    #[doc(alias = "forceUnlock")]
    pub async fn force_unlock(&self) -> Result<bool> {
        admin::force_unlock(&self.options.engine, self.kind, &self.options.key()?).await
    }

    /// Returns `true` if any client currently holds the lock.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`status`](Self::status).
    #[doc(alias = "isLocked")]
    pub async fn is_locked(&self) -> Result<bool> {
        Ok(!self.options.inspect(self.kind).await?.holds.is_empty())
    }

    /// Queries the store and returns `true` if `who`, a [`HoldId`] or [`Owner`], holds the lock.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`status`](Self::status), and [`Error::Config`] if the owner
    /// belongs to another client.
    #[doc(alias = "isHeldByCurrentThread")]
    #[doc(alias = "isHeldByThread")]
    pub async fn is_held_by(&self, who: &impl Identity) -> Result<bool> {
        Ok(self.hold_count(who).await? > 0)
    }

    /// Queries the store for the reentrant hold count of `who`, a [`HoldId`] or [`Owner`].
    ///
    /// Returns 0 if `who` does not hold the lock.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`is_held_by`](Self::is_held_by).
    #[doc(alias = "getHoldCount")]
    pub async fn hold_count(&self, who: &impl Identity) -> Result<u64> {
        let hold = self.options.hold_id(self.kind, who)?;
        let mut holds = self.options.inspect(self.kind).await?.holds.into_iter();
        let held = holds.find(|entry| Some(&entry.id) == hold.as_ref());
        Ok(held.map_or(0, |holder| holder.count))
    }

    /// Takes over a lock that another process, or an earlier run, acquired with the ID `hold`.
    ///
    /// This client then renews the lease with this handle's settings and reports its loss.
    /// Releasing the guard frees the lock regardless of its hold count. With a
    /// [`fixed_lease`](Self::fixed_lease), the client only verifies the hold: the lock keeps its
    /// remaining TTL and can be [extended].
    ///
    /// Adopting never shortens the lease in the store, because the previous holder may rely on its
    /// deadline. If this client crashes, the lock stays busy until the longest lease ends.
    ///
    /// Adopting does not exclude other adopters: every client that adopts the same ID holds the
    /// lock, until one releases it. Deliver the ID to one receiver, or have the receivers take a
    /// second lock.
    ///
    /// The previous holder should [forget] its guard; if it releases the lock instead, this client
    /// loses it. Only the previous holder knows the fencing token, so pass any token along with the
    /// hold ID.
    ///
    /// Leasehold never reuses a hold ID, but Redisson uses the same ID each time a Java thread
    /// acquires the lock. If you adopt a Redisson lock, a release or renewal that is retried after
    /// a lost reply can release or extend that thread's next acquisition.
    ///
    /// On the local store, a lock that is bound to another process stays bound to it, and is
    /// released as soon as that process exits. An unbound lock depends only on its TTL and this
    /// client's renewals.
    ///
    /// # Errors
    ///
    /// - [`Error::Lost`] if `hold` does not hold the lock, or if
    ///   [crash recovery](crate::manual::crash_recovery) has begun to release it.
    /// - [`Error::Config`] if a setting is invalid, the handle has an [`owner`](Self::owner) or is
    ///   [`fenced`](Self::fenced), or this client already manages `hold`.
    /// - Another [`Error`] if the request fails.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the previous holder keeps the lock. The lease may have been
    /// renewed once, and crash recovery may leave the lock to its TTL.
    ///
    /// # Examples
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> leasehold::Result<()> {
    /// # let memory = leasehold::Memory::new();
    /// # let first = leasehold::Client::builder().memory(&memory);
    /// # let second = leasehold::Client::builder().memory(&memory);
    /// let hold = first.mutex("lock:import").lock().await?.forget(); // send to another process
    /// let guard = second.mutex("lock:import").adopt(hold).await?;
    /// guard.release().await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// [extended]: MutexGuard::extend
    /// [forget]: MutexGuard::forget
    #[doc(alias = "take_over")]
    pub async fn adopt(&self, hold: HoldId) -> Result<MutexGuard> {
        self.options.check_adoptable()?;
        let adopted = engine::adopt(&self.options.engine, &self.request()?, hold).await?;
        Ok(MutexGuard::new(adopted))
    }

    /// Returns the remaining TTL of the lock, or `None` if it is free or has no expiry.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`status`](Self::status).
    #[doc(alias = "remainTimeToLive")]
    #[doc(alias = "PTTL")]
    pub async fn remaining(&self) -> Result<Option<Duration>> {
        Ok(self.options.inspect(self.kind).await?.remaining)
    }

    /// Returns the lock's holder and remaining TTL, or `None` if it is free.
    ///
    /// For a [`FairMutex`](crate::FairMutex), the status includes the waiters, and is also returned
    /// when the lock has waiters but no holder.
    ///
    /// A second, best-effort request reads the holder's client record (host, PID and so on). If it
    /// fails, those [`Holder`] fields are `None`.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Protocol`] if the key is not a mutex in this handle's
    /// [key format](Mutex::wire), or another [`Error`] if the request fails.
    pub async fn status(&self) -> Result<Option<Status>> {
        if self.kind == Kind::Fair {
            let kinds = [LockKind::Mutex, LockKind::Fair];
            return Status::read_expecting(&self.options, &kinds).await;
        }
        Status::read_as(&self.options, self.kind).await
    }

    /// Returns the lock's holders and their client details, or an empty list if it is free.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`status`](Self::status).
    ///
    /// # Examples
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> leasehold::Result<()> {
    /// use leasehold::{Client, Memory};
    ///
    /// let client = Client::builder().label("nightly").memory(&Memory::new());
    /// let mutex = client.mutex("lock:report");
    /// let guard = mutex.lock().await?;
    /// for holder in mutex.holders().await? {
    ///     assert_eq!(&holder.hold, guard.hold_id());
    ///     assert_eq!(holder.pid, Some(std::process::id()));
    ///     assert_eq!(holder.label.as_deref(), Some("nightly"));
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub async fn holders(&self) -> Result<Vec<Holder>> {
        let status = self.status().await?;
        Ok(status.map_or_else(Vec::new, |status| status.holders))
    }

    async fn acquire(&self, limit: WaitLimit) -> Result<Option<MutexGuard>> {
        let hold = self.options.acquire(&self.request()?, limit).await?;
        Ok(hold.map(MutexGuard::new))
    }

    /// Checks every setting.
    pub(super) fn request(&self) -> Result<AcquireRequest> {
        if self.kind == Kind::Plain && self.options.owner.is_some() {
            return Err(Error::invalid(
                &["owner", "wire"],
                "`owner` cannot be used with the plain key format, which stores no hold count; \
                 remove `owner`, or set `Wire::Redisson` on every handle of this lock",
            ));
        }
        self.options.request(self.kind)
    }
}

impl Mutex {
    pub(crate) fn new(engine: Arc<Engine>, name: &str) -> Self {
        let (kind, fenced) = engine.mutex_defaults();
        let mut options = LockOptions::new(engine, name);
        options.fenced = fenced;
        Self::with_kind(options, kind)
    }

    /// Sets the key format, which determines the other libraries that can share this lock.
    ///
    /// Defaults to the [client's format](crate::ClientBuilder::wire). All clients of a lock must use
    /// the same one.
    ///
    /// # Examples
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> leasehold::Result<()> {
    /// use leasehold::{Client, Wire};
    ///
    /// let client = Client::memory();
    /// // SET lock:orders:42 TOKEN NX PX 30000
    /// let guard = client.mutex("lock:orders:42").wire(Wire::Plain).lock().await?;
    /// guard.release().await?;
    /// # Ok(())
    /// # }
    /// ```
    #[doc(alias = "key_format")]
    #[doc(alias = "SETNX")]
    #[must_use]
    pub fn wire(mut self, wire: Wire) -> Self {
        self.kind = Kind::of_mutex(wire);
        self
    }

    /// Keeps the lock busy for at least `shortest` after each acquisition.
    ///
    /// An earlier release returns at once, and the store keeps the key for the remaining time, so
    /// the process may exit. The minimum also applies if the process crashes. See
    /// [`manual::jobs`](crate::manual::jobs#minimum-hold-time).
    ///
    /// Defaults to zero, and must be at most 100 years. It cannot be combined with
    /// [`owner`](Self::owner), [`adopt`](Self::adopt) or a [`MultiLock`](crate::MultiLock).
    ///
    /// Waiters acquire the lock when the minimum ends, including those of other libraries. The lock
    /// is freed at once if the acquire is canceled before it returns a guard, if the lock is
    /// force-unlocked, or if a client that adopted it releases it. On the local store, a reboot
    /// frees it.
    ///
    /// The minimum does not extend the lease: a guard with a shorter `fixed_lease` still loses the
    /// lock when that ends. After an early release, the lock's status shows the hold ID with a
    /// negative number, such as `UUID:-7`.
    ///
    /// # Examples
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> leasehold::Result<()> {
    /// use std::time::Duration;
    ///
    /// let client = leasehold::Client::memory();
    /// let mutex = client.mutex("lock:report").min_hold(Duration::from_secs(60));
    /// mutex.lock().await?.release().await?;
    /// assert!(matches!(mutex.try_lock().await, Err(leasehold::Error::Busy)));
    /// # Ok(())
    /// # }
    /// ```
    #[doc(alias = "lockAtLeastFor")]
    #[must_use]
    pub fn min_hold(mut self, shortest: Duration) -> Self {
        self.options.min_hold = shortest;
        self
    }
}

impl Mutex<Fair> {
    pub(crate) fn fair(engine: Arc<Engine>, name: &str) -> Self {
        Self::with_kind(LockOptions::new(engine, name), Kind::Fair)
    }

    /// Sets the waiter TTL: how long a waiter keeps its queue position without a heartbeat.
    ///
    /// Defaults to 5 seconds, and must be between 150 ms and one hour. If the first waiter crashes,
    /// it can delay the others by up to four thirds of the waiter TTL.
    ///
    /// The client sends heartbeats every third of the waiter TTL and at least every 2 seconds,
    /// except for a waiter whose turn has come. A waiting future that is no longer polled therefore
    /// also loses its position. With [`Wait::Poll`](crate::Wait::Poll), the poll interval must not
    /// exceed one third of the waiter TTL.
    ///
    /// If the connection stalls, the renewal thread has two fifths of the waiter TTL to provide
    /// another one for the heartbeats. But the acquire of a waiter whose turn has come stays on the
    /// stalled one, so only a waiter TTL of at least four response timeouts keeps every position.
    /// The default is shorter than that.
    ///
    /// # Redisson clients
    ///
    /// Redisson clients do not see the heartbeats. They skip a crashed Leasehold waiter after six
    /// times the waiter TTL (30 seconds by default), or up to five minutes later if it was queued
    /// behind a Redisson waiter. They also evict a live waiter if their clock is ahead by five
    /// times the waiter TTL.
    #[doc(alias = "waiter_ttl")]
    #[doc(alias = "fairLockWaitTimeout")]
    #[must_use]
    pub fn keep_place(mut self, longest: Duration) -> Self {
        self.options.waiter_ttl = longest;
        self
    }
}

impl<O: Order> fmt::Debug for Mutex<O> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let fair = self.kind == Kind::Fair;
        let kind = if fair { "FairMutex" } else { "Mutex" };
        self.options.fmt_handle(kind, f)
    }
}
