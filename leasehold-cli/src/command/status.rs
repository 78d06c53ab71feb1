//! `leasehold status`.

use leasehold::{Client, Status};
use serde_json::json;

use super::client::lock_status;
use crate::config::LockRef;
use crate::error::CommandError;
use crate::exit::Exit;
use crate::{output, view};

pub(super) async fn status(
    client: &Client,
    lock: &LockRef,
    json: bool,
) -> Result<Exit, CommandError> {
    let found = lock_status(client, lock).await?;
    let line = match (&found, json) {
        (Some(status), true) => output::json_text(&view::json(status)),
        (None, true) => output::json_text(&json!({ "name": &lock.name, "held": false })),
        (Some(status), false) => view::text(status),
        (None, false) => format!("{}: free", output::escaped(&lock.name)),
    };
    output::print_line(&line)?;
    // A semaphore, latch or counter counts as held whenever its key exists.
    let is_held = |status: &Status| !status.is_free() || status.number.is_some();
    Ok(if found.as_ref().is_some_and(is_held) {
        Exit::Success
    } else {
        Exit::Free
    })
}
