//! The Redlock algorithm: one lock held on a majority of independent servers.

use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;

use super::LeaseMode;
use super::lease::Lease;
use super::mutex::Mutex;
use super::options::{LockOptions, WAIT_ENDED};
use super::outcome::{Scoped, WorkOutcome};
use super::setters::setters;
use super::status::Status;
use super::try_with::try_with;
use crate::engine::WaitLimit;
use crate::engine::redlock::{self, Node, Nodes, QuorumHold};
use crate::error::{Answer, Error, Result};
use crate::model::lease::LeaseState;
use crate::model::{ClientId, HoldId, Token, Ttl, Wire, grace, majority};

type ServerStatus = (Answer, Option<Status>);

const MAX_SERVERS: usize = 9;
const DEFAULT_MAX_TTL: Duration = Ttl::DEFAULT.as_duration();

/// A lock that is held on a majority of independent servers and tolerates failure of the rest.
///
/// This type implements the [Redlock] algorithm, with automatic renewal, protection against server
/// restarts and optional fencing tokens.
///
/// # When not to use it
///
/// If the lock only avoids duplicate work, a [`Mutex`] on one server is simpler and faster. If two
/// concurrent holders could corrupt data, a lease is not sufficient on any number of servers: the
/// resource must reject stale writes by checking a [fencing token](Self::fenced). One master with
/// synchronous replicas and automatic failover is also easier to operate than five independent
/// servers. See the [guarantees](crate::manual::guarantees).
///
/// # Servers
///
/// Pass one client per server, for 1 to 9 servers that do not replicate each other. Prefer an odd
/// number: four servers tolerate no more failures than three. Every process that uses a lock name
/// must use the same set of servers. List them in the same order too, so that concurrent
/// [`try_lock`](Self::try_lock) calls can break a tie.
///
/// Two clients of the same server and database are an error. Two databases of one server are
/// accepted with a [warning](crate::StoreUrl#warnings), because they fail together. To recognize
/// one server under two addresses, one acquisition per client waits up to 250 ms for a server
/// that replies later than the others.
///
/// # Restarts
///
/// A restarted server may have lost locks that are still held. A server therefore does not count
/// toward the quorum until it has been up for [`longest_lease`](Self::longest_lease) (30 s by
/// default), even on its first start. A server that persists every write before replying
/// (`appendonly yes` and `appendfsync always`) counts immediately. If a server reports no usable
/// uptime, each client waits that long after it has connected.
///
/// # Clocks
///
/// The lock is valid as long as its leases on a majority of the servers are valid. Each lease has
/// the same clock drift margin as that of a [`Mutex`]. If a server's clock jumps forward, the lock
/// can expire early on that server. A second client can then acquire the lock if those servers,
/// together with the servers that never granted it, form a majority.
///
/// # Fairness
///
/// Waiters listen at every server, so a slow or failed minority does not delay them. They are not
/// served in FIFO order, but a client that releases the lock lets the other waiting clients go first.
///
/// # Reentrancy
///
/// A `RedLock` is not reentrant: a second `lock()` call waits until the first guard is released.
/// Independent servers cannot maintain a shared count, so there are also no fair, read-write or
/// semaphore variants. For example, three clients could each get a majority from a semaphore with
/// two permits.
///
/// # Examples
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> leasehold::Result<()> {
/// use leasehold::{Client, RedLock};
///
/// let clients = [Client::memory(), Client::memory(), Client::memory()]; // three servers
/// let lock = RedLock::new(&clients, "lock:orders:42");
/// let guard = lock.lock().await?;
/// assert!(matches!(lock.try_lock().await, Err(leasehold::Error::Busy)));
/// guard.release().await?;
/// # Ok(())
/// # }
/// ```
///
/// [Redlock]: https://redis.io/docs/latest/develop/clients/patterns/distributed-locks/
#[doc(alias("RedissonRedLock", "quorum"))]
#[derive(Clone)]
pub struct RedLock {
    name: Arc<str>,
    members: Vec<Mutex>,
    max_ttl: Duration,
    node_timeout: Option<Duration>,
    /// The validated members, cached until a setter changes them.
    nodes: Arc<OnceLock<Arc<Nodes>>>,
}

impl RedLock {
    pub(crate) fn from_members(name: &str, members: Vec<Mutex>) -> Self {
        Self {
            name: name.into(),
            members,
            max_ttl: DEFAULT_MAX_TTL,
            node_timeout: None,
            nodes: Arc::default(),
        }
    }

    /// Acquires the lock, waiting until a majority of the servers grant it.
    ///
    /// # Errors
    ///
    /// - [`Error::Config`] if the name, a setting or the number of servers is invalid, or if two
    ///   clients use the same server and database.
    /// - [`Error::NoQuorum`] if too few servers reply for the duration of the
    ///   [outage timeout](Self::outage), or if non-retryable errors make a quorum impossible.
    /// - [`Error::Unavailable`] if, for the duration of the outage timeout, the servers grant the
    ///   lock but the lease expires first or too few of them store the fencing token.
    /// - [`Error::Closed`] if there is no quorum and one of the clients is closed.
    ///
    /// # Cancel safety
    ///
    /// This method is cancel safe. If the future is dropped, the lock is released in the background
    /// on any server that granted it.
    #[doc(alias = "acquire")]
    pub async fn lock(&self) -> Result<RedLockGuard> {
        let guard = self.acquire(None).await?;
        guard.ok_or(WAIT_ENDED)
    }

    /// Tries to acquire the lock without waiting. Fails with [`Error::Busy`] if it is busy.
    ///
    /// Concurrent attempts can split the servers so that no caller gets a majority. The caller that
    /// holds the first server then retries for about three round trips, and the others return `Busy`.
    /// If those retries fail, every caller returns `Busy`. With an unresponsive server, the call can
    /// take the [per-node timeout](Self::answer_timeout).
    ///
    /// # Errors
    ///
    /// See [`lock`](Self::lock). The [per-node timeout](Self::answer_timeout) applies instead of
    /// the outage timeout.
    ///
    /// # Cancel safety
    ///
    /// See [`lock`](Self::lock).
    #[doc(alias = "tryLock")]
    pub async fn try_lock(&self) -> Result<RedLockGuard> {
        self.acquire(Some(WaitLimit::NO_WAIT))
            .await?
            .ok_or(Error::Busy)
    }

    /// Acquires the lock, waiting up to `wait`. Fails with [`Error::Busy`] if it stays busy.
    ///
    /// # Errors
    ///
    /// See [`lock`](Self::lock). If too few servers are available for a quorum when `wait` elapses,
    /// this method returns an error other than `Busy`. Finding that out can take up to the
    /// [per-node timeout](Self::answer_timeout) longer than `wait`, and about a second at most.
    /// Releasing a minority of grants can add 250 ms. A server that fails after replying can count
    /// as available for up to the per-node timeout.
    ///
    /// # Cancel safety
    ///
    /// See [`lock`](Self::lock).
    #[doc(alias = "lock_timeout")]
    pub async fn try_lock_for(&self, wait: Duration) -> Result<RedLockGuard> {
        self.acquire(Some(WaitLimit::Timeout(wait)))
            .await?
            .ok_or(Error::Busy)
    }

    /// Acquires the lock, runs `work`, and releases the lock.
    ///
    /// `work` is canceled if the lock is lost. See [`Mutex::with`].
    ///
    /// # Errors
    ///
    /// Returns [`Error::Lost`] if the lock was lost before `work` finished, or was no longer held
    /// at release. See [`lock`](Self::lock) for other errors.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future cancels `work` and releases the lock.
    pub async fn with<T>(&self, work: impl AsyncFnOnce(Lease) -> T) -> Result<T> {
        self.lock().await?.scope(work).await
    }

    try_with! {
        with:
        pub async fn try_with = try_lock;
        pub async fn try_with_for = try_lock_for;
    }

    /// Sets the key format used on every server.
    ///
    /// Defaults to the [clients' format](crate::ClientBuilder::wire), which must then be the same for
    /// all of them. The hash format is compatible with Redisson's Redlock implementation.
    /// [`Wire::Plain`] is compatible with many other Redlock libraries. See [`Mutex::wire`].
    #[doc(alias = "key_format")]
    #[must_use]
    pub fn wire(self, wire: Wire) -> Self {
        self.map_members(|member| member.wire(wire))
    }

    setters! {
        /// Sets a fixed lease: the lock expires after `lease` and is not renewed.
        ///
        /// `lease` must not exceed [`longest_lease`](Self::longest_lease). See
        /// [`Mutex::fixed_lease`].
        #[doc(alias = "leaseTime")]
        pub fn fixed_lease(..);

        /// Sets the TTL of the lock and enables automatic renewal.
        ///
        /// Defaults to the [clients' TTL](crate::ClientBuilder::ttl), which must then be the same
        /// for all of them. A default from their URLs is lowered to `longest_lease`.
        ///
        /// `ttl` must not exceed [`longest_lease`](Self::longest_lease). See [`Mutex::ttl`].
        pub fn ttl(..);

        /// Sets the maximum time for which the lock is renewed.
        ///
        /// See [`Mutex::max_hold`].
        pub fn max_hold(..);

        /// Sets how long [`lock`](Self::lock) keeps retrying while too few servers are reachable
        /// for a quorum.
        ///
        /// Defaults to 30 s.
        #[doc(alias = "outage_timeout")]
        pub fn outage(..);

        /// Adds the label `group` with this value to the wait and hold metrics of this handle.
        ///
        /// See [`Mutex::metric_label`](crate::Mutex::metric_label).
        pub fn metric_label(..);

        /// Enables fencing: each acquisition gets a [`Token`](crate::Token) greater than all
        /// earlier ones.
        ///
        /// The token is written to a majority of the servers before the guard is returned, which
        /// adds one round trip with its own per-node timeout. Tokens keep increasing as long as a
        /// majority of the servers retain their data, or the server clocks do not move backward.
        /// See [fencing](crate::manual::fencing).
        ///
        /// Each server has its own counter. The client takes the highest token from the servers
        /// that granted the lock, and updates the remaining servers when they reply. Any two
        /// majorities overlap, so the next holder gets a higher token. If a server fails after its
        /// grant, another one takes its place.
        ///
        /// After data loss, the token order depends on the servers' clocks. A new token can be
        /// lower than an old one if every server that stored the old token has lost it or is
        /// unreachable, and the other servers' clocks are behind by more than the time since it was
        /// issued.
        pub fn fenced(..);

        /// Makes each server's fencing token counter expire `ttl` after its last token.
        ///
        /// A server whose clock is behind keeps its counter that much longer. See
        /// [`Mutex::token_ttl`].
        pub fn token_ttl(..);

        /// Keeps the fencing token counter forever. See [`Mutex::keep_keys`].
        pub fn keep_keys(..);

        /// Sets whether waiters subscribe to notifications or poll. See
        /// [`Mutex::wait`](crate::Mutex::wait).
        pub fn wait(..);
    }

    pub(crate) fn configure(self, set: impl Fn(&mut LockOptions)) -> Self {
        self.map_members(|member| member.configure(&set))
    }

    /// Sets the maximum TTL or fixed lease that any client may use for this lock. Defaults to 30 s.
    ///
    /// A restarted server that may have lost data does not count toward the quorum until it has
    /// been up for this long. Every program that uses the lock must set the same value. Acquiring
    /// or extending the lock with a longer lease returns [`Error::Config`], even if that lease is
    /// the [clients' default](crate::ClientBuilder::ttl).
    #[doc(alias = "max_ttl")]
    #[must_use]
    pub fn longest_lease(mut self, longest: Duration) -> Self {
        self.max_ttl = longest;
        self.nodes = Arc::default();
        self
    }

    /// Sets the per-node timeout, which limits how long an acquisition attempt waits for each
    /// server's reply.
    ///
    /// Defaults to 5% of the TTL, clamped to between 50 ms and 1 s. The timeout must be greater
    /// than zero, and is capped at the TTL minus the clock drift margin.
    ///
    /// As long as a majority agrees, an unresponsive server does not delay an uncontended acquire,
    /// apart from the [check for duplicate servers](Self#servers). An attempt without a quorum allows
    /// at least 100 ms more for the remaining replies, so that the error has each server's result.
    ///
    /// If concurrent callers split the servers that reply, a call that cannot wait retries within
    /// this time. Allow at least five round trips to the slowest server, plus 40 ms and the time to
    /// connect. Otherwise an attempt can fail although only a minority of the servers is busy.
    #[doc(alias = "node_timeout")]
    #[must_use]
    pub fn answer_timeout(mut self, longest: Duration) -> Self {
        self.node_timeout = Some(longest);
        self
    }

    fn map_members(mut self, set: impl Fn(Mutex) -> Mutex) -> Self {
        self.members = self.members.into_iter().map(set).collect();
        self.nodes = Arc::default();
        self
    }

    /// Returns the name passed to [`new`](Self::new).
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the address of each server, such as `cache:6379`, in the order of the clients.
    ///
    /// They contain no credentials, and their format may change between releases.
    #[must_use]
    pub fn addresses(&self) -> Vec<String> {
        let address = |member: &Mutex| member.options.engine.address();
        self.members.iter().map(address).collect()
    }

    /// Returns `true` unless a majority of the servers report the lock as free.
    ///
    /// A server that does not reply may hold the lock, so it does not count as free.
    ///
    /// # Errors
    ///
    /// Returns [`Error::NoQuorum`] if fewer than a majority of the servers reply.
    ///
    /// # Cancel safety
    ///
    /// This method is cancel safe.
    #[doc(alias = "isLocked")]
    pub async fn is_locked(&self) -> Result<bool> {
        let replies = self.query(|member| Box::pin(async move { member.is_locked().await }));
        let free = replies.await?.iter().filter(|held| !**held).count();
        Ok(free < majority(self.members.len()))
    }

    /// Returns the state of the lock on each server, in the order of the clients.
    ///
    /// | [`Answer`] | Meaning |
    /// |---|---|
    /// | `Free` | Nobody holds the lock on the server |
    /// | `Given` | This handle's client holds it there |
    /// | `Forgetful` | One of the above, but the server [does not count yet](Self#restarts) |
    /// | `Busy` | Another client holds it there |
    /// | `Failed` | The server is unreachable or rejected the request |
    /// | `Silent` | No reply arrived within the [per-node timeout](Self::answer_timeout) |
    ///
    /// The [`Status`] describes the holder, if the server reported one.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Config`] if the name, a setting or the number of servers is invalid, or if
    /// two clients use the same server and database.
    ///
    /// # Cancel safety
    ///
    /// This method is cancel safe.
    pub async fn status_by_server(&self) -> Result<Vec<(Answer, Option<Status>)>> {
        self.read_statuses().await
    }

    /// Force-unlocks the lock on every server, regardless of who holds it.
    ///
    /// Returns `true` if any server reported that it was held.
    ///
    /// This method returns once a majority of the servers have replied. The remaining requests
    /// complete in the background. See also [`Mutex::force_unlock`].
    ///
    /// # Errors
    ///
    /// Returns [`Error::NoQuorum`] if fewer than a majority of the servers reply.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the lock may be removed from some, all or none of the servers.
    #[doc(alias = "forceUnlock")]
    pub async fn force_unlock(&self) -> Result<bool> {
        let replies = self.query(|member| Box::pin(async move { member.force_unlock().await }));
        Ok(replies.await?.contains(&true))
    }

    fn read_statuses(&self) -> BoxFuture<'_, Result<Vec<ServerStatus>>> {
        Box::pin(async move {
            let nodes = self.nodes()?;
            let timeout = self.node_timeout(nodes.term().ttl())?;
            let reads = self.members.iter().map(Mutex::status).collect();
            let mut replies = redlock::inspect(nodes, timeout, reads).await?;
            for ((answer, status), member) in replies.iter_mut().zip(&self.members) {
                let own_id = Some(member.options.engine.id());
                match status.as_ref().and_then(|status| status.holders.first()) {
                    Some(holder) if ClientId::of(&holder.hold) != own_id => *answer = Answer::Busy,
                    None if matches!(answer, Answer::Given) => *answer = Answer::Free,
                    _ => {}
                }
            }
            Ok(replies)
        })
    }

    fn query(
        &self,
        request: fn(Mutex) -> BoxFuture<'static, Result<bool>>,
    ) -> BoxFuture<'_, Result<Vec<bool>>> {
        Box::pin(async move {
            if self.members.is_empty() {
                return Err(server_count_error(0));
            }
            self.check_format()?;
            let requests = self.members.iter().cloned().map(request).collect();
            let engines = self.members.iter().map(|member| &*member.options.engine);
            redlock::query(engines.collect(), requests).await
        })
    }

    async fn acquire(&self, wait: Option<WaitLimit>) -> Result<Option<RedLockGuard>> {
        let nodes = self.nodes()?;
        let ttl = nodes.term().ttl();
        check_max_ttl(ttl.as_duration(), self.max_ttl)?;
        let unbounded = || self.members[0].options.unbounded_wait();
        let limit = wait.unwrap_or_else(unbounded);
        let hold = redlock::acquire(nodes, self.node_timeout(ttl)?, limit).await?;
        Ok(hold.map(|hold| RedLockGuard::new(&self.name, self.max_ttl, hold)))
    }

    pub(crate) async fn adopt(
        &self,
        holds: &[HoldId],
        token: Option<Token>,
    ) -> Result<RedLockGuard> {
        let hold = redlock::adopt(self.nodes()?, holds, token).await?;
        Ok(RedLockGuard::new(&self.name, self.max_ttl, hold))
    }

    /// Validates the members.
    fn nodes(&self) -> Result<&Arc<Nodes>> {
        if let Some(nodes) = self.nodes.get() {
            return Ok(nodes);
        }
        self.check_format()?;
        let (mut nodes, mut first_ttl) = (vec![], None);
        for (index, member) in self.members.iter().enumerate() {
            let request = match member.options.lease {
                // The URL's TTL must outlast a failover, which a RedLock does not need.
                LeaseMode::Default(ttl) if member.options.engine.has_url_ttl => {
                    member.clone().ttl(ttl.min(self.max_ttl)).request()?
                }
                _ => member.request()?,
            };
            // Setters apply to all members, so only the clients' defaults can differ.
            let ttl = request.term.ttl().as_duration();
            let first = *first_ttl.get_or_insert(ttl);
            if ttl != first {
                return Err(Error::invalid(
                    &["ttl"],
                    format!(
                        "the clients of RedLock {:?} have different TTLs ({first:?} and {ttl:?}); \
                         give them the same `ttl`, or set `ttl` or `fixed_lease` on the lock",
                        self.name
                    ),
                ));
            }
            let engine = &member.options.engine;
            nodes.push(Node::new(index, engine, request, self.max_ttl));
        }
        if !(1..=MAX_SERVERS).contains(&nodes.len()) {
            return Err(server_count_error(nodes.len()));
        }
        Ok(self.nodes.get_or_init(|| Arc::new(Nodes::new(nodes))))
    }

    fn check_format(&self) -> Result<()> {
        if self
            .members
            .windows(2)
            .all(|pair| pair[0].kind == pair[1].kind)
        {
            return Ok(());
        }
        Err(Error::invalid(
            &["wire"],
            format!(
                "the clients of RedLock {:?} have different key formats; give them the same \
                 `wire`, or set `wire` on the lock",
                self.name
            ),
        ))
    }

    fn node_timeout(&self, ttl: Ttl) -> Result<Duration> {
        let (min, max) = (Duration::from_millis(50), Duration::from_secs(1));
        let default = (ttl.as_duration() / 20).clamp(min, max);
        let timeout = self.node_timeout.unwrap_or(default).min(ttl.validity());
        if timeout.is_zero() {
            return Err(Error::invalid(
                &["answer_timeout"],
                "`answer_timeout` must be greater than zero",
            ));
        }
        Ok(timeout)
    }
}

