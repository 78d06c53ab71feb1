//! `leasehold status`.

use leasehold::{Client, Status};
use serde_json::json;

use super::client::look;
use crate::config::Lock;
use crate::error::Failure;
use crate::exit::Exit;
use crate::{output, view};

pub(super) async fn status(client: &Client, lock: &Lock, json: bool) -> Result<Exit, Failure> {
    let found = look(client, lock).await?;
    let line = match (&found, json) {
        (Some(status), true) => view::json(status).to_string(),
        (None, true) => json!({ "name": &lock.name, "held": false }).to_string(),
        (Some(status), false) => view::rows(status),
        (None, false) => format!("{}: free", output::escaped(&lock.name)),
    };
    output::say(&line)?;
    // A number is there for those who share it, whether anybody has a part of it or not.
    let there = |status: &Status| !status.is_free() || status.number.is_some();
    Ok(if found.as_ref().is_some_and(there) {
        Exit::Success
    } else {
        Exit::Free
    })
}
