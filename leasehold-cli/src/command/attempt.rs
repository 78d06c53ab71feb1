//! Chooses how `run` and `elect` acquire their locks.

use leasehold::{Client, Error};

use super::locks::AnyLock;
use super::session::{Attempt, busy_message};
use super::{elect, flock, predecessor, scheduled_run};
use crate::config::{Mode, Run, StoreConfig, WaitLimit};

pub(super) fn locks(clients: &[Client], store: &StoreConfig, task: &Run) -> Result<AnyLock, Error> {
    match clients {
        [client] => Ok(AnyLock::new(client, &task.locks, task.lease)),
        several => AnyLock::red_lock(several, &task.locks, task.lease, store.longest_lease),
    }
}

/// Like [`attempt`], but a lock that is being recovered on this host does not count as busy.
pub(super) async fn attempt_after_recovery(
    clients: &[Client],
    store: &StoreConfig,
    task: &Run,
    locks: &AnyLock,
) -> Result<Attempt, Error> {
    tokio::select! {
        biased;
        () = predecessor::wait(clients, store, task) => {}
        // A RedLock need not wait for the release on an unreachable server.
        Ok(Some(guard)) = locks.acquire(WaitLimit::Unbounded), if clients.len() > 1 => {
            return Ok(Ok(guard));
        }
    }
    attempt(clients, store, task, locks).await
}

/// Acquires the lock in the way that the task's mode requires.
pub(super) async fn attempt(
    clients: &[Client],
    store: &StoreConfig,
    task: &Run,
    locks: &AnyLock,
) -> Result<Attempt, Error> {
    let guard = match (&task.mode, clients) {
        (Mode::Job(spec), [client]) => return scheduled_run::claim(client, task, spec).await,
        (Mode::Elect(value), [client]) => Some(elect::campaign(client, store, task, value).await?),
        (&Mode::Flock { explicit }, [client]) => flock::acquire(client, task, explicit).await?,
        _ => locks.acquire(task.wait_limit).await?,
    };
    Ok(guard.ok_or_else(|| busy_message(&task.locks)))
}