fn server_count_error(count: usize) -> Error {
    Error::invalid(
        &["url"],
        format!("a RedLock requires 1 to {MAX_SERVERS} servers, got {count}"),
    )
}

impl fmt::Debug for RedLock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RedLock")
            .field("name", &self.name)
            .field("servers", &self.members.len())
            .finish_non_exhaustive()
    }
}

/// A guard that holds a [`RedLock`](super::RedLock) and releases it when dropped.
///
/// The lock is lost when it is no longer held on a majority of the servers. Until then, a
/// background task keeps trying to acquire it on any server that did not grant it or has lost it.
/// See [`Guard`](crate::guard::Guard) for the guarantees of a held lock.
#[must_use = "the lock is released when the guard is dropped"]
#[clippy::has_significant_drop]
pub struct RedLockGuard {
    name: Arc<str>,
    max_ttl: Duration,
    lease: Lease,
    hold: Arc<QuorumHold>,
}

impl RedLockGuard {
    fn new(name: &Arc<str>, max_ttl: Duration, hold: Arc<QuorumHold>) -> Self {
        Self {
            name: Arc::clone(name),
            max_ttl,
            lease: Lease::from_quorum(hold.leases(), hold.token()),
            hold,
        }
    }

    /// Releases the lock. Returns `Ok` only if it was held until the release.
    ///
    /// This method returns once enough servers have replied for another client to acquire the lock.
    /// The remaining requests complete in the background.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Lost`] if the lock was no longer held on a majority of the servers. If too
    /// few servers reply in time, returns the last error, and the clients keep retrying in the
    /// background.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the clients complete the release in the background.
    #[doc(alias = "unlock")]
    pub async fn release(self) -> Result<()> {
        redlock::release(&self.hold).await
    }

