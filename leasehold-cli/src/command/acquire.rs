//! `leasehold acquire`.

use leasehold::{Client, Error};

use super::client::rehearsal;
use super::hints::{self, Expected};
use super::locks::Locks;
use super::session::{Parting, Wanted, reach};
use crate::config::{Acquire, Lease, Patience, Place};
use crate::error::Failure;
use crate::exit::Exit;
use crate::output;
use crate::signals::Signals;

pub(super) async fn acquire(place: &Place, mut task: Acquire) -> Result<Exit, Failure> {
    rehearse(place, &task).await?;
    let mut signals = Signals::listen()?;
    let client;
    (client, task.patience) = tokio::select! {
        reached = reach(place, &task.label, task.patience) => reached?,
        number = signals.end() => return Ok(Exit::Signal(number)),
    };
    let mut parting = Parting::new();
    let exit = take(&client, &task, &mut signals, &mut parting).await;
    let expected = Expected::Lock(task.locks.kind);
    let exit = hints::add_hints(&client, &task.locks.names, expected, exit).await;
    parting.begin(task.lease);
    let _ = parting.bear(&mut signals, client.close()).await;
    exit
}

/// Lets the library check all settings on a store in this process, before anything is sent.
async fn rehearse(place: &Place, task: &Acquire) -> Result<(), Error> {
    let client = rehearsal(place, &task.label);
    let checked = locks(&client, task).take(Patience::Once).await.map(drop);
    client.close().await;
    checked
}

fn locks(client: &Client, task: &Acquire) -> Locks {
    Locks::new(client, &task.locks, Lease::Fixed(task.lease))
}

async fn take(
    client: &Client,
    task: &Acquire,
    signals: &mut Signals,
    parting: &mut Parting,
) -> Result<Exit, Failure> {
    let wanted = Wanted {
        client,
        wanted: &task.locks,
        locks: &locks(client, task),
        patience: task.patience,
        busy: task.busy,
    };
    let held = match wanted.take(signals, parting).await? {
        Ok(held) => held,
        Err(exit) => return Ok(exit),
    };
    let (hold, token) = held.holds().remove(0);
    let left = held.lease().remaining();
    let lines = match token {
        _ if task.json => output::taken(&task.locks.names[0], &hold, token, left).to_string(),
        Some(token) => format!("{hold}\n{token}"),
        None => hold.to_string(),
    };
    // What nobody could read, nobody could release.
    if let Err(error) = output::say(&lines) {
        parting.begin(held.lease().remaining());
        let _ = parting.bear(signals, held.release()).await;
        return Err(error.into());
    }
    held.forget();
    Ok(Exit::Success)
}
