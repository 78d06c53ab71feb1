//! Shared and exclusive locks on one name, as in flock(1).
//!
//! An exclusive lock is a mutex and a shared lock is a read lock. Both use the same key, so they
//! exclude each other, but the store rejects a request for the other kind instead of queueing it.
//! The caller therefore waits as the kind that it found: for the write lock if it is exclusive, and
//! for the mutex if it is shared. A shared caller releases that mutex at once and starts over.
//!
//! A `run` with neither `-s` nor `-x` always takes the mutex, so that clients that know only
//! mutexes can wait for it. It therefore also releases the write lock, and starts over.

use leasehold::{Client, Error, LockKind, Member, MultiLock};
use tokio::time::Instant;

use crate::config::{Kind, Run, WaitLimit};
use crate::locking::locks::{AnyGuard, AnyLock, rw_lock, with_tokens};

/// How often to retry a rejected request if no lock has changed its kind. Either the holder has
/// left in the meantime, or the error has another cause.
const MAX_RETRIES: u32 = 10;

/// Acquires the locks. Returns `None` if one is still busy when the wait limit expires.
pub(super) async fn acquire(
    client: &Client,
    task: &Run,
    explicit: bool,
    wait_limit: WaitLimit,
) -> Result<Option<AnyGuard>, Error> {
    let (start, shared) = (Instant::now(), task.locks.kind == Kind::Read);
    let (mut other_kind, mut retries) = (vec![], 0);
    let remaining = || wait_limit.after(start.elapsed());
    loop {
        let locks = locks(client, task, &other_kind);
        let error = match locks.acquire(remaining()).await {
            Ok(Some(guard)) if (shared || !explicit) && !other_kind.is_empty() => {
                // The next request follows the release at once, ahead of the waiters that it wakes.
                drop(guard);
                other_kind.clear();
                continue;
            }
            Err(error @ Error::Protocol(_)) => error,
            result => return result,
        };
        let names = match find_other_kind(client, &task.locks.names, shared).await {
            Err(error) if error.is_retryable() && !remaining().is_zero() => continue,
            found => found?.ok_or_else(|| error.clone())?,
        };
        if names != other_kind {
            (other_kind, retries) = (names, 0);
        } else if retries < MAX_RETRIES {
            retries += 1;
        } else {
            return Err(error);
        }
    }
}

/// Returns the locks to request, given the names that are in use as the other kind.
fn locks(client: &Client, task: &Run, other_kind: &[&String]) -> AnyLock {
    let spec = &task.locks;
    let member = |name: &String| {
        let mutex = with_tokens!(client.mutex(name), spec);
        let rw_lock = rw_lock(client, spec, name);
        match (spec.kind == Kind::Read, other_kind.contains(&name)) {
            (true, false) => Member::Read(rw_lock),
            (false, true) => Member::Write(rw_lock),
            (true, true) | (false, false) => Member::Mutex(mutex),
        }
    };
    AnyLock::multi(MultiLock::of(spec.names.iter().map(member)), task.lease)
}

/// Returns the names of the mutexes if the caller is `shared`, and otherwise of the
/// read-write locks. Returns `None` if a key is neither.
async fn find_other_kind<'a>(
    client: &Client,
    names: &'a [String],
    shared: bool,
) -> Result<Option<Vec<&'a String>>, Error> {
    let mut found = vec![];
    for name in names {
        let status = match client.status(name).await {
            Ok(Some(status)) => status,
            Ok(None) => continue,
            Err(Error::Protocol(_)) => return Ok(None),
            Err(error) => return Err(error),
        };
        let is_other = match status.kind {
            LockKind::Mutex | LockKind::Fair => shared,
            LockKind::ReadWrite => !shared,
            _ => return Ok(None),
        };
        found.extend(is_other.then_some(name));
    }
    Ok(Some(found))
}