    /// Consumes the guard without releasing the lock.
    ///
    /// Renewal stops, and the lock remains on each server until its TTL expires.
    pub fn forget(self) {
        self.hold
            .take_holds()
            .iter()
            .for_each(|owned| owned.forget());
    }

    /// Returns one hold ID for each server on which the lock is currently held.
    #[must_use]
    pub fn hold_ids(&self) -> Vec<HoldId> {
        let mut ids = vec![];
        self.hold
            .for_each_hold(|owned| ids.push(owned.hold().id().clone()));
        ids
    }

    /// Extends a fixed lease to `lease` from now, on every server on which the lock is held.
    ///
    /// # Errors
    ///
    /// - [`Error::Lost`] if the lock is no longer held on a majority of the servers, or expired
    ///   before it could be extended.
    /// - [`Error::Config`] if the lock is renewed automatically, or if `lease` exceeds
    ///   [`longest_lease`](super::RedLock::longest_lease).
    /// - The last server error, if too few servers reply. Extensions that succeeded are not rolled
    ///   back; [`lease`](Self::lease) reports how long the lock remains valid.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the lease may be extended on some, all or none of the servers.
    pub async fn extend(&self, lease: Duration) -> Result<()> {
        check_max_ttl(lease, self.max_ttl)?;
        redlock::extend(&self.hold, lease).await
    }

