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
/// # Name collisions
///
/// Two forms of [name](crate::manual::choosing#names) can collide with the name `x`: `{x}`, and a
/// side key of `x`. Each works if the other is not in use. The prefix counts as part of the name.
///
/// | Both in use | Result |
/// |---|---|
/// | The permit semaphores `x` and `{x}` | While one has acquired permits, even expired ones, calls on the other fail with an `Error::Protocol` that names both |
/// | The jobs, elections, or fair, read-write or fenced locks `x` and `{x}` | They are separate locks, but share a job claim, leader record, queue, writer preference or token counter |
/// | A name that is also a side key of `x` | A call that needs the key fails with an `Error::Protocol` that names both, and changes nothing. A job runs without its run record |
/// | A counter, semaphore, latch or plain lock whose name is the token counter or job claim of `x` | The two overwrite or block each other, because their keys look alike |
///
/// The client logs a warning when it starts to use names of one of these forms, except for those
/// that end in `:timeout`. It cannot detect two such semaphores on Dragonfly, if its ACL denies the
/// other name, if the other's count was evicted, or if Redisson or another client without this
/// check acquires the other's permits.
///
/// Give each primitive its own name. A semaphore, a latch and a counter with the same name modify
/// the same number. If a mutex shares that name, whichever is used second fails because the key has
/// the wrong type.
///
/// # Background releases
///
/// If a caller drops an acquire that is in flight, the client sends a release after it on the same
/// connection. If that connection was lost, it releases on a new one, and again later in case the
/// acquire was delayed.
///
/// If the store is unavailable, the client retries a background release for one full TTL, by which
/// time the lock has expired on its own.
///
/// An async client that is dropped without `close` retries its releases until their leases expire,
/// or its runtime shuts down. Dropping the last handle of a blocking client closes it.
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
    ///
    /// If the URL has no path, the local store keeps its locks in `LEASEHOLD_DIR` or
    /// else `/run/lock/leasehold-UID`. Where that cannot be created, as on macOS, it uses
    /// `/tmp/leasehold-UID`. The directory must be private to the user and on a local disk, with a
    /// path of at most 80 bytes (76 on macOS). The OS may clean both default locations, so set a
    /// path for counters that must last.
    ///
    /// # File descriptors
    ///
    /// Each held lock uses one file descriptor, and a waiter uses none. The library reserves more,
    /// so that it can still renew and release locks when the process runs out: 16, plus up to 1/16
    /// of the process limit (`ulimit -n`). At that limit, the client cannot acquire even a free
    /// lock. It retries until the call times out, and then returns `Error::Unavailable`.
    ///
    /// # A full or read-only disk
    ///
    /// The local store keeps the names of each hash tag in one file, which takes about twice the
    /// size of its contents and shrinks with them. Binary data is stored as text, so a value of
    /// random bytes needs about 4.6 times its size on disk. `/run/lock`, the default location,
    /// often has only 5 MiB.
    ///
    /// | Request | On a full disk |
    /// |---|---|
    /// | Read, renew, release or force-unlock; delete a counter, semaphore or latch; reset a job | Works |
    /// | Acquire a lock that has a value, and delete the value or store one that is no larger | Works, also in a new process: `leasehold run NAME -- leasehold value NAME delete` |
    /// | Store a larger value | Refused unless its file has room. The old value stays |
    /// | Acquire another lock, join a fair queue, or create a name | Refused, unless it needs no hold file and its lock file has room |
    ///
    /// A refused request changes nothing. The client retries it as in any outage, and then returns
    /// `Error::Unavailable` with the file and the cause. A refused `commit` still releases the
    /// lock, as abandoned. A write to a `Semaphore` or `Latch` returns `Error::Timeout` instead,
    /// because the client keeps retrying it in the background.
    ///
    /// A lock that is acquired on a full disk is not tied to its process, and the client logs a
    /// warning. As on Redis, it expires after its TTL if its holder is killed or paused, and no
    /// child process inherits it.
    ///
    /// Releases, deletes, the acquire of a lock that has a value, and the removal of a dead holder
    /// by any request use space that each file has reserved. They can still fail:
    ///
    /// - on a copy-on-write file system such as btrfs, ZFS or APFS, where overwriting needs free
    ///   space
    /// - in a file that was last written by a client that reserves no space
    /// - after releases and growing counters have added more than about 500 bytes to one file. Each
    ///   client that changes a `Semaphore` or `Latch` adds about 150 bytes for a minute, and a job
    ///   adds its outcome
    ///
    /// On a read-only file system, every request is refused in the same way, and holders lose their
    /// locks when their leases expire. `leasehold doctor` reports a full or read-only disk as an
    /// error.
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
