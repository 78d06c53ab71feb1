//! A group of locks that are acquired and released together.

use std::fmt;
use std::fs::File;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;

use super::fair::FairMutex;
use super::lease::Lease;
use super::mutex::Mutex;
use super::options::{LockOptions, WAIT_ENDED};
use super::outcome::{Scoped, WorkOutcome};
use super::rw_lock::RwLock;
use super::setters::setters;
use super::try_with::try_with;
use crate::engine::multi::{self, MultiHolds};
use crate::engine::{Engine, Kind, OwnedHold, WaitLimit};
use crate::error::{Error, Result};
use crate::model::lease::LeaseState;
use crate::model::{HoldId, Token};

/// A group of locks that are acquired together: the caller gets all of them or none.
///
/// # When not to use it
///
/// A single lock that covers all the resources is simpler and faster, if every caller can use it. A
/// `MultiLock` also adds no fault tolerance, because it needs the server of every member. For one
/// lock that survives a server failure, use [`RedLock`](crate::RedLock).
///
/// # Members
///
/// [`Client::multi_lock`](crate::Client::multi_lock) creates a group of mutexes from their names.
/// [`MultiLock::of`] combines existing handles, which can have different clients, lock types and
/// settings; see [`Member`].
///
/// A lock that is listed twice on the same client is acquired once. Two clients of the same store
/// are separate holders, so listing an exclusive lock through both can never succeed. Acquisition
/// returns [`Error::Config`] when it detects this.
///
/// # Deadlock avoidance
///
/// Up to 1,000 mutexes on one client are acquired in one atomic request if they use the hash format,
/// have the same lease and wait settings, and have neither fencing nor an owner. On Redis Cluster
/// they must also be in the same hash slot. They must share a hash tag on the local store, and if
/// the replies to `HELLO`, `ROLE` and `CLIENT INFO` do not rule out a
/// [proxy](crate::manual::services#proxies).
///
/// Otherwise, the `MultiLock` waits for one lock while holding none, then tries the rest in
/// growing batches of up to 1,000. If one stays busy, it releases the locks it has acquired and starts over. It therefore cannot
/// deadlock with callers that list the same locks in another order or acquire them individually.
///
/// # Losing a lock
///
/// If any lock is lost, the guard's [lease](MultiGuard::lease) reports the loss. The other locks
/// stay held until the guard is released or dropped.
///
/// # Fairness
///
/// A `MultiLock` is not fair. It normally succeeds when all its locks are free at the same time. If
/// contention prevents that, later attempts keep the locks acquired so far while waiting up to 2 s
/// for each lock that comes later in name order. It joins the queue of a
/// [`FairMutex`](crate::FairMutex) only while waiting for that member, and rejoins at the back on
/// each attempt.
///
/// # Reentrancy
///
/// A member is reentrant if its handle has an [owner](Mutex::owner).
///
/// # Examples
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> leasehold::Result<()> {
/// let client = leasehold::Client::memory();
/// let accounts = client.multi_lock(["lock:account:7", "lock:account:3"]);
/// let guard = accounts.lock().await?;
/// assert!(client.mutex("lock:account:3").is_locked().await?);
/// assert!(matches!(client.mutex("lock:account:7").try_lock().await, Err(leasehold::Error::Busy)));
/// guard.release().await?;
/// let moved = accounts.with(async |_lease| 100).await?;
/// assert_eq!(moved, 100);
/// # Ok(())
/// # }
/// ```
#[doc(alias("RedissonMultiLock", "lock_all"))]
#[derive(Clone)]
pub struct MultiLock {
    members: Vec<Member>,
}

impl MultiLock {
    pub(crate) fn new(engine: &Arc<Engine>, names: impl Iterator<Item: AsRef<str>>) -> Self {
        Self::of(names.map(|name| Mutex::new(Arc::clone(engine), name.as_ref())))
    }

    /// Creates a `MultiLock` from existing handles, each of which keeps its settings.
    ///
    /// # Examples
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> leasehold::Result<()> {
    /// use leasehold::{Client, MultiLock};
    ///
    /// let (east, west) = (Client::memory(), Client::memory());
    /// let both = MultiLock::of([east.mutex("lock:stock").fenced(), west.mutex("lock:orders")]);
    /// let guard = both.lock().await?;
    /// assert!(guard.holds().iter().any(|hold| hold.token.is_some()));
    /// guard.release().await?;
    /// # Ok(())
    /// # }
    /// ```
    #[doc(alias = "getMultiLock")]
    #[must_use]
    pub fn of(members: impl IntoIterator<Item: Into<Member>>) -> Self {
        let members = members.into_iter().map(Into::into).collect();
        Self { members }
    }

    /// Acquires all locks, waiting until they are available.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Config`] if there are no members, or if a lock is listed twice with
    /// different settings or through two clients of the same store. Returns [`Error::Unavailable`]
    /// if a fixed lease keeps expiring before the last lock is acquired. See [`Mutex::lock`] for
    /// other errors.
    ///
    /// # Cancel safety
    ///
    /// This method is cancel safe. If the future is dropped, any locks acquired so far are released
    /// in the background.
    #[doc(alias = "acquire")]
    pub async fn lock(&self) -> Result<MultiGuard> {
        let guard = self.acquire(None).await?;
        guard.ok_or(WAIT_ENDED)
    }

    /// Tries to acquire all locks without waiting. Fails with [`Error::Busy`] if any of them is busy.
    ///
    /// The members are tried concurrently, so a call that fails can briefly hold any of the free ones,
    /// including those after the busy one in name order. Other callers may then find those busy.
    ///
    /// # Errors
    ///
    /// See [`lock`](Self::lock). Each client's call timeout applies instead of the outage timeout.
    ///
    /// # Cancel safety
    ///
    /// See [`lock`](Self::lock).
    #[doc(alias = "tryLock")]
    pub async fn try_lock(&self) -> Result<MultiGuard> {
        self.acquire(Some(WaitLimit::NO_WAIT))
            .await?
            .ok_or(Error::Busy)
    }

    /// Acquires all locks, waiting up to `wait`. Fails with [`Error::Busy`] if a lock is still busy by then.
    ///
    /// Free locks are acquired however short `wait` is, so the call can take longer than `wait` by
    /// the time of one attempt, including the release of the locks that the attempt acquired.
    ///
    /// # Errors
    ///
    /// See [`lock`](Self::lock). If a store is still unreachable when `wait` elapses, this method
    /// returns an error other than `Busy`.
    ///
    /// # Cancel safety
    ///
    /// See [`lock`](Self::lock).
    #[doc(alias = "lock_timeout")]
    pub async fn try_lock_for(&self, wait: Duration) -> Result<MultiGuard> {
        self.acquire(Some(WaitLimit::Timeout(wait)))
            .await?
            .ok_or(Error::Busy)
    }

    /// Acquires all locks, runs `work`, and releases the locks.
    ///
    /// `work` is canceled if any of the locks is lost. See [`Mutex::with`].
    ///
    /// # Errors
    ///
    /// Returns [`Error::Lost`] if a lock was lost before `work` finished, or was no longer held at
    /// release. See [`lock`](Self::lock) for other errors.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future cancels `work` and releases the locks.
    pub async fn with<T>(&self, work: impl AsyncFnOnce(Lease) -> T) -> Result<T> {
        self.lock().await?.scope(work).await
    }

    try_with! {
        with:
        pub async fn try_with = try_lock;
        pub async fn try_with_for = try_lock_for;
    }

    setters! {
        /// Sets a fixed lease: every lock expires after `lease` and is not renewed.
        ///
        /// See [`Mutex::fixed_lease`].
        #[doc(alias = "leaseTime")]
        pub fn fixed_lease(..);

        /// Sets the TTL of every lock and enables automatic renewal.
        ///
        /// See [`Mutex::ttl`].
        pub fn ttl(..);

        /// Sets the maximum time for which the locks are renewed.
        ///
        /// See [`Mutex::max_hold`].
        pub fn max_hold(..);

        /// Sets how long [`lock`](Self::lock) keeps retrying while a store is unreachable.
        ///
        /// Defaults to 30 s.
        #[doc(alias = "outage_timeout")]
        pub fn outage(..);

        /// Adds the label `group` with this value to the wait and hold metrics of this handle.
        ///
        /// It replaces the labels of the members. Without it, the mutexes that share a request all
        /// have the label of the first. See [`Mutex::metric_label`].
        pub fn metric_label(..);

        /// Sets whether waiters rely on notifications or poll the store.
        ///
        /// See [`Mutex::wait`].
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

    pub(crate) fn configure(mut self, set: impl Fn(&mut LockOptions)) -> Self {
        for member in &mut self.members {
            set(member.options_mut());
        }
        self
    }

    async fn acquire(&self, wait: Option<WaitLimit>) -> Result<Option<MultiGuard>> {
        let members = self.members.iter().map(|member| member.validate(wait));
        let holds = multi::acquire(members.collect::<Result<_>>()?).await?;
        Ok(holds.map(MultiGuard::new))
    }
}

impl fmt::Debug for MultiLock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = self.members.iter().map(|member| &member.options().name);
        let names: Vec<_> = names.collect();
        f.debug_tuple("MultiLock").field(&names).finish()
    }
}

/// One of the locks in a [`MultiLock`](super::MultiLock).
///
/// Each variant wraps a lock handle, which keeps its own settings.
///
/// # Examples
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> leasehold::Result<()> {
/// use leasehold::{Client, Member, MultiLock};
///
/// let client = Client::memory();
/// let (prices, stock) = (client.rw_lock("lock:prices"), client.rw_lock("lock:stock"));
/// let sale = MultiLock::of([
///     Member::Read(prices.clone()),
///     Member::Write(stock.clone()),
///     Member::Fair(client.fair_mutex("lock:checkout")),
/// ]);
/// let guard = sale.lock().await?;
/// assert!(prices.try_read().await.is_ok());
/// assert!(matches!(stock.try_read().await, Err(leasehold::Error::Busy)));
/// guard.release().await?;
/// # Ok(())
/// # }
/// ```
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
    fn options(&self) -> &LockOptions {
        match self {
            Self::Mutex(mutex) => &mutex.options,
            Self::Fair(mutex) => &mutex.options,
            Self::Read(lock) | Self::Write(lock) => &lock.options,
        }
    }

    fn options_mut(&mut self) -> &mut LockOptions {
        match self {
            Self::Mutex(mutex) => &mut mutex.options,
            Self::Fair(mutex) => &mut mutex.options,
            Self::Read(lock) | Self::Write(lock) => &mut lock.options,
        }
    }

    /// Validates the settings for a call that waits up to `wait`, or without limit.
    fn validate(&self, wait: Option<WaitLimit>) -> Result<multi::Member> {
        let options = self.options();
        if !options.min_hold.is_zero() {
            return Err(Error::invalid(
                &["min_hold"],
                format!(
                    "lock {:?} has `min_hold` set, which a MultiLock does not support; remove it, \
                     or acquire the lock separately",
                    options.name
                ),
            ));
        }
        let request = match self {
            Self::Mutex(mutex) => mutex.request()?,
            Self::Fair(mutex) => mutex.request()?,
            Self::Read(_) => options.request(Kind::Read)?,
            Self::Write(lock) => {
                if wait.is_none() {
                    lock.check_upgrade()?;
                }
                options.request(Kind::Write)?
            }
        };
        Ok(multi::Member {
            engine: Arc::clone(&options.engine),
            request,
            limit: wait.unwrap_or_else(|| options.unbounded_wait()),
        })
    }
}

/// A guard that holds every lock of a [`MultiLock`](super::MultiLock) and releases them when
/// dropped.
///
/// If any lock is lost, the whole guard is lost, and the caller must stop the protected work. The
/// other locks stay held until the guard is released or dropped. See [`Guard`](crate::guard::Guard) for the guarantees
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
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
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
    fn new(owned: Vec<OwnedHold>) -> Self {
        let describe = |owned: &OwnedHold| MultiHold {
            name: owned.name().to_owned(),
            hold: owned.hold().id().clone(),
            token: owned.hold().token(),
        };
        let holds: Vec<_> = owned.iter().map(describe).collect();
        let token = |hold: &MultiHold| hold.token.map(|token| (hold.name.clone(), token));
        let tokens = holds.iter().filter_map(token).collect();
        let owned = MultiHolds::new(owned);
        let lease = Lease::from_members(owned.leases(), tokens);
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
    /// Returns [`Error::Lost`] if any lock had already been lost. Otherwise returns the first
    /// release error, in order of lock name.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the clients complete the release in the background.
    #[doc(alias = "unlock")]
    pub async fn release(self) -> Result<()> {
        self.owned.release().await
    }

    /// Extends the fixed lease of every lock so that it lasts for at least `lease` from now. After
    /// an error, some of them may be extended.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`MutexGuard::extend`](crate::MutexGuard::extend).
    ///
    /// # Cancel safety
    ///
    /// Same as [`MutexGuard::extend`](crate::MutexGuard::extend).
    pub async fn extend(&self, lease: Duration) -> Result<()> {
        self.owned.extend(lease).await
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

    /// Returns the current state of the lease.
    #[must_use]
    pub fn state(&self) -> LeaseState {
        self.lease().state()
    }

    /// Runs `work`, canceling it if any of the locks is lost.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Lost`] if a lock is lost before `work` finishes.
    pub fn while_held<T>(&self, work: impl Future<Output = T>) -> impl Future<Output = Result<T>> {
        self.lease().limit(work)
    }

    /// Runs `work`, releases the locks, and reports whether `work` finished and a lock was lost.
    ///
    /// See [`Guard::run`](crate::guard::Guard::run).
    ///
    /// # Cancel safety
    ///
    /// Dropping the future cancels `work` and releases the locks.
    pub async fn run<T>(self, work: impl AsyncFnOnce(Lease) -> T) -> WorkOutcome<T> {
        self.lease()
            .run(work, self.release().boxed(), |scoped| scoped.outcome)
            .await
    }

    fn scope<T>(self, work: impl AsyncFnOnce(Lease) -> T) -> impl Future<Output = Result<T>> {
        self.lease().run(work, self.release(), Scoped::into_result)
    }

    /// Consumes the guard without releasing the locks, and returns their names and hold IDs.
    ///
    /// Renewal stops and each lock expires independently, as with
    /// [`Guard::forget`](crate::guard::Guard::forget).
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