    /// Returns the name passed to [`RedLock::new`](super::RedLock::new).
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns `true` if the lease is still valid on a majority of the servers.
    #[doc(alias = "isHeldByCurrentThread")]
    #[must_use]
    pub fn is_held(&self) -> bool {
        self.lease.is_held()
    }

    /// Waits until the lock is lost. Returns immediately if it is already lost.
    ///
    /// # Cancel safety
    ///
    /// This method is cancel safe.
    pub async fn lost(&self) {
        self.lease.lost().await;
    }

    /// Returns the combined lease, which is valid as long as a majority of the per-server leases
    /// are.
    #[doc(alias = "validity")]
    #[must_use]
    pub fn lease(&self) -> Lease {
        self.lease.clone()
    }

    /// Returns the current state of the lease.
    #[must_use]
    pub fn state(&self) -> LeaseState {
        self.lease().state()
    }

    /// Runs `work`, canceling it if the lock is lost.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Lost`] if the lock is lost before `work` finishes.
    pub fn while_held<T>(&self, work: impl Future<Output = T>) -> impl Future<Output = Result<T>> {
        self.lease().limit(work)
    }

    /// Runs `work`, releases the lock, and reports whether `work` finished and the lock was lost.
    ///
    /// See [`Guard::run`](crate::guard::Guard::run).
    ///
    /// # Cancel safety
    ///
    /// Dropping the future cancels `work` and releases the lock.
    pub async fn run<T>(self, work: impl AsyncFnOnce(Lease) -> T) -> WorkOutcome<T> {
        self.lease()
            .run(work, self.release().boxed(), |scoped| scoped.outcome)
            .await
    }

    fn scope<T>(self, work: impl AsyncFnOnce(Lease) -> T) -> impl Future<Output = Result<T>> {
        self.lease().run(work, self.release(), Scoped::into_result)
    }

    /// Returns the fencing token, or `None` if the lock is not [fenced](super::RedLock::fenced).
    #[doc(alias = "fencing_token")]
    #[must_use]
    pub fn token(&self) -> Option<Token> {
        self.hold.token()
    }
}

impl Drop for RedLockGuard {
    fn drop(&mut self) {
        drop(self.hold.take_holds());
    }
}

impl fmt::Debug for RedLockGuard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RedLockGuard")
            .field("name", &self.name)
            .field("remaining", &self.lease.remaining())
            .finish()
    }
}

/// Rejects a lease that could outlast the quarantine of a restarted server.
fn check_max_ttl(lease: Duration, max_ttl: Duration) -> Result<()> {
    grace::check_lease(lease, max_ttl, "longest_lease")
}
