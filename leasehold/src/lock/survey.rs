//! Administrative client methods for locks of any kind: status, list, diagnostics and force-unlock.

use super::Status;
use super::handle::Handle;
use super::holder::identify;
use crate::client::Client;
use crate::engine::Core;
use crate::error::{Error, Result};
use crate::model::{ClientId, Examined, LockKind, Name};
use crate::op::permit::{self, Keys};
use crate::op::{any, fair, mutex, plain, queue, rw_whole};
use crate::store::glob;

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
        let mut found = look(self.core(), name).await?;
        identify(self.core(), found.iter_mut().flat_map(Status::people)).await?;
        Ok(found)
    }

    /// Lists the held locks whose names match `pattern`, sorted by name.
    ///
    /// In the pattern, `*` matches any string and `?` matches one character. If the client has a
    /// [prefix](crate::ClientBuilder::prefix), only locks under that prefix are listed, and their
    /// names are matched and returned without it.
    ///
    /// Semaphores without leases, latches, counters and locks in the
    /// [plain format](crate::Wire::Plain) are omitted, because they are indistinguishable from
    /// other string keys.
    ///
    /// On Redis this scans the whole keyspace, so use it for administration only.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Unavailable`], [`Error::Timeout`] or [`Error::Refused`] if a request fails.
    #[doc(alias = "scan")]
    pub async fn list(&self, pattern: &str) -> Result<Vec<Status>> {
        let core = self.core();
        let shared = &core.shared;
        let prefix = core.prefix()?;
        let wide = format!("{prefix}{pattern}");
        let keys = shared.store.names(&wide, core.call_limit());
        let keys = shared.life.while_open(keys).await?;
        // A star in the prefix is no wildcard, but the store took it for one.
        let named = |key: &String| key.strip_prefix(prefix).map(str::to_owned);
        let mut names: Vec<String> = keys
            .iter()
            .filter(|key| !ClientId::is_record(key))
            .filter_map(named)
            .filter(|name| glob(pattern, name))
            .collect();
        names.sort();
        names.dedup();
        let mut found = Vec::new();
        for name in names {
            match look(core, &name).await {
                Ok(seen) => found.extend(seen.filter(is_told)),
                // Keys of others, and names that no lock can have.
                Err(Error::Protocol(_) | Error::Config(_)) => {}
                Err(other) => return Err(other),
            }
        }
        identify(core, found.iter_mut().flat_map(Status::people)).await?;
        Ok(found)
    }

    /// Checks whether the store is configured safely for locking.
    ///
    /// The [checks](crate::manual::operations#checking-a-deployment-with-doctor) cover eviction,
    /// persistence, ACL permissions, failover and clock skew.
    ///
    /// The result has one report per server, plus one for the sentinels or the cluster as a whole.
    /// A check that the Redis user is not permitted to run is also reported as a
    /// [finding](crate::Finding). If a client cannot connect to the store, use
    /// [`ClientBuilder::examine`](crate::ClientBuilder::examine).
    ///
    /// No existing data is changed: the checks create a uniquely named key and delete it
    /// immediately. They send about 50 commands to each server, so run them at startup or from
    /// administrative tools, not for every lock.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Unavailable`] or [`Error::Refused`] if no server could be checked.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the temporary key may remain for up to five seconds.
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
    #[doc(alias = "health_check")]
    pub async fn examine(&self) -> Result<Vec<Examined>> {
        let shared = &self.core().shared;
        let examined = shared.store.examine(self.core().prefix()?);
        shared.life.while_open(examined).await
    }

    /// Releases the lock named `name` regardless of kind or holder, and returns `true` if it was
    /// held.
    ///
    /// This wakes the lock's waiters. Previous holders do not detect the loss until their next
    /// renewal, so critical sections may overlap until then. For a
    /// [`PermitSemaphore`](crate::PermitSemaphore), all acquired permits are released.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Protocol`], and leaves the key unchanged, if the key is not
    /// [recognized](Self::status) as a lock or is a [`Number`](LockKind::Number), which has no
    /// recorded holders. As with [`Mutex::force_unlock`](crate::Mutex::force_unlock), the client
    /// does not retry after [`Error::Timeout`].
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the lock may or may not be released.
    #[doc(alias = "forceUnlock")]
    #[doc(alias = "delete")]
    #[doc(alias = "unlink")]
    pub async fn force_unlock(&self, name: &str) -> Result<bool> {
        let core = self.core();
        let name = core.name(name)?;
        let Some(seen) = core.ask(&any::Inspect::at(&name)).await? else {
            return Ok(false);
        };
        // Each refuses what is not its kind, if that has changed since the look.
        match seen.kind {
            LockKind::Mutex => core.ask(&mutex::ForceUnlock { name }).await,
            LockKind::Fair => {
                let keys = queue::Keys::new(&name);
                core.ask(&fair::ForceUnlock { keys }).await
            }
            LockKind::ReadWrite => core.ask(&rw_whole::ForceUnlock { name }).await,
            LockKind::Plain => core.ask(&plain::ForceUnlock { name }).await,
            LockKind::Permits => take_back(core, &name, seen).await,
            LockKind::Number => Err(Error::protocol(format!(
                "cannot force-unlock {name:?}: the key contains a number (a semaphore, latch or \
                 counter) and has no recorded holders"
            ))),
        }
    }
}

/// Gives back the permits that are out.
async fn take_back(core: &Core, name: &Name, seen: any::Inspected) -> Result<bool> {
    let (mut out, mut holds) = (seen.holding, seen.holds);
    // What others take meanwhile is theirs.
    while out > 0 && !holds.is_empty() {
        if let Some(other) = holds.iter().find(|held| held.id.permits().is_none()) {
            return Err(Error::protocol(format!(
                "cannot force-unlock {name:?}: permit {:?} has an unsupported ID format, so only \
                 the client that acquired it can release it",
                other.id.as_str()
            )));
        }
        for held in holds {
            let (keys, hold) = (Keys::new(name.clone()), held.id);
            core.ask(&permit::Release { keys, hold }).await?;
            out = out.saturating_sub(held.count);
        }
        let rest = core.ask(&any::Inspect::at(name)).await?;
        holds = rest.map_or_else(Vec::new, |rest| rest.holds);
    }
    Ok(true)
}

/// What stands under the name of a handle, which means one of these kinds.
pub(super) async fn status(handle: &Handle, kinds: &[LockKind]) -> Result<Option<Status>> {
    let mut found = look(&handle.core, &handle.name).await?;
    let other = |status: &&Status| !kinds.contains(&status.kind);
    if let Some(Status { name, kind, .. }) = found.as_ref().filter(other) {
        return Err(Error::protocol(format!(
            "the key {name:?} is already used by another kind of lock ({kind}); use a separate \
             name for each kind"
        )));
    }
    identify(&handle.core, found.iter_mut().flat_map(Status::people)).await?;
    Ok(found)
}

async fn look(core: &Core, name: &str) -> Result<Option<Status>> {
    let key = core.name(name)?;
    let seen = core.ask(&any::Inspect::at(&key)).await?;
    Ok(seen.map(|seen| Status::read_any(name, seen)))
}

/// Whether the store tells this kind of lock from keys of others.
fn is_told(status: &Status) -> bool {
    match status.kind {
        LockKind::Number | LockKind::Plain => false,
        LockKind::Mutex | LockKind::Fair | LockKind::ReadWrite | LockKind::Permits => true,
    }
}
