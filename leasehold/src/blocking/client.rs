//! The blocking client and its builder.

use std::cell::RefCell;
use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use super::driver::{Driver, RuntimeThread};
use super::{
    Counter, Election, FairMutex, FloatCounter, Job, Latch, MultiLock, Mutex, PermitSemaphore,
    RwLock, Scan, Semaphore, ValueMutex,
};
use crate::client::CloseReport;
use crate::error::Result;
use crate::lock::Status;
use crate::model::{Examined, HoldId, Owner, Wire};
use crate::store::memory::Memory;
use crate::store::url::StoreUrl;

/// A blocking client for one lock store, such as a Redis deployment.
///
/// Cloning is cheap, and all clones share the same connections and state. The client owns a
/// background thread, named `leasehold`, that runs its I/O and queued releases. Calls run
/// on the calling thread, and any number of threads can make calls concurrently.
///
/// The client works whether or not your program has a tokio runtime. Its thread exits when the
/// client is closed, or when all of its clones, handles, guards and leases have been dropped.
/// Leases are renewed on the process's
/// [renewal thread](crate::manual::leases_and_loss#the-renewal-thread). Neither thread survives a
/// `fork`, so if you fork without `exec`, create the client afterward.
///
/// # Closing
///
/// [`close`](Self::close) sends queued releases and waits for the background thread. Dropping the
/// last client, handle and guard also closes the client, and waits up to two seconds for the
/// releases. See [exiting](crate::manual::cancelling#exiting).
///
/// # Panics
///
/// Methods that access the store panic if called from an async context. Dropping a client never
/// panics.
///
/// # Examples
///
/// ```
/// # fn main() -> leasehold::Result<()> {
/// use leasehold::blocking::Client;
///
/// let client = Client::memory(); // or Client::connect("redis://127.0.0.1/")?
/// let guard = client.mutex("lock:orders:42").lock()?;
/// // Critical section.
/// guard.release()?;
/// client.close();
/// # Ok(())
/// # }
/// ```
#[doc(alias = "RedissonClient")]
#[derive(Clone)]
pub struct Client {
    pub(super) driver: Arc<Driver>,
}

impl Client {
    /// Connects to the store at `url` with the default settings.
    ///
    /// See the async [`connect`](crate::Client::connect) for the URL formats.
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async method, and [`Unavailable`](crate::Error::Unavailable)
    /// if the background thread cannot be started.
    #[doc(alias = "open")]
    #[track_caller]
    pub fn connect(url: &str) -> Result<Self> {
        Self::builder().connect(url)
    }

    /// Like [`connect`](Self::connect), but takes a parsed URL.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`connect`](Self::connect).
    #[track_caller]
    pub fn connect_to(url: &StoreUrl) -> Result<Self> {
        Self::builder().connect_to(url)
    }

    /// Creates a client with its own in-memory store, for tests and examples.
    ///
    /// # Panics
    ///
    /// Panics if the background thread cannot be started.
    #[must_use]
    #[track_caller]
    pub fn memory() -> Self {
        Self::builder().memory(&Memory::new())
    }

    /// Returns a builder for a client with custom settings.
    #[must_use]
    pub fn builder() -> ClientBuilder {
        ClientBuilder::default()
    }

    /// Returns a handle to the [`Mutex`] named `name`.
    ///
    /// **The name is used as a Redis key, so it must not be the key of any application data.**
    /// Start it with `lock:`, or set a [`prefix`](ClientBuilder::prefix) on the client. See the
    /// async [`mutex`](crate::Client::mutex).
    #[doc(alias = "getLock")]
    #[must_use]
    pub fn mutex(&self, name: &str) -> Mutex {
        Mutex::new(self.driver.client.mutex(name), &self.driver)
    }

    /// Returns a handle to the [`FairMutex`] named `name`, which serves waiters in FIFO order.
    ///
    /// This sends no request. The name is a Redis key; see [`mutex`](Self::mutex).
    #[doc(alias = "getFairLock")]
    #[doc(alias = "getNonReentrantFairLock")]
    #[must_use]
    pub fn fair_mutex(&self, name: &str) -> FairMutex {
        FairMutex::new(self.driver.client.fair_mutex(name), &self.driver)
    }

    /// Returns a handle to the mutex named `name` and to the value that only its holder can write.
    ///
    /// This sends no request. The name is a Redis key; see [`mutex`](Self::mutex).
    #[must_use]
    pub fn value_mutex(&self, name: &str) -> ValueMutex {
        ValueMutex::new(self.driver.client.value_mutex(name), &self.driver)
    }

