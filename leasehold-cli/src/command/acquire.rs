//! `leasehold acquire`.

use leasehold::{Client, Error};

use crate::config::{Acquire, LeaseMode, StoreConfig, WaitLimit};
use crate::connect::client::dry_run_client;
use crate::connect::connect_within;
use crate::error::CommandError;
use crate::exit::Exit;
use crate::locking::acquisition::{Acquisition, busy_message};
use crate::locking::cleanup::Cleanup;
use crate::locking::grace;
use crate::locking::hints::{self, Expected};
use crate::locking::locks::AnyLock;
use crate::output;
use crate::signals::Signals;

pub(super) async fn acquire(store: &StoreConfig, mut task: Acquire) -> Result<Exit, CommandError> {
    validate(store, &task).await?;
    let mut signals = Signals::listen()?;
    let client;
    (client, task.wait_limit) = tokio::select! {
        connected = connect_within(store, &task.label, task.wait_limit) => connected?,
        number = signals.interrupted() => return Ok(Exit::Signal(number)),
    };
    let mut cleanup = Cleanup::new();
    let exit = acquire_and_print(&client, store, &task, &mut signals, &mut cleanup).await;
    let expected = Expected::Lock(task.locks.kind);
    let exit = hints::add_hints(&client, &task.locks.names, expected, exit).await;
    let close = async { client.close().await.unreleased == 0 };
    cleanup
        .close(&mut signals, &task.locks, task.lease, close)
        .await;
    exit
}

/// Validates all settings on an in-memory store, before any request is sent.
async fn validate(store: &StoreConfig, task: &Acquire) -> Result<(), Error> {
    let client = dry_run_client(store, &task.label);
    let result = locks(&client, task)
        .acquire(WaitLimit::NoWait)
        .await
        .map(drop);
    client.close().await;
    result
}

fn locks(client: &Client, task: &Acquire) -> AnyLock {
    AnyLock::new(client, &task.locks, LeaseMode::Fixed(task.lease))
}

async fn acquire_and_print(
    client: &Client,
    store: &StoreConfig,
    task: &Acquire,
    signals: &mut Signals,
    cleanup: &mut Cleanup,
) -> Result<Exit, CommandError> {
    let acquisition = Acquisition {
        clients: std::slice::from_ref(client),
        spec: &task.locks,
        locks: &locks(client, task),
        wait_limit: task.wait_limit,
        busy: task.busy,
        response_timeout: store.response_timeout,
    };
    let attempt = async {
        let guard =
            grace::outlast(async || acquisition.locks.acquire(task.wait_limit).await).await?;
        Ok(guard.ok_or_else(|| busy_message(&task.locks)))
    };
    let guard = match acquisition.run(attempt, signals, cleanup).await? {
        Ok(guard) => guard,
        Err(exit) => return Ok(exit),
    };
    let (hold, token) = guard.holds().remove(0);
    let remaining = guard.lease().remaining();
    let lines = match token {
        _ if task.json => output::json_text(&output::acquired_json(
            &task.locks.names[0],
            &hold,
            token,
            remaining,
        )),
        Some(token) => format!("{hold}\n{token}"),
        None => hold.to_string(),
    };
    // The caller cannot release a hold whose ID it never received.
    if let Err(error) = output::print_line(&lines) {
        cleanup.set_deadline(guard.lease().remaining());
        let _ = cleanup.run(signals, guard.release()).await;
        return Err(error.into());
    }
    guard.forget();
    Ok(Exit::Success)
}
