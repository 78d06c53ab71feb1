//! Chooses how `run` and `elect` acquire their locks.

use std::time::Duration;

use leasehold::{Client, Error};
use tokio::time::sleep;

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
    let attempt = |wait_limit| attempt(clients, store, task, locks, wait_limit);
    if !predecessor::is_being_recovered(clients, store, task) {
        return attempt(task.wait_limit).await;
    }
    let recovery = predecessor::expected_time(store, task);
    let wait = match task.wait_limit {
        WaitLimit::Timeout(wait) => wait,
        WaitLimit::NoWait | WaitLimit::Unbounded => Duration::ZERO,
    };
    if let Mode::Job(_) = task.mode {
        // A second call could choose another period, so the only one waits longer.
        return attempt(WaitLimit::Timeout(wait.max(recovery))).await;
    }
    if wait >= recovery || matches!(task.wait_limit, WaitLimit::Unbounded) {
        return attempt(task.wait_limit).await;
    }
    let extended_wait = async {
        sleep(wait).await;
        predecessor::wait(clients, store, task).await;
    };
    tokio::select! {
        biased;
        () = extended_wait => attempt(WaitLimit::NoWait).await,
        // The lock can become free earlier, as a RedLock does without an unreachable server.
        result = attempt(WaitLimit::Unbounded) => result,
    }
}

/// Acquires the lock in the way that the task's mode requires.
pub(super) async fn attempt(
    clients: &[Client],
    store: &StoreConfig,
    task: &Run,
    locks: &AnyLock,
    wait_limit: WaitLimit,
) -> Result<Attempt, Error> {
    let guard = match (&task.mode, clients) {
        (Mode::Job(spec), [client]) => {
            return scheduled_run::claim(client, task, spec, wait_limit).await;
        }
        (Mode::Elect(value), [client]) => Some(elect::campaign(client, store, task, value).await?),
        (&Mode::Flock { explicit }, [client]) => {
            flock::acquire(client, task, explicit, wait_limit).await?
        }
        _ => locks.acquire(wait_limit).await?,
    };
    Ok(guard.ok_or_else(|| busy_message(&task.locks)))
}
