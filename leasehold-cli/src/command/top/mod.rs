//! `leasehold top`.

use super::client::connect;
use crate::cli::Top;
use crate::config::StoreConfig;
use crate::error::CommandError;
use crate::exit::Exit;

pub(super) async fn top(store: &StoreConfig, _: Top) -> Result<Exit, CommandError> {
    connect(store, "").await?;
    Ok(Exit::Usage)
}
