//! The client, which creates lock handles for one store.

mod builder;
mod credentials;
mod examine;
#[cfg(feature = "tls-no-provider")]
mod tls;

use std::borrow::Borrow;
use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use crate::engine::{self, Engine, LiveHolds};
#[cfg(doc)]
use crate::error::Error;
use crate::lock::{
    Counter, Election, FairMutex, FloatCounter, Job, Latch, MultiLock, Mutex, PermitSemaphore,
    RedLock, RwLock, Semaphore, ValueMutex,
};
use crate::model::Owner;
use crate::model::schedule::Periods;

pub use builder::ClientBuilder;

/// A client for one lock store, such as a Redis deployment.
///
/// Cloning is cheap, and all clones share the same connections and state.
///
/// # Runtime
///
/// The client's I/O runs on the tokio runtime that created it. Its watchdog (the task that renews
/// leases) and its reconnects run on a [background thread](ClientBuilder::renewal_thread). Once the
/// runtime shuts down, renewal stops and every call fails with [`Error::Closed`]. Each
/// `#[tokio::test]` has its own runtime, so create a client per test instead of sharing one in a
/// `static`.
///
/// # Closing
///
/// Dropping a guard queues its release for a background task. The runtime's shutdown waits up to
/// two seconds for those releases, so an [ordinary exit](crate::manual::cancelling#exiting) leaves
/// no lock held. [`Client::close`] waits longer, and reports the result.
///
/// # Examples
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> leasehold::Result<()> {
/// use leasehold::Client;
///
/// let client = Client::memory(); // or Client::connect("redis://127.0.0.1/").await?
/// let guard = client.mutex("lock:orders:42").lock().await?;
/// // Critical section.
/// guard.release().await?;
/// client.close().await;
/// # Ok(())
/// # }
/// ```
#[doc(alias = "RedissonClient")]
#[derive(Clone)]
pub struct Client {
    engine: Arc<Engine>,
}

impl Client {
    /// Returns a handle to the [`Mutex`] named `name`.
    ///
    /// Creating a handle sends no request.
    ///
    /// # Lock names
    ///
    /// **The name is used as a Redis key, so it must not be the key of any application data.** To
    /// protect the data at `orders:42`, name the lock `lock:orders:42`, or set a
    /// [`prefix`](ClientBuilder::prefix) on the client. The same applies to all other lock types,
    /// and to semaphores, latches and counters.
    ///
    /// The key must not be empty, and may contain braces only if it has a non-empty Redis Cluster
    /// hash tag, as in `lock:{orders}:42`. An invalid name is reported as [`Error::Config`] when
    /// the handle is used. To build a name from outside text, such as a request path, use
    /// [`escape_name`](crate::escape_name).
    #[doc(alias = "getLock")]
    #[doc(alias = "getNonReentrantLock")]
    #[must_use]
    pub fn mutex(&self, name: &str) -> Mutex {
        Mutex::new(Arc::clone(&self.engine), name)
    }

    /// Returns a handle to the [`FairMutex`] named `name`, which serves waiters in FIFO order.
    ///
    /// This sends no request. The name is a Redis key; see [`mutex`](Self::mutex).
    #[doc(alias = "getFairLock")]
    #[doc(alias = "getNonReentrantFairLock")]
    #[must_use]
    pub fn fair_mutex(&self, name: &str) -> FairMutex {
        FairMutex::fair(Arc::clone(&self.engine), name)
    }

    /// Returns a handle to the mutex named `name` and to the value that only its holder can write.
    ///
    /// This sends no request. The name is a Redis key; see [`mutex`](Self::mutex).
    #[must_use]
    pub fn value_mutex(&self, name: &str) -> ValueMutex {
        ValueMutex::new(Arc::clone(&self.engine), name)
    }

    /// Returns a handle to the [`RwLock`] named `name`, which allows many readers or one writer.
    ///
    /// This sends no request. The name is a Redis key; see [`mutex`](Self::mutex).
    #[doc(alias = "getReadWriteLock")]
    #[must_use]
    pub fn rw_lock(&self, name: &str) -> RwLock {
        RwLock::new(Arc::clone(&self.engine), name)
    }

    /// Returns a [`MultiLock`] that acquires all of the named mutexes or none of them.
    ///
    /// This sends no request. Each name is a Redis key; see [`mutex`](Self::mutex). To combine
    /// other lock types or handles with their own settings, use [`MultiLock::of`].
    #[doc(alias = "getMultiLock")]
    #[must_use]
    pub fn multi_lock(&self, names: impl IntoIterator<Item: AsRef<str>>) -> MultiLock {
        MultiLock::new(&self.engine, names.into_iter())
    }

    /// Returns a handle to the leader [`Election`] named `name`.
    ///
    /// This sends no request. The name is a Redis key; see [`mutex`](Self::mutex).
    #[doc(alias = "leader_election")]
    #[must_use]
    pub fn election(&self, name: &str) -> Election {
        Election::new(Arc::clone(&self.engine), name)
    }

    /// Returns a handle to the [`PermitSemaphore`] named `name`, whose permits have leases.
    ///
    /// This sends no request. The name is a Redis key; see [`mutex`](Self::mutex).
    #[doc(alias = "getPermitExpirableSemaphore")]
    #[must_use]
    pub fn permit_semaphore(&self, name: &str) -> PermitSemaphore {
        PermitSemaphore::new(Arc::clone(&self.engine), name)
    }

    /// Returns a handle to the [`Semaphore`] named `name`, whose permits have no owner or lease.
    ///
    /// This sends no request. The name is a Redis key; see [`mutex`](Self::mutex).
    #[doc(alias = "getSemaphore")]
    #[must_use]
    pub fn semaphore(&self, name: &str) -> Semaphore {
        Semaphore::new(Arc::clone(&self.engine), name)
    }

    /// Returns a handle to the countdown [`Latch`] named `name`.
    ///
    /// This sends no request. The name is a Redis key; see [`mutex`](Self::mutex).
    #[doc(alias = "getCountDownLatch")]
    #[must_use]
    pub fn latch(&self, name: &str) -> Latch {
        Latch::new(Arc::clone(&self.engine), name)
    }

    /// Returns a handle to the [`Job`] named `name`, which runs at most once per `period`.
    ///
    /// This sends no request. The name is a Redis key; see [`mutex`](Self::mutex). `period` must be
    /// a whole number of milliseconds between 10 ms and 100 years.
    #[must_use]
    pub fn job(&self, name: &str, period: Duration) -> Job {
        Job::new(Arc::clone(&self.engine), name, Periods::Fixed(period))
    }

    /// Returns a handle to the [`Job`] named `name`, whose periods follow `calendar`.
    ///
    /// This sends no request. The name is a Redis key; see [`mutex`](Self::mutex).
    #[cfg(feature = "calendar")]
    #[doc(alias = "cron")]
    #[must_use]
    pub fn calendar_job(&self, name: &str, calendar: crate::Calendar) -> Job {
        for warning in &calendar.warnings {
            crate::telemetry::config_warning(warning);
        }
        Job::new(Arc::clone(&self.engine), name, Periods::Calendar(calendar))
    }

    /// Returns a handle to the [`Counter`] named `name`, an atomic integer.
    ///
    /// This sends no request. The name is a Redis key; see [`mutex`](Self::mutex).
    #[doc(alias = "getAtomicLong")]
    #[must_use]
    pub fn counter(&self, name: &str) -> Counter {
        Counter::new(Arc::clone(&self.engine), name)
    }

    /// Returns a handle to the [`FloatCounter`] named `name`, an atomic float.
    ///
    /// This sends no request. The name is a Redis key; see [`mutex`](Self::mutex).
    #[doc(alias = "getAtomicDouble")]
    #[must_use]
    pub fn float_counter(&self, name: &str) -> FloatCounter {
        FloatCounter::new(Arc::clone(&self.engine), name)
    }

    /// Creates a new [`Owner`], an identity for reentrant locking.
    ///
    /// Pass it to [`Mutex::owner`] to re-enter a lock that the owner already holds. This sends no
    /// request.
    #[must_use]
    pub fn owner(&self) -> Owner {
        self.engine.new_owner()
    }

    #[cfg(feature = "blocking")]
    pub(crate) fn id(&self) -> crate::model::ClientId {
        self.engine.id()
    }

    /// Returns the directory of the local store, or `None` for any other store.
    #[must_use]
    pub fn directory(&self) -> Option<&Path> {
        self.engine.directory()
    }

    /// Closes the client and waits for queued releases to complete.
    ///
    /// Waiting calls fail with [`Error::Closed`]. Locks that still have a guard are not released,
    /// because their critical sections may still be running; renewal stops and their leases expire.
    /// Dropping such a guard later still releases its lock.
    ///
    /// If the store does not confirm a release within the [call timeout], the lock is left to
    /// expire. The client disconnects once no release is pending and no guard has a valid lease.
    ///
    /// If a `run_until` has just waited for the store in vain, that time counts toward the timeout.
    ///
    /// Lock handles and clones of the client do not keep it connected. Updates to a `Semaphore` or
    /// `Latch` are still retried for 30 s, because no TTL would correct a missed one.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the client stays closed and the releases continue in the
    /// background.
    ///
    /// [call timeout]: ClientBuilder::call_timeout
    #[doc(alias = "shutdown")]
    pub async fn close(self) -> CloseReport {
        self.close_with(LiveHolds::Keep).await
    }

    /// Closes the client and releases all of its locks, including those that still have a guard.
    ///
    /// Each of those leases is marked as lost before its lock is released. Code that does not stop
    /// when its lease is lost keeps running without the lock. In other respects this behaves like
    /// [`Client::close`].
    pub async fn close_and_release(self) -> CloseReport {
        self.close_with(LiveHolds::Release).await
    }

    async fn close_with(self, live: LiveHolds) -> CloseReport {
        let (stats, outstanding) = engine::close(&self.engine, live).await;
        CloseReport {
            released: stats.released,
            unreleased: stats.pending + stats.in_flight + stats.abandoned,
            outstanding,
        }
    }

    pub(crate) fn engine(&self) -> &Arc<Engine> {
        &self.engine
    }
}

// Rustdoc lists methods in the order of their declaration, and most users need these last.
mod admin;
mod recovery;

/// Prints only the client ID (the prefix of its hold IDs), since the output can appear in traces.
impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client")
            .field("id", &format_args!("{}", self.engine.id()))
            .finish_non_exhaustive()
    }
}

// Defined here so that `lock` does not depend on `client`.
impl RedLock {
    /// Creates a handle to the lock `name`, given one client for each server.
    #[doc(alias = "getRedLock")]
    #[must_use]
    pub fn new<C: Borrow<Client>>(clients: impl IntoIterator<Item = C>, name: &str) -> Self {
        let member = |client: C| client.borrow().mutex(name);
        Self::from_members(name, clients.into_iter().map(member).collect())
    }
}

/// Release statistics returned by [`Client::close`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct CloseReport {
    /// The number of background releases that the store confirmed over the client's lifetime.
    pub released: usize,
    /// The number of unconfirmed releases. Those locks may stay held until their TTL expires.
    pub unreleased: usize,
    /// The number of locks that were left held because they still had a guard. Their leases are no
    /// longer renewed. Locks released by [`Client::close_and_release`] are not counted.
    pub outstanding: usize,
}
