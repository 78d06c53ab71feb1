//! `leasehold renew`.

use leasehold::{Client, Error};

use super::client::rehearsal;
use super::locks::adopt;
use crate::config::{Place, Renew};
use crate::error::Failure;
use crate::exit::Exit;

pub(super) async fn renew(client: &Client, task: Renew) -> Result<Exit, Failure> {
    let held = adopt(client, &task.lock, task.hold, task.lease).await?;
    let extended = held.extend(task.lease).await;
    // Whatever came of it, the hold is the script's, not ours to give back.
    held.forget();
    extended?;
    Ok(Exit::Success)
}

/// Lets the library check the lease on a store in this process, before anything is sent.
pub(super) async fn rehearse(place: &Place, task: &Renew) -> Result<(), Error> {
    let client = rehearsal(place, "");
    let mutex = client.mutex(&task.lock.name).fixed_lease(task.lease);
    let checked = mutex.try_lock().await.map(drop);
    client.close().await;
    checked
}
