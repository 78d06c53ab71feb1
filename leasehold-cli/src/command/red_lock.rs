//! Requests to the independent servers of a RedLock.

use super::client::connect;
use crate::config::{Request, StoreConfig};
use crate::error::CommandError;
use crate::exit::Exit;

pub(super) async fn execute(store: &StoreConfig, _: Request) -> Result<Exit, CommandError> {
    connect(store, "").await?;
    Ok(Exit::Usage)
}
