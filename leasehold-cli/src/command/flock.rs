//! Shared and exclusive locks on one name, as in flock(1).
//!
//! An exclusive lock is a mutex and a shared lock is a read lock. Both use the same key, so they
//! exclude each other, but the store rejects a request for the other kind instead of queueing it.
//! The caller therefore waits as the kind that it found: for the write lock if it is exclusive, and
//! for the mutex if it is shared. A shared caller releases that mutex at once and starts over.

use leasehold::{Client, Error, LockKind, Member, MultiLock};
use tokio::time::Instant;

use super::locks::{AnyGuard, AnyLock};
use crate::config::{Kind, Run};

/// How often to retry a rejected request if no lock has changed its kind. Either the holder has
/// left in the meantime, or the error has another cause.
const MAX_RETRIES: u32 = 10;

/// Acquires the locks. Returns `None` if one is still busy when the wait limit expires.
pub(super) async fn acquire(client: &Client, task: &Run) -> Result<Option<AnyGuard>, Error> {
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
        match find_other_kind(client, &task.locks.names, shared).await? {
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
) -> Result<Option<Vec<&'a String>>, Error> {
    let mut found = vec![];
    for name in names {
        let status = client.status(name).await;
        let is_other = match status.map(|status| status.map(|status| status.kind)) {
            Ok(None) => false,
            Ok(Some(LockKind::Mutex | LockKind::Fair)) => shared,
            Ok(Some(LockKind::ReadWrite)) => !shared,
            Ok(Some(_)) | Err(Error::Protocol(_)) => return Ok(None),
            Err(error) => return Err(error),
        };
        found.extend(is_other.then_some(name));
    }
    Ok(Some(found))
}
