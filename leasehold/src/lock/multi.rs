//! A group of locks that are acquired and released together.

mod guard;
mod member;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use super::options::{Handle, Length};
use super::{Lease, Mutex};
use crate::engine::{Engine, multi};
use crate::error::{Error, Result};
use crate::model::Wait;

pub use guard::{MultiGuard, MultiHold};
pub use member::Member;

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
/// Mutexes on one client are acquired in a single atomic request if they use the hash key format,
/// have the same lease and wait settings, and have neither fencing nor an owner. On Redis Cluster
/// they must also be in the same hash slot, and on the local store they must share a hash tag.
///
/// Otherwise, the `MultiLock` waits for one lock while holding none, then tries to acquire the
/// rest. If one is busy, it releases the locks it has acquired and starts over. It therefore cannot
/// deadlock with callers that list the same locks in another order or acquire them individually.
///
/// # Losing a lock
///
/// If any lock is lost, the guard's [lease](MultiGuard::lease) reports the loss and the remaining
/// locks are released immediately.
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
/// assert!(client.mutex("lock:account:7").try_lock().await?.is_none());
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

    /// Sets a fixed lease: every lock expires after `lease` and is not renewed.
    ///
    /// See [`Mutex::fixed_lease`].
    #[doc(alias = "leaseTime")]
    #[must_use]
    pub fn fixed_lease(self, lease: Duration) -> Self {
        self.each(|handle| handle.lease = Length::Fixed(lease))
    }

    /// Sets the TTL of every lock and enables automatic renewal.
    ///
    /// See [`Mutex::ttl`].
    #[must_use]
    pub fn ttl(self, ttl: Duration) -> Self {
        self.each(|handle| handle.lease = Length::Renewed(ttl))
    }

    /// Sets the maximum time for which the locks are renewed.
    ///
    /// See [`Mutex::max_hold`].
    #[must_use]
    pub fn max_hold(self, longest: Duration) -> Self {
        self.each(|handle| handle.max_hold = Some(longest))
    }

    /// Sets how long [`lock`](Self::lock) keeps retrying while a store is unreachable.
    ///
    /// Defaults to 30 s.
    #[doc(alias = "outage_timeout")]
    #[must_use]
    pub fn outage(self, longest: Duration) -> Self {
        self.each(|handle| handle.outage = longest)
    }

    /// Sets whether waiters rely on notifications or poll the store.
    ///
    /// See [`Mutex::wait`].
    #[must_use]
    pub fn wait(self, wait: Wait) -> Self {
        self.each(|handle| handle.polling = wait.backoff())
    }

    fn each(mut self, set: impl Fn(&mut Handle)) -> Self {
        self.members
            .iter_mut()
            .for_each(|member| set(member.handle_mut()));
        self
    }

    /// Acquires all locks, waiting until they are available.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Config`] if there are no members, or if a lock is listed twice with
    /// different settings or through two clients of the same store. See [`Mutex::lock`] for other
    /// errors.
    ///
    /// # Cancel safety
    ///
    /// This method is cancel safe. If the future is dropped, any locks acquired so far are released
    /// in the background.
    #[doc(alias = "acquire")]
    pub async fn lock(&self) -> Result<MultiGuard> {
        let taken = self.take(None).await?;
        taken.ok_or(Error::Closed(
            "the wait ended before the locks were acquired",
        ))
    }

    /// Tries to acquire all locks without waiting. Returns `None` if any of them is busy.
    ///
    /// # Errors
    ///
    /// See [`lock`](Self::lock). Each client's call timeout applies instead of the outage timeout.
    ///
    /// # Cancel safety
    ///
    /// See [`lock`](Self::lock).
    #[doc(alias = "tryLock")]
    pub async fn try_lock(&self) -> Result<Option<MultiGuard>> {
        self.take(Some(Duration::ZERO)).await
    }

    /// Acquires all locks, waiting up to `wait`. Returns `None` on timeout.
    ///
    /// # Errors
    ///
    /// See [`lock`](Self::lock). If a store is still unreachable when `wait` elapses, this method
    /// returns an error instead of `None`.
    ///
    /// # Cancel safety
    ///
    /// See [`lock`](Self::lock).
    #[doc(alias = "lock_timeout")]
    pub async fn try_lock_for(&self, wait: Duration) -> Result<Option<MultiGuard>> {
        self.take(Some(wait)).await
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
        let guard = self.lock().await?;
        guard.lease().scope(work, guard.release()).await
    }

    async fn take(&self, wait: Option<Duration>) -> Result<Option<MultiGuard>> {
        let members = self.members.iter().map(|member| member.validate(wait));
        let holds = multi::acquire(members.collect::<Result<_>>()?).await?;
        Ok(holds.map(MultiGuard::new))
    }
}

impl fmt::Debug for MultiLock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = self.members.iter().map(|member| &member.handle().name);
        let names: Vec<_> = names.collect();
        f.debug_tuple("MultiLock").field(&names).finish()
    }
}
