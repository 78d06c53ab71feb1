//! `leasehold value`.

use std::io::{self, IsTerminal};

use leasehold::{Client, Error};

use crate::config::{StoreConfig, Value};
use crate::connect::client::dry_run_client;
use crate::error::CommandError;
use crate::exit::Exit;
use crate::output::{escaped, print, print_line};

/// Validates the request on an in-memory store, before any is sent.
pub(super) async fn validate(store: &StoreConfig, task: &Value) -> Result<(), CommandError> {
    if store.urls.len() > 1 {
        let source = store.sources.of("url");
        return Err(Error::config(format!(
            "{source} supplies several URLs, but a RedLock has no value"
        ))
        .into());
    }
    let client = dry_run_client(store, "");
    let result = value(&client, task).await;
    client.close().await;
    match result {
        Ok(_) | Err(CommandError::Library(Error::Lost(_))) => Ok(()),
        Err(error) => Err(error),
    }
}

pub(super) async fn value(client: &Client, task: &Value) -> Result<Exit, CommandError> {
    let mut mutex = client.value_mutex(&task.name);
    if let Some(ttl) = task.ttl {
        mutex = mutex.value_ttl(ttl);
    }
    if let Some((hold, value)) = &task.write {
        match value {
            Some(value) => mutex.store_as(hold, value.clone()).await?,
            None => mutex.clear_as(hold).await?,
        }
        return Ok(Exit::Success);
    }
    let Some(bytes) = mutex.get().await? else {
        return Ok(Exit::Free);
    };
    if io::stdout().is_terminal() {
        for line in String::from_utf8_lossy(&bytes).lines() {
            print_line(&escaped(line))?;
        }
    } else {
        print(&bytes)?;
    }
    Ok(Exit::Success)
}
