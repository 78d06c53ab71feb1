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
/// How often it retries if a holder has no client record. A record that expired during a long wait
/// is written again a second after the acquisition.
const MAX_RECORD_RETRIES: u32 = 30;

/// Acquires the locks. Returns `None` if one is still busy when the wait limit expires.
pub(super) async fn acquire(
    client: &Client,
    task: &Run,
    explicit: bool,
) -> Result<Option<AnyGuard>, Error> {
    let (start, shared) = (Instant::now(), task.locks.kind == Kind::Read);
    let (mut other_kind, mut retries, mut record_retries) = (vec![], 0, 0);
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
        let Some(found) = find_other_kind(client, &task.locks.names, shared).await? else {
            return Err(error);
        };
        let names = Vec::from_iter(found.iter().map(|(name, _)| *name));
        let mut holders = found.iter().flat_map(|(_, holders)| holders);
        if explicit && names != other_kind {
            (other_kind, retries) = (names, 0);
        } else if !explicit && holders.clone().any(used_flock_option) {
            match task.wait_limit.after(start.elapsed()) {
                WaitLimit::Unbounded => sleep(POLL_INTERVAL).await,
                WaitLimit::Timeout(wait) if !wait.is_zero() => sleep(wait.min(POLL_INTERVAL)).await,
                _ => return Ok(None),
            }
            (retries, record_retries) = (0, 0);
        } else if !explicit
            && record_retries < MAX_RECORD_RETRIES
            && holders.any(|holder| holder.pid.is_none())
        {
            sleep(POLL_INTERVAL).await;
            record_retries += 1;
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

/// Returns the names and holders of the mutexes if the caller is `shared`, and otherwise of the
/// read-write locks. Returns `None` if a key is neither.
async fn find_other_kind<'a>(
    client: &Client,
    names: &'a [String],
    shared: bool,
) -> Result<Option<Vec<(&'a String, Vec<Holder>)>>, Error> {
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
        found.extend(is_other.then_some((name, status.holders)));
    }
    Ok(Some(found))
}

fn used_flock_option(holder: &Holder) -> bool {
    let label = holder.label.as_deref().unwrap_or_default();
    FLOCK_SUFFIXES.iter().any(|suffix| label.ends_with(suffix))
}