    /// Returns a handle to the [`RwLock`] named `name`, which allows many readers or one writer.
    ///
    /// This sends no request. The name is a Redis key; see [`mutex`](Self::mutex).
    #[doc(alias = "getReadWriteLock")]
    #[must_use]
    pub fn rw_lock(&self, name: &str) -> RwLock {
        RwLock::new(self.driver.client.rw_lock(name), &self.driver)
    }

    /// Returns a [`MultiLock`] that acquires all of the named mutexes or none of them.
    ///
    /// See the async [`multi_lock`](crate::Client::multi_lock).
    #[doc(alias = "getMultiLock")]
    #[must_use]
    pub fn multi_lock(&self, names: impl IntoIterator<Item: AsRef<str>>) -> MultiLock {
        MultiLock::new(self.driver.client.multi_lock(names), &self.driver)
    }

    /// Returns a handle to the leader [`Election`] named `name`.
    ///
    /// This sends no request. The name is a Redis key; see [`mutex`](Self::mutex).
    #[doc(alias = "leader_election")]
    #[must_use]
    pub fn election(&self, name: &str) -> Election {
        Election::new(self.driver.client.election(name), &self.driver)
    }

    /// Returns a handle to the [`PermitSemaphore`] named `name`, whose permits have leases.
    ///
    /// This sends no request. The name is a Redis key; see [`mutex`](Self::mutex).
    #[doc(alias = "getPermitExpirableSemaphore", alias = "semaphore")]
    #[must_use]
    pub fn permit_semaphore(&self, name: &str) -> PermitSemaphore {
        PermitSemaphore::new(self.driver.client.permit_semaphore(name), &self.driver)
    }

    /// Returns a handle to the [`Semaphore`] named `name`, whose permits have no owner or lease.
    ///
    /// This sends no request. The name is a Redis key; see [`mutex`](Self::mutex).
    #[doc(alias = "getSemaphore")]
    #[must_use]
    pub fn counting_semaphore(&self, name: &str) -> Semaphore {
        Semaphore::new(self.driver.client.counting_semaphore(name), &self.driver)
    }

    /// Returns a handle to the countdown [`Latch`] named `name`.
    ///
    /// This sends no request. The name is a Redis key; see [`mutex`](Self::mutex).
    #[doc(alias = "getCountDownLatch")]
    #[must_use]
    pub fn latch(&self, name: &str) -> Latch {
        Latch::new(self.driver.client.latch(name), &self.driver)
    }

    /// Returns a handle to the [`Job`] named `name`, which runs at most once per `period`.
    ///
    /// This sends no request. The name is a Redis key; see [`mutex`](Self::mutex). `period` must be
    /// a whole number of milliseconds between 10 ms and 100 years.
    #[must_use]
    pub fn job(&self, name: &str, period: Duration) -> Job {
        Job::new(self.driver.client.job(name, period), &self.driver)
    }

    /// Returns a handle to the [`Job`] named `name`, whose periods follow `calendar`.
    ///
    /// This sends no request. The name is a Redis key; see [`mutex`](Self::mutex).
    #[cfg(feature = "calendar")]
    #[doc(alias = "cron")]
    #[must_use]
    pub fn calendar_job(&self, name: &str, calendar: crate::Calendar) -> Job {
        Job::new(
            self.driver.client.calendar_job(name, calendar),
            &self.driver,
        )
    }

    /// Returns a handle to the [`Counter`] named `name`, an atomic integer.
    ///
    /// This sends no request. The name is a Redis key; see [`mutex`](Self::mutex).
    #[doc(alias = "getAtomicLong")]
    #[must_use]
    pub fn counter(&self, name: &str) -> Counter {
        Counter::new(self.driver.client.counter(name), &self.driver)
    }

    /// Returns a handle to the [`FloatCounter`] named `name`, an atomic float.
    ///
    /// This sends no request. The name is a Redis key; see [`mutex`](Self::mutex).
    #[doc(alias = "getAtomicDouble")]
    #[must_use]
    pub fn float_counter(&self, name: &str) -> FloatCounter {
        FloatCounter::new(self.driver.client.float_counter(name), &self.driver)
    }

    /// Creates a new [`Owner`], an identity for reentrant locking.
    ///
    /// See the async [`owner`](crate::Client::owner).
    #[must_use]
    pub fn owner(&self) -> Owner {
        self.driver.client.owner()
    }

