//! Chooses how `run` and `elect` acquire their locks.

use leasehold::{Client, Error};
use tokio::time::sleep;

use super::predecessor::Predecessor;
use super::{elect, flock, scheduled_run};
use crate::config::{Mode, Run, StoreConfig, WaitLimit};
use crate::locking::acquisition::{Attempt, busy_message};
use crate::locking::grace;
use crate::locking::locks::AnyLock;

pub(super) fn locks(clients: &[Client], store: &StoreConfig, task: &Run) -> Result<AnyLock, Error> {
    match clients {
        [client] => Ok(AnyLock::new(client, &task.locks, task.lease)),
        several => AnyLock::red_lock(several, &task.locks, task.lease, store),
    }
}

/// Acquires the locks in the way that the task's mode requires. One that is being recovered on this
/// host does not count as busy. `has_led` is `true` if `elect` campaigns again.
pub(super) async fn attempt(
    clients: &[Client],
    store: &StoreConfig,
    task: &Run,
    locks: &AnyLock,
    has_led: bool,
) -> Result<Attempt, Error> {
    match (&task.mode, clients) {
        // A second call could choose another period, so the library makes the retries.
        (Mode::Job(spec), [client]) => {
            let predecessor = Predecessor::find(clients, store, task);
            scheduled_run::claim(client, task, spec, predecessor).await
        }
        (Mode::Elect(value), [client]) => elect::campaign(client, store, task, value, has_led)
            .await
            .map(Ok),
        _ => acquire_after_recovery(clients, store, task, locks).await,
    }
}

async fn acquire_after_recovery(
    clients: &[Client],
    store: &StoreConfig,
    task: &Run,
    locks: &AnyLock,
) -> Result<Attempt, Error> {
    let mut predecessor = Predecessor::find(clients, store, task);
    let mut wait_limit = task.wait_limit;
    loop {
        let acquire = async || match (&task.mode, clients) {
            (&Mode::Flock { explicit }, [client]) => {
                flock::acquire(client, task, explicit, wait_limit).await
            }
            _ => locks.acquire(wait_limit).await,
        };
        if let Some(guard) = grace::outlast(acquire).await? {
            return Ok(Ok(guard));
        }
        let Some(delay) = predecessor.retry_delay() else {
            return Ok(Err(busy_message(&task.locks)));
        };
        sleep(delay).await;
        wait_limit = WaitLimit::NoWait;
    }
}
