//! The client, which creates lock handles for one store.

// Rustdoc lists methods in the order of their modules.
mod builder;
mod handles;

mod close;

mod admin;
mod credentials;
mod examine;
mod open;
mod recovery;
#[cfg(feature = "tls-no-provider")]
mod tls;

use std::borrow::Borrow;
use std::fmt;
use std::path::Path;
use std::sync::Arc;

use crate::engine::Engine;
use crate::engine::succession::EndedTerms;
use crate::engine::value::ValueTables;
#[cfg(doc)]
use crate::error::Error;
use crate::lock::{ProvedSend, RedLock};

pub use builder::ClientBuilder;

/// A client for one lock store, such as a Redis deployment.
///
/// Cloning is cheap, and all clones share the same connections and state.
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
/// # Name collisions
///
/// Two forms of [name](crate::manual::choosing#names) can collide with the name `x`: `{x}`, and a
/// side key of `x`. Each works if the other is not in use. The prefix counts as part of the name.
///
/// | Both in use | Result |
/// |---|---|
/// | The permit semaphores `x` and `{x}` | While one has acquired permits, even expired ones, calls on the other fail with an `Error::Protocol` that names both |
/// | The jobs `x` and `{x}` | They share a claim. While one has claimed a period, the other fails with an `Error::Config` that names both |
/// | The elections `x` and `{x}` | They share a leader record. While `x` has a leader, a candidate of `{x}` that wins fails in the same way |
/// | The fair, read-write or fenced locks `x` and `{x}` | They are separate locks, but share a queue, writer preference or token counter |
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
/// A client that does not check for collisions, such as another library, can damage either lock.
///
/// # Long names
///
/// Redis rejects a request with a key or channel above its `proto-max-bulk-len`, 512 MB by default.
/// Those that are derived from a name are up to about 100 bytes longer than it, so a name just below
/// the limit may fail only at its release. The request fails with [`Error::Protocol`]. The server
/// also closes the connection, and the client's other calls have to retry. Several such requests
/// per second stall them all.
#[doc(alias = "RedissonClient")]
#[derive(Clone)]
pub struct Client {
    engine: Arc<Engine>,
    value_tables: Arc<ValueTables>,
    ended_terms: Arc<EndedTerms>,
    _guards: ProvedSend,
}

impl Client {
    fn with_engine(engine: Arc<Engine>) -> Self {
        Self {
            value_tables: ValueTables::new(&engine),
            engine,
            ended_terms: Arc::default(),
            _guards: ProvedSend::default(),
        }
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
    /// path of at most 80 bytes (76 on macOS).
    ///
    /// A reboot clears the default location. The store therefore copies the claims of jobs, counters, and values
    /// without a TTL to `/var/tmp/leasehold-UID`, and restores them from there. To start afresh, remove both
    /// directories. The copy lacks the writes of a service with its own `/var/tmp`. It gets what release 0.1.6 has
    /// written only once this release has run that job, locked that value or changed that counter. The OS may
    /// remove a copy that has not been used for weeks, so set a path for data that must last longer.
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
    /// | Acquire another lock, join a fair queue, or create a name | Refused, unless it needs no new file, and the lock's existing file has room |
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

    pub(crate) fn engine(&self) -> &Arc<Engine> {
        &self.engine
    }
}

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
///
/// Dropping a guard of a reentrant lock does not count as a release while another guard remains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct CloseReport {
    /// The number of background releases that the store confirmed over the client's lifetime.
    pub released: usize,
    /// The number of unconfirmed releases. Those locks may stay held until their TTL expires.
    pub unreleased: usize,
    /// The number of locks that were left held because they still had a guard. Their leases are no
    /// longer renewed. Locks that were lost, or released by [`Client::close_and_release`], are not
    /// counted.
    pub outstanding: usize,
}