    /// Returns the calling thread's [`Owner`] for this client.
    ///
    /// Every call on the same thread and client returns the same owner. Use
    /// `mutex.owner(&client.thread_owner())` to make a lock reentrant for this thread, as in
    /// Redisson. Locks never use this owner implicitly.
    ///
    /// # Examples
    ///
    /// ```
    /// # fn main() -> leasehold::Result<()> {
    /// let client = leasehold::blocking::Client::memory();
    /// let mutex = client.mutex("lock:orders:42").owner(&client.thread_owner());
    /// let outer = mutex.lock()?;
    /// let inner = mutex.lock()?;
    /// assert_eq!(mutex.hold_count(&client.thread_owner())?, 2);
    /// inner.release()?;
    /// outer.release()?;
    /// # Ok(())
    /// # }
    /// ```
    #[doc(alias = "current_thread")]
    #[must_use]
    pub fn thread_owner(&self) -> Owner {
        let client = &self.driver.client;
        OWNERS.with_borrow_mut(|owners| {
            if let Some(owner) = owners.iter().find(|owner| owner.belongs_to(client.id())) {
                return owner.clone();
            }
            let owner = client.owner();
            owners.push(owner.clone());
            owner
        })
    }

    /// Returns the directory of the local store, or `None` for any other store.
    #[must_use]
    pub fn directory(&self) -> Option<&Path> {
        self.driver.client.directory()
    }

    /// Returns the status of the lock named `name`, of any kind, or `None` if it does not exist.
    ///
    /// See the async [`status`](crate::Client::status).
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async method.
    #[doc(alias = "isExists")]
    #[doc(alias = "inspect")]
    #[track_caller]
    pub fn status(&self, name: &str) -> Result<Option<Status>> {
        self.driver.call(self.driver.client.status(name))
    }

    /// Releases the lock named `name` regardless of kind or holder, and returns `true` if it was
    /// held.
    ///
    /// See the async [`force_unlock`](crate::Client::force_unlock).
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async method.
    #[doc(alias = "forceUnlock")]
    #[doc(alias = "delete")]
    #[doc(alias = "unlink")]
    #[track_caller]
    pub fn force_unlock(&self, name: &str) -> Result<bool> {
        self.driver.call(self.driver.client.force_unlock(name))
    }

    /// Releases one hold of the lock named `name`, and returns `true` if it held the lock.
    ///
    /// See the async [`force_unlock_hold`](crate::Client::force_unlock_hold).
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async method.
    #[track_caller]
    pub fn force_unlock_hold(&self, name: &str, hold: &HoldId) -> Result<bool> {
        self.driver
            .call(self.driver.client.force_unlock_hold(name, hold))
    }

    /// Waits up to `wait` until the lock named `name` has no holder. Fails with
    /// [`Busy`](crate::Error::Busy) on timeout.
    ///
    /// See the async [`wait_until_free`](crate::Client::wait_until_free).
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async method.
    #[track_caller]
    pub fn wait_until_free(&self, name: &str, wait: Duration) -> Result<()> {
        self.driver
            .call(self.driver.client.wait_until_free(name, wait))
    }

    /// Lists the held locks whose names match `pattern`, sorted by name.
    ///
    /// See the async [`list`](crate::Client::list).
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async method.
    #[track_caller]
    pub fn list(&self, pattern: &str) -> Result<Vec<Status>> {
        self.driver.call(self.driver.client.list(pattern))
    }

    /// Returns the sorted names of the jobs that have run and match `pattern`.
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async [`list_jobs`](crate::Client::list_jobs).
    #[track_caller]
    pub fn list_jobs(&self, pattern: &str) -> Result<Vec<String>> {
        self.driver.call(self.driver.client.list_jobs(pattern))
    }

    /// Starts a scan that returns the locks of [`list`](Self::list) one page at a time.
    ///
    /// See the async [`scan`](crate::Client::scan).
    pub fn scan(&self, pattern: &str) -> Scan {
        Scan::new(self.driver.client.scan(pattern), &self.driver)
    }

    /// Checks that the store can serve requests now.
    ///
    /// See the async [`check_health`](crate::Client::check_health).
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async method.
    #[doc(alias = "ping")]
    #[doc(alias = "health_check")]
    #[track_caller]
    pub fn check_health(&self) -> Result<()> {
        self.driver.call(self.driver.client.check_health())
    }

    /// Checks whether the store is configured safely for locking.
    ///
    /// See the async [`examine`](crate::Client::examine).
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async method.
    #[doc(alias = "doctor")]
    #[doc(alias = "diagnose")]
    #[track_caller]
    pub fn examine(&self) -> Result<Vec<Examined>> {
        self.driver.call(self.driver.client.examine())
    }

