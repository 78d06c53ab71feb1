//! `leasehold run`.

use std::time::Duration;

use leasehold::{Client, Error};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::client::dry_run_client;
use super::execution::execute;
use super::hints::{self, Expected};
use super::locks::AnyLock;
use super::session::{Acquisition, Cleanup, connect_all};
use crate::config::{Run, StoreConfig, WaitLimit};
use crate::error::CommandError;
use crate::exit::Exit;
use crate::signals::Signals;

/// How long to wait for the remaining clients to close once a majority has closed.
const MINORITY_CLOSE_TIMEOUT: Duration = Duration::from_millis(500);

pub(super) async fn run(store: &StoreConfig, mut task: Run) -> Result<Exit, CommandError> {
    validate(store, &task).await?;
    let mut signals = Signals::listen()?;
    let clients;
    (clients, task.wait_limit) = tokio::select! {
        connected = connect_all(store, &task.label, task.wait_limit) => connected?,
        number = signals.interrupted() => return Ok(Exit::Signal(number)),
    };
    let mut cleanup = Cleanup::new();
    let exit = run_under_lock(&clients, store, &task, &mut signals, &mut cleanup).await;
    let expected = Expected::Lock(task.locks.kind);
    let exit = hints::add_hints(&clients[0], &task.locks.names, expected, exit).await;
    // A cancelled acquisition may have left a hold with a full lease, which `close` releases.
    cleanup.set_deadline(task.lease.length());
    let _ = cleanup.run(&mut signals, close(clients)).await;
    exit
}

/// Closes the clients concurrently, because some servers may be unresponsive.
async fn close(clients: Vec<Client>) {
    let (mut closing, majority) = (JoinSet::new(), clients.len() / 2 + 1);
    for client in clients {
        closing.spawn(async move { client.close().await });
    }
    for _ in 0..majority {
        closing.join_next().await;
    }
    let _ = timeout(MINORITY_CLOSE_TIMEOUT, closing.join_all()).await;
}

/// Validates all settings on in-memory stores, before any request is sent.
async fn validate(store: &StoreConfig, task: &Run) -> Result<(), Error> {
    let count = store.urls.len().max(1);
    let clients: Vec<_> = (0..count)
        .map(|_| dry_run_client(store, &task.label))
        .collect();
    let result = locks(&clients, store, task)?
        .acquire(WaitLimit::NoWait)
        .await;
    let result = result.map(drop);
    close(clients).await;
    result
}

fn locks(clients: &[Client], store: &StoreConfig, task: &Run) -> Result<AnyLock, Error> {
    match clients {
        [client] => Ok(AnyLock::new(client, &task.locks, task.lease)),
        several => AnyLock::red_lock(several, &task.locks, task.lease, store.longest_lease),
    }
}

async fn run_under_lock(
    clients: &[Client],
    store: &StoreConfig,
    task: &Run,
    signals: &mut Signals,
    cleanup: &mut Cleanup,
) -> Result<Exit, CommandError> {
    let acquisition = Acquisition {
        clients,
        spec: &task.locks,
        locks: &locks(clients, store, task)?,
        wait_limit: task.wait_limit,
        busy: task.busy,
    };
    let guard = match acquisition.run(signals, cleanup).await? {
        Ok(guard) => guard,
        Err(exit) => return Ok(exit),
    };
    execute(task, store, guard, signals, cleanup).await
}
