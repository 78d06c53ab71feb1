//! Administrative client methods for locks of any kind: status, list, diagnostics and force-unlock.

use std::time::Duration;

use super::Client;
use crate::engine::admin;
use crate::error::{Error, Result};
use crate::lock::{Scan, Status};
use crate::model::{Examined, HoldId};

impl Client {
    /// Returns the status of the lock named `name`, of any kind, or `None` if it does not exist.
    ///
    /// This is intended for administrative tools that show holders and waiters. If you know the
    /// kind of lock, query its handle instead.
    ///
    /// Semaphores, latches and counters are indistinguishable in the store, so all are reported as
    /// [`Number`](crate::LockKind::Number). A lock in the [plain format](crate::Wire::Plain) is
    /// recognized only if Leasehold acquired it. For another library's plain lock, call
    /// [`Mutex::status`](crate::Mutex::status) on a handle with that format.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Protocol`] if the key is not recognized as a lock, or another [`Error`] if
    /// the request fails.
    ///
    /// # Examples
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> leasehold::Result<()> {
    /// let client = leasehold::Client::memory();
    /// let guard = client.mutex("lock:orders:42").lock().await?;
    /// let status = client.status("lock:orders:42").await?.expect("the lock is held");
    /// assert_eq!(status.kind, leasehold::LockKind::Mutex);
    /// assert_eq!(&status.holders[0].hold, guard.hold_id());
    /// # Ok(())
    /// # }
    /// ```
    #[doc(alias = "isExists")]
    #[doc(alias = "inspect")]
    pub async fn status(&self, name: &str) -> Result<Option<Status>> {
        Status::read(self.engine(), name).await
    }

    /// Lists the held locks whose names match `pattern`, sorted by name.
    ///
    /// In the pattern, `*` matches any string and `?` matches one character. If the client has a
    /// [prefix](crate::ClientBuilder::prefix), only locks under that prefix are listed, and their
    /// names are matched and returned without it.
    ///
    /// Locks in the plain format are listed only if that is the client's
    /// [default](crate::ClientBuilder::wire), because the scan must then read the start of
    /// every matching string. Other libraries' plain locks, those without a TTL, semaphores without
    /// leases, latches and counters are omitted, because they are indistinguishable from other
    /// strings.
    ///
    /// On Redis this scans the whole keyspace, so use it for administration only. The
    /// [call timeout](crate::ClientBuilder::call_timeout) applies to each page of the scan, not to
    /// the whole call. To process the locks as they are found, use [`scan`](Self::scan).
    ///
    /// The result is not a snapshot. In a cluster, it omits a held lock whose slot moves to a
    /// master that the call has already scanned.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Unavailable`], [`Error::Timeout`] or [`Error::Refused`] if a request fails.
    pub async fn list(&self, pattern: &str) -> Result<Vec<Status>> {
        let (mut scan, mut found) = (self.scan(pattern), Vec::new());
        while let Some(page) = scan.next_page().await? {
            found.extend(page);
        }
        found.sort_unstable_by(|one, two| one.name.cmp(&two.name));
        found.dedup_by(|one, two| one.name == two.name);
        Ok(found)
    }

    /// Returns the sorted names of the [jobs](crate::Job) that have run and match `pattern`.
    ///
    /// The pattern, the prefix and the cost are the same as for [`list`](Self::list). A job is
    /// listed until it is [reset](crate::Job::reset).
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`list`](Self::list).
    pub async fn list_jobs(&self, pattern: &str) -> Result<Vec<String>> {
        admin::job_names(self.engine(), pattern).await
    }

