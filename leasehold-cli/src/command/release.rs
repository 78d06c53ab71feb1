//! `leasehold release`.

use std::time::Duration;

use leasehold::{Client, HoldId};

use super::locks::adopt;
use crate::config::Lock;
use crate::error::Failure;
use crate::exit::Exit;

/// Asked for in the adoption, where it changes nothing.
const LEASE: Duration = Duration::from_secs(30);

pub(super) async fn release(client: &Client, lock: &Lock, hold: HoldId) -> Result<Exit, Failure> {
    adopt(client, lock, hold, LEASE).await?.release().await?;
    Ok(Exit::Success)
}
