//! `leasehold status`.

use crate::warnings;
use leasehold::{Client, RedLock, Status};
use serde_json::json;

use super::job;
use crate::config::{LockRef, StoreConfig};
use crate::connect::client::lock_status;
use crate::error::CommandError;
use crate::exit::Exit;
use crate::locking::grace_warning;
use crate::locking::red_lock::reply_timeout;
use crate::locking::snapshot::Snapshot;
use crate::output::{escaped, json_text, notice, print_line};
use crate::view;

pub(super) async fn status(
    store: &StoreConfig,
    client: &Client,
    lock: &LockRef,
    json: bool,
) -> Result<Exit, CommandError> {
    let found = lock_status(client, lock).await?;
    let claim = job::claim(client, &lock.name).await;
    let line = if json {
        let free = || json!({ "name": &lock.name, "held": false });
        let mut object = found.as_ref().map_or_else(free, |status| json!(status));
        if let Some(claim) = &claim {
            object["claimed_until_ms"] = job::unix_millis(claim.until).into();
            object["last_run"] = json!(claim.last_run);
        }
        if let Some(pause) = grace_warning::read(store, client, Some(&lock.name)).await {
            object["grace_remaining_ms"] = json!(pause.remaining.as_millis());
        }
        json_text(&object)
    } else {
        let free = || format!("{}: free", escaped(&lock.name));
        let mut text = found.as_ref().map_or_else(free, view::text);
        text.extend(claim.map(|claim| format!("\n  job: {}", claim.text)));
        // The library itself reports a failover grace.
        if store.grace_of(0).is_none()
            && let Some(pause) = grace_warning::read(store, client, Some(&lock.name)).await
        {
            warnings::warn(&grace_warning::describe(pause));
        }
        text
    };
    print_line(&line)?;
    // A semaphore, latch or counter counts as held whenever its key exists.
    let is_held = |status: &Status| !status.is_free() || status.number.is_some();
    Ok(if found.as_ref().is_some_and(is_held) {
        Exit::Success
    } else {
        notice::if_pattern(&lock.name);
        Exit::Free
    })
}

/// Prints the state of a RedLock, and then that of each server.
pub(super) async fn red_lock_status(
    store: &StoreConfig,
    lock: RedLock,
    json: bool,
) -> Result<Exit, CommandError> {
    let lock = lock.answer_timeout(reply_timeout(store));
    let snapshot = Snapshot::read(&lock).await?;
    let exit = if snapshot.is_free() {
        notice::if_pattern(lock.name());
        Exit::Free
    } else if snapshot.held().is_some() {
        Exit::Success
    } else if snapshot.no_quorum().is_retryable() {
        Exit::Unavailable
    } else {
        return Err(snapshot.no_quorum().into());
    };
    if json {
        print_line(&json_text(&snapshot.json(lock.name(), &store.sources)))?;
    } else {
        let mut text = format!("{}: {}", escaped(lock.name()), snapshot.verdict());
        for server in &snapshot.servers {
            text += &format!("\n  {}", escaped(&server.line(&store.sources)));
        }
        print_line(&text)?;
    }
    Ok(exit)
}
