//! `leasehold status`.

use leasehold::{Client, Status};
use serde_json::json;

use super::job;
use crate::config::LockRef;
use crate::connect::client::lock_status;
use crate::error::CommandError;
use crate::exit::Exit;
use crate::output::{self, notice};
use crate::view;

pub(super) async fn status(
    client: &Client,
    lock: &LockRef,
    json: bool,
) -> Result<Exit, CommandError> {
    let found = lock_status(client, lock).await?;
    let claim = job::claim(client, &lock.name).await;
    let line = if json {
        let free = || json!({ "name": &lock.name, "held": false });
        let mut object = found.as_ref().map_or_else(free, view::json);
        if let Some(claim) = &claim {
            object["claimed_until_ms"] = job::unix_millis(claim.until).into();
            object["last_run"] = json!(claim.last_run);
        }
        output::json_text(&object)
    } else {
        let free = || format!("{}: free", output::escaped(&lock.name));
        let mut text = found.as_ref().map_or_else(free, view::text);
        text.extend(claim.map(|claim| format!("\n  job: {}", claim.text)));
        text
    };
    output::print_line(&line)?;
    // A semaphore, latch or counter counts as held whenever its key exists.
    let is_held = |status: &Status| !status.is_free() || status.number.is_some();
    Ok(if found.as_ref().is_some_and(is_held) {
        Exit::Success
    } else {
        notice::if_pattern(&lock.name);
        Exit::Free
    })
}