    /// Closes the client, sends queued releases, and waits for the background thread to exit.
    ///
    /// Waiting and later calls on all clones fail with [`Closed`](crate::Error::Closed). Locks that
    /// still have a guard are not released; see the async [`close`](crate::Client::close). Closing
    /// another clone returns the same report.
    #[doc(alias = "shutdown")]
    #[track_caller]
    pub fn close(self) -> CloseReport {
        self.driver.close(false)
    }

    /// Closes the client and releases all of its locks, including those that still have a guard.
    ///
    /// See the async [`close_and_release`](crate::Client::close_and_release).
    #[track_caller]
    pub fn close_and_release(self) -> CloseReport {
        self.driver.close(true)
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.driver.client.fmt(f)
    }
}

thread_local! {
    /// This thread's owner for each client on which `thread_owner` was called.
    static OWNERS: RefCell<Vec<Owner>> = const { RefCell::new(Vec::new()) };
}

/// A builder for a blocking [`Client`] with custom settings, created by [`Client::builder`].
///
/// # Panics
///
/// Methods that connect to a store panic if called from an async context.
#[derive(Clone, Debug, Default)]
pub struct ClientBuilder {
    pub(super) inner: crate::ClientBuilder,
}

impl ClientBuilder {
    /// Sets the total timeout for DNS resolution, connecting and authentication.
    ///
    /// See the async [`connect_timeout`](crate::ClientBuilder::connect_timeout).
    #[doc(alias = "connectTimeout")]
    #[must_use]
    pub fn connect_timeout(self, timeout: Duration) -> Self {
        let inner = self.inner.connect_timeout(timeout);
        Self { inner }
    }

    /// Sets how long the client waits for the reply to a single command.
    ///
    /// See the async [`response_timeout`](crate::ClientBuilder::response_timeout).
    #[doc(alias = "command_timeout")]
    #[must_use]
    pub fn response_timeout(self, timeout: Duration) -> Self {
        let inner = self.inner.response_timeout(timeout);
        Self { inner }
    }

    /// Sets the timeout, including retries, for calls that do not wait for a lock.
    ///
    /// See the async [`call_timeout`](crate::ClientBuilder::call_timeout).
    #[doc(alias = "operation_timeout")]
    #[must_use]
    pub fn call_timeout(self, timeout: Duration) -> Self {
        let inner = self.inner.call_timeout(timeout);
        Self { inner }
    }

    /// Sets the time that a request gets for its reply, even if a timed wait ends earlier.
    ///
    /// See the async [`min_request_time`](crate::ClientBuilder::min_request_time).
    #[must_use]
    pub fn min_request_time(self, time: Duration) -> Self {
        let inner = self.inner.min_request_time(time);
        Self { inner }
    }

    /// Sets the default TTL of this client's locks and permits, which are renewed automatically.
    ///
    /// See the async [`ttl`](crate::ClientBuilder::ttl).
    #[doc(alias = "default_ttl")]
    #[doc(alias = "lockWatchdogTimeout")]
    #[must_use]
    pub fn ttl(self, ttl: Duration) -> Self {
        let inner = self.inner.ttl(ttl);
        Self { inner }
    }

    /// Sets a prefix, such as `lock:`, that is prepended to every lock name.
    ///
    /// See the async [`prefix`](crate::ClientBuilder::prefix).
    #[doc(alias = "namespace")]
    #[doc(alias = "key_prefix")]
    #[must_use]
    pub fn prefix(self, prefix: &str) -> Self {
        let inner = self.inner.prefix(prefix);
        Self { inner }
    }

    /// Sets a short label that identifies this client to operators.
    ///
    /// See the async [`label`](crate::ClientBuilder::label).
    #[doc(alias = "client_name")]
    #[doc(alias = "clientName")]
    #[must_use]
    pub fn label(self, label: &str) -> Self {
        let inner = self.inner.label(label);
        Self { inner }
    }

    /// Sets how many replicas must acknowledge each acquisition and renewal of a lock or permit.
    ///
    /// See the async [`replicas`](crate::ClientBuilder::replicas).
    #[doc(alias = "WAIT")]
    #[doc(alias = "min_replicas")]
    #[must_use]
    pub fn replicas(self, replicas: u32) -> Self {
        let inner = self.inner.replicas(replicas);
        Self { inner }
    }

    /// Keeps locks exclusive when a restart or failover loses them, even if their holders cannot
    /// restore them. It is off by default.
    ///
    /// See the async [`failover_grace`](crate::ClientBuilder::failover_grace).
    #[doc(alias = "grace_period")]
    #[must_use]
    pub fn failover_grace(self, longest_lease: Duration) -> Self {
        let inner = self.inner.failover_grace(longest_lease);
        Self { inner }
    }

