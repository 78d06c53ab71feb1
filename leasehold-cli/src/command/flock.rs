//! Shared and exclusive locks on one name, as in flock(1).
//!
//! An exclusive lock is a mutex and a shared lock is a read lock. Both use the same key, so they
//! exclude each other, but the store rejects a request for the other kind instead of queueing it.
//! The caller therefore waits as the kind that it found: for the write lock if it is exclusive, and
//! for the mutex if it is shared. A shared caller releases that mutex at once and starts over.
//!
//! Version 0.1.0 exits with 65 if a plain `run` finds a read-write lock. To keep that result for
//! existing scripts, a plain `run` waits only for holders whose label shows `-s` or `-x`. It has no
//! such label itself, so it polls for the mutex instead of taking the write lock.

use std::time::Duration;

use leasehold::{Client, Error, Holder, LockKind, Member, MultiLock};
use tokio::time::{Instant, sleep};

use super::locks::{AnyGuard, AnyLock};
use crate::config::{FLOCK_SUFFIXES, Kind, Run, WaitLimit};

/// How often to retry a rejected request if no lock has changed its kind. Either the holder has
/// left in the meantime, or the error has another cause.
const MAX_RETRIES: u32 = 10;
/// How often a plain `run` retries while it waits for a read-write lock.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Acquires the locks. Returns `None` if one is still busy when the wait limit expires.
pub(super) async fn acquire(
    client: &Client,
    task: &Run,
    explicit: bool,
) -> Result<Option<AnyGuard>, Error> {
    let (start, shared) = (Instant::now(), task.locks.kind == Kind::Read);
    let (mut other_kind, mut retries) = (vec![], 0);
    loop {
        let locks = locks(client, task, &other_kind);
        let error = match locks.acquire(task.wait_limit.after(start.elapsed())).await {
            Ok(Some(guard)) if shared && !other_kind.is_empty() => {
                // An unconfirmed release continues in the background.
                let _ = guard.release().await;
                other_kind.clear();
                continue;
            }
            Err(error @ Error::Protocol(_)) => error,
            result => return result,
        };
        match find_other_kind(client, &task.locks.names, shared, explicit).await? {
            Some(found) if !explicit && !found.is_empty() => {
                let delay = match task.wait_limit.after(start.elapsed()) {
                    WaitLimit::Unbounded => POLL_INTERVAL,
                    WaitLimit::Timeout(wait) if !wait.is_zero() => wait.min(POLL_INTERVAL),
                    _ => return Ok(None),
                };
                sleep(delay).await;
                retries = 0;
            }
            Some(found) if found != other_kind => (other_kind, retries) = (found, 0),
            Some(_) if retries < MAX_RETRIES => retries += 1,
            _ => return Err(error),
        }
    }
}

/// Returns the locks to request, given the names that are in use as the other kind.
fn locks(client: &Client, task: &Run, other_kind: &[&String]) -> AnyLock {
    let spec = &task.locks;
    let member = |name: &String| {
        let (mut mutex, mut rw_lock) = (client.mutex(name), client.rw_lock(name));
        if spec.fenced {
            (mutex, rw_lock) = (mutex.fenced(), rw_lock.fenced());
        }
        match (spec.kind == Kind::Read, other_kind.contains(&name)) {
            (true, false) => Member::Read(rw_lock),
            (false, true) => Member::Write(rw_lock),
            (true, true) | (false, false) => Member::Mutex(mutex),
        }
    };
    AnyLock::multi(MultiLock::of(spec.names.iter().map(member)), task.lease)
}

/// Returns the names that are mutexes if the caller is `shared`, and otherwise those that are
/// read-write locks. Returns `None` if a key is neither.
async fn find_other_kind<'a>(
    client: &Client,
    names: &'a [String],
    shared: bool,
    explicit: bool,
) -> Result<Option<Vec<&'a String>>, Error> {
    let mut found = vec![];
    for name in names {
        let is_other = match client.status(name).await {
            Ok(None) => false,
            Ok(Some(status)) if matches!(status.kind, LockKind::Mutex | LockKind::Fair) => shared,
            Ok(Some(status)) if status.kind == LockKind::ReadWrite => {
                !shared && (explicit || status.holders.iter().any(used_flock_option))
            }
            Ok(Some(_)) | Err(Error::Protocol(_)) => return Ok(None),
            Err(error) => return Err(error),
        };
        found.extend(is_other.then_some(name));
    }
    Ok(Some(found))
}

fn used_flock_option(holder: &Holder) -> bool {
    let label = holder.label.as_deref().unwrap_or_default();
    FLOCK_SUFFIXES.iter().any(|suffix| label.ends_with(suffix))
}
