//! `leasehold unlock --force`.

use leasehold::{Client, Wire};

use crate::config::Lock;
use crate::error::Failure;
use crate::exit::Exit;
use crate::output;

pub(super) async fn unlock(client: &Client, lock: &Lock) -> Result<Exit, Failure> {
    let held = if lock.plain {
        let mutex = client.mutex(&lock.name).wire(Wire::Plain);
        mutex.force_unlock().await?
    } else {
        client.force_unlock(&lock.name).await?
    };
    let found = if held {
        "was held; it is free now"
    } else {
        "was free"
    };
    output::say(&format!("{}: {found}", output::escaped(&lock.name)))?;
    Ok(Exit::Success)
}
