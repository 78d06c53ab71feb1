//! Checks that a lock was busy and not unreachable, and names its holders.

use std::time::Duration;

use leasehold::{Client, Error, OptionalExtension, RedLock, Refusal, Status};
use tokio::task::JoinSet;
use tracing::instrument::WithSubscriber;
use tracing::subscriber::NoSubscriber;

use super::snapshot::Snapshot;
use crate::config::{LockRef, WaitLimit};
use crate::connect::client::lock_status;
use crate::view;

/// How long an unresponsive server of a RedLock may delay the message, unless the user allows more.
const REPLY_TIMEOUT: Duration = Duration::from_millis(500);

/// Fails if a busy result follows a wait, and the store cannot serve `names` now.
///
/// A waiter sleeps until it is notified, so it may not have noticed that the server stopped.
pub(crate) async fn confirm(
    client: &Client,
    names: &[String],
    wait_limit: WaitLimit,
) -> Result<(), Error> {
    if wait_limit.is_zero() {
        return Ok(());
    }
    check_available(client, names).await
}

/// Fails if the store cannot serve `names`, without retrying for the whole call timeout.
pub(crate) async fn check_available(client: &Client, names: &[String]) -> Result<(), Error> {
    let mut reads = JoinSet::new();
    for name in names {
        let (client, name) = (client.clone(), name.clone());
        reads.spawn(async move {
            let mutex = client.mutex(&name);
            let probe = client.wait_until_free(&name, Duration::ZERO);
            tokio::select! {
                // The CLI ignores whether the lock is free, so a warning about that would mislead.
                read = probe.with_subscriber(NoSubscriber::new()) => replied(read.optional()),
                // This retries for longer, but has one key, so it works while a slot migrates.
                Ok(()) = async { replied(mutex.is_locked().await) } => Ok(()),
            }
        });
    }
    reads.join_all().await.into_iter().collect()
}

fn replied<T>(read: Result<T, Error>) -> Result<(), Error> {
    match read {
        // A key of another type and a narrow ACL cause these replies.
        Ok(_) | Err(Error::Protocol(_) | Error::Refused(Refusal::Permission(_))) => Ok(()),
        Err(error) => Err(error),
    }
}

/// Describes the holders of the first of `locks` that has any.
pub(crate) async fn holders(client: &Client, locks: &[LockRef]) -> Option<String> {
    for lock in locks {
        let status = read_holders(client, lock).await.ok()?;
        if let Some(holders) = status.as_ref().and_then(view::holders) {
            return Some(match locks {
                [_] => format!("holder: {holders}"),
                _ => format!("holder of {:?}: {holders}", lock.name),
            });
        }
    }
    None
}

/// Tries the reads that have one key first, because they work while a slot migrates.
async fn read_holders(client: &Client, lock: &LockRef) -> Result<Option<Status>, Error> {
    if !lock.plain {
        if let found @ Ok(Some(_)) = client.mutex(&lock.name).status().await {
            return found;
        }
        if let found @ Ok(Some(_)) = client.rw_lock(&lock.name).status().await {
            return found;
        }
    }
    lock_status(client, lock).await
}

pub(crate) async fn red_lock_holders(lock: &RedLock, timeout: Option<Duration>) -> Option<String> {
    let lock = lock
        .clone()
        .answer_timeout(timeout.unwrap_or_default().max(REPLY_TIMEOUT));
    Snapshot::read(&lock).await.ok()?.holders()
}

/// Appends the holders to a busy message, if they are known.
pub(crate) fn with_holders(message: String, holders: Option<String>) -> String {
    match holders {
        Some(holders) => format!("{message}; {holders}"),
        None => message,
    }
}