    /// Starts a scan that returns the locks of [`list`](Self::list) one page at a time.
    ///
    /// Use this to show progress, to limit the load on the store, or to avoid keeping all locks in
    /// memory. The pages are not sorted, and may repeat a name.
    ///
    /// # Examples
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> leasehold::Result<()> {
    /// let client = leasehold::Client::memory();
    /// let _guard = client.mutex("lock:orders:42").lock().await?;
    /// let mut scan = client.scan("lock:orders:*");
    /// while let Some(page) = scan.next_page().await? {
    ///     for status in page {
    ///         println!("{} has {} waiters", status.name, status.waiting);
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn scan(&self, pattern: &str) -> Scan {
        Scan::new(self.engine(), pattern)
    }

    /// Checks that the store can serve requests now.
    ///
    /// On Redis, this pings every master and verifies its role. Unlike other calls it does not
    /// retry: while the client cannot connect, it fails at once with the reason. It only waits for
    /// a connection whose first attempt is still in progress.
    ///
    /// Do not use this in a readiness or liveness probe unless the process is useless without the
    /// store. An outage would remove or restart every pod at once.
    ///
    /// # Errors
    ///
    /// - [`Error::Unavailable`] or [`Error::Timeout`] if a master is unreachable or does not reply
    ///   within the [response timeout](crate::ClientBuilder::response_timeout).
    /// - [`Error::Refused`] or [`Error::Config`] if a [lazy](crate::ClientBuilder::lazy) client has
    ///   wrong credentials or settings.
    /// - [`Error::Closed`] if the client is closed.
    ///
    /// # Examples
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() {
    /// let client = leasehold::Client::memory();
    /// let status = if client.check_health().await.is_ok() { 200 } else { 503 };
    /// assert_eq!(status, 200);
    /// # }
    /// ```
    #[doc(alias = "ping")]
    #[doc(alias = "health_check")]
    pub async fn check_health(&self) -> Result<()> {
        self.engine().check_health().await
    }

    /// Checks whether the store is configured safely for locking.
    ///
    /// This acquires, renews and releases scratch locks under the client's prefix, and waits for a
    /// release notification. On Redis, the other
    /// [checks](crate::manual::operations#checking-a-deployment-with-doctor) cover eviction,
    /// persistence, ACL permissions, failover, clock skew and servers that cannot exclude.
    ///
    /// The result has one report per server, plus one for the sentinels or the cluster as a whole.
    /// A check that the Redis user is not permitted to run is also reported as a
    /// [finding](crate::Finding). If a client cannot connect to the store, use
    /// [`ClientBuilder::examine`](crate::ClientBuilder::examine).
    ///
    /// No existing data is changed: the checks use random names and delete their keys again. They
    /// send about 150 commands and count in the client's metrics, so run them at startup or from
    /// administrative tools, not for every lock.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Unavailable`] or [`Error::Refused`] if no server could be checked.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, scratch keys may remain for up to ten seconds.
    ///
    /// # The live check
    ///
    /// An ordinary client takes these steps:
    ///
    /// 1. It acquires 16 mutexes, which fall into different hash slots unless the prefix has a hash
    ///    tag.
    /// 2. It tries one of them again, which must be busy.
    /// 3. It renews them in batches, as the watchdog does.
    /// 4. It subscribes to one, releases it, waits for the notification, and acquires it again.
    /// 5. It releases them all.
    ///
    /// A step that does not complete fails after the call timeout, or after 3 seconds if it waits
    /// for pub/sub. Findings of the live check appear in the report of the cluster or the
    /// sentinels, or else in that of the master.
    ///
    /// # Managed services and proxies
    ///
    /// `doctor` tests commands by running them, rather than inferring support from the server's
    /// version. A rejected command never stops it. Without `CONFIG GET`, it reads the eviction
    /// policy, persistence and replication from `INFO`, and its fixes refer to the provider's
    /// console or parameter group. The `unseen` note lists the settings that it could not read, for
    /// you to confirm there.
    ///
    /// # Examples
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> leasehold::Result<()> {
    /// use leasehold::Severity;
    ///
    /// let client = leasehold::Client::memory();
    /// for server in client.examine().await? {
    ///     for finding in &server.findings {
    ///         eprintln!("{}: {}: {}", server.name, finding.severity, finding.seen);
    ///         eprintln!("  impact: {}", finding.why);
    ///     }
    ///     assert!(server.worst() < Some(Severity::Error));
    /// }
    /// # Ok(())
    /// # }
    /// ```
    #[doc(alias = "doctor")]
    #[doc(alias = "diagnose")]
    pub async fn examine(&self) -> Result<Vec<Examined>> {
        admin::examine(self.engine()).await
    }

    /// Releases the lock named `name` regardless of kind or holder, and returns `true` if it was
    /// held.
    ///
    /// This wakes the lock's waiters. Critical sections may overlap until the previous holders have
    /// [detected the loss](crate::manual::leases_and_loss#detecting-a-loss) and stopped. For a
    /// [`PermitSemaphore`](crate::PermitSemaphore), all acquired permits are released.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Protocol`], and leaves the key unchanged, if the key is not
    /// [recognized](Self::status) as a lock or is a [`Number`](crate::LockKind::Number), which has
    /// no recorded holders. As with [`Mutex::force_unlock`](crate::Mutex::force_unlock), the client
    /// does not retry after [`Error::Timeout`].
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the lock may or may not be released.
    #[doc(alias = "forceUnlock")]
    #[doc(alias = "delete")]
    #[doc(alias = "unlink")]
    pub async fn force_unlock(&self, name: &str) -> Result<bool> {
        let engine = self.engine();
        admin::force_unlock_any(engine, &engine.name(name)?).await
    }

    /// Releases one hold of the lock named `name`, and returns `true` if it held the lock.
    ///
    /// Take `hold` from a [`Status`]. Unlike [`force_unlock`](Self::force_unlock), this never
    /// affects a client that has acquired the lock since, because the store compares the ID and
    /// releases in one step. Other readers and permit holders keep their holds too. Redisson uses
    /// one ID for all acquisitions of a thread, so they cannot be told apart.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Protocol`] if the key cannot be a lock, or another [`Error`] if a request
    /// fails. The release is sent once, but it is safe to repeat the call.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the hold may or may not be released.
    #[doc(alias = "evict")]
    pub async fn force_unlock_hold(&self, name: &str, hold: &HoldId) -> Result<bool> {
        let engine = self.engine();
        admin::force_unlock_hold(engine, &engine.name(name)?, hold).await
    }

    /// Waits up to `wait` until the lock named `name`, of any kind, has
    /// [no holder](Status::is_free). Fails with [`Error::Busy`] if it still has one.
    ///
    /// This acquires nothing, so the lock may be held again when the call returns, and the call
    /// can miss a short gap between two holders. It reads the lock after each release notification,
    /// when the TTL ends, and every 2 s. A fair mutex with waiters notifies only them.
    ///
    /// If a restart, a flush or a failover loses a lock that the call has seen held, the call gives its holder
    /// the time to [restore](crate::manual::failover) it. It then also waits until the pause of new locks has ended.
    ///
    /// If the client's [default format](crate::ClientBuilder::wire) is plain, any string counts as
    /// held, even a number, and so does a semaphore that has no holder when the call begins. Other
    /// clients take a number for such a semaphore, and log a warning if it has a TTL.
    /// [`status`](Self::status) does not depend on the default format.
    ///
    /// # Errors
    ///
    /// Returns the errors of [`status`](Self::status). The call retries during an outage, and fails
    /// if that lasts until `wait` has elapsed. The last request may take one more second, or the
    /// [minimum request time](crate::ClientBuilder::min_request_time). A request that checks for a
    /// loss of data may take three times as long.
    ///
    /// # Cancel safety
    ///
    /// This method is cancel safe.
    ///
    /// # Examples
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> leasehold::Result<()> {
    /// use std::time::Duration;
    ///
    /// let client = leasehold::Client::memory();
    /// let reader = client.rw_lock("lock:catalog").read().await?;
    /// assert!(client.wait_until_free("lock:catalog", Duration::ZERO).await.is_err());
    /// drop(reader);
    /// client.wait_until_free("lock:catalog", Duration::MAX).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub async fn wait_until_free(&self, name: &str, wait: Duration) -> Result<()> {
        let engine = self.engine();
        admin::wait_until_free(engine, &engine.name(name)?, wait)
            .await?
            .then_some(())
            .ok_or(Error::Busy)
    }
}
