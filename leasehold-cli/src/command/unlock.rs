//! `leasehold unlock --force`.

use leasehold::{Client, Wire};

use crate::config::LockRef;
use crate::error::CommandError;
use crate::exit::Exit;
use crate::output;

pub(super) async fn unlock(client: &Client, lock: &LockRef) -> Result<Exit, CommandError> {
    let was_held = if lock.plain {
        let mutex = client.mutex(&lock.name).wire(Wire::Plain);
        mutex.force_unlock().await?
    } else {
        client.force_unlock(&lock.name).await?
    };
    print_outcome(lock, was_held)
}

pub(super) fn print_outcome(lock: &LockRef, was_held: bool) -> Result<Exit, CommandError> {
    let outcome = if was_held {
        "was held; it is free now"
    } else {
        "was free"
    };
    output::print_line(&format!("{}: {outcome}", output::escaped(&lock.name)))?;
    Ok(Exit::Success)
}