    /// Turns off the default protection against a loss of data, and any failover grace.
    ///
    /// See the async [`failover_grace_off`](crate::ClientBuilder::failover_grace_off).
    #[must_use]
    pub fn failover_grace_off(self) -> Self {
        let inner = self.inner.failover_grace_off();
        Self { inner }
    }

    /// Maps the addresses that Sentinel or Cluster advertises to addresses the client can reach.
    ///
    /// See the async [`map_addresses`](crate::ClientBuilder::map_addresses).
    #[doc(alias = "nat")]
    #[doc(alias = "natMapper")]
    #[must_use]
    pub fn map_addresses(
        self,
        pairs: impl IntoIterator<Item = (impl AsRef<str>, impl AsRef<str>)>,
    ) -> Self {
        let inner = self.inner.map_addresses(pairs);
        Self { inner }
    }

    /// Sets whether release notifications in a cluster use `SPUBLISH` instead of `PUBLISH`.
    ///
    /// See the async [`sharded_pubsub`](crate::ClientBuilder::sharded_pubsub).
    #[doc(alias = "SPUBLISH")]
    #[doc(alias = "shardedSubscriptionMode")]
    #[must_use]
    pub fn sharded_pubsub(self, sharded: bool) -> Self {
        let inner = self.inner.sharded_pubsub(sharded);
        Self { inner }
    }

    /// Makes [`connect`](Self::connect) return without waiting for the server.
    ///
    /// See the async [`lazy`](crate::ClientBuilder::lazy).
    #[doc(alias = "connect_lazy")]
    #[doc(alias = "lazyInitialization")]
    #[must_use]
    pub fn lazy(self) -> Self {
        let inner = self.inner.lazy();
        Self { inner }
    }

    /// Sets whether leases are renewed on the process's renewal thread, with their own connection.
    ///
    /// With `false`, the client's own thread renews them. See the async
    /// [`renewal_thread`](crate::ClientBuilder::renewal_thread).
    #[doc(alias = "watchdog")]
    #[must_use]
    pub fn renewal_thread(self, enabled: bool) -> Self {
        let inner = self.inner.renewal_thread(enabled);
        Self { inner }
    }

    /// Sets whether the store reports changes to the keys of held locks.
    ///
    /// See the async [`key_tracking`](crate::ClientBuilder::key_tracking).
    #[doc(alias = "CLIENT TRACKING")]
    #[must_use]
    pub fn key_tracking(self, enabled: bool) -> Self {
        let inner = self.inner.key_tracking(enabled);
        Self { inner }
    }

    /// Sets the default key format of the client's mutexes, multi-locks and RedLocks.
    ///
    /// See the async [`wire`](crate::ClientBuilder::wire).
    #[doc(alias = "key_format")]
    #[doc(alias = "SETNX")]
    #[must_use]
    pub fn wire(self, wire: Wire) -> Self {
        let inner = self.inner.wire(wire);
        Self { inner }
    }

    /// Connects to the store at `url` with these settings.
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async [`connect`](crate::ClientBuilder::connect), and
    /// [`Unavailable`](crate::Error::Unavailable) if the background thread cannot be started.
    #[track_caller]
    pub fn connect(self, url: &str) -> Result<Client> {
        self.connect_to(&url.parse()?)
    }

    /// Like [`connect`](Self::connect), but takes a parsed URL.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`connect`](Self::connect).
    #[track_caller]
    pub fn connect_to(self, url: &StoreUrl) -> Result<Client> {
        let thread = RuntimeThread::start()?;
        let client = thread.handle().block_on(self.inner.connect_to(url))?;
        let driver = thread.into_driver(client);
        Ok(Client { driver })
    }

    /// Checks whether the store at `url` is configured safely for locking.
    ///
    /// See the async [`examine`](crate::ClientBuilder::examine).
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async method.
    #[doc(alias = "doctor")]
    #[doc(alias = "diagnose")]
    #[track_caller]
    pub fn examine(self, url: &str) -> Result<Vec<Examined>> {
        let thread = RuntimeThread::start()?;
        thread.handle().block_on(self.inner.examine(url))
    }

    /// Creates a client on a shared in-memory store.
    ///
    /// Blocking and async clients on the same [`Memory`] contend for the same locks.
    ///
    /// # Panics
    ///
    /// Panics if the background thread cannot be started.
    #[must_use]
    #[track_caller]
    pub fn memory(self, memory: &Memory) -> Client {
        let thread = RuntimeThread::start()
            .expect("failed to start the blocking client's background thread");
        let client = {
            let _context = thread.handle().enter();
            self.inner.memory(memory)
        };
        let driver = thread.into_driver(client);
        Client { driver }
    }
}
