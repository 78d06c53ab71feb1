//! `leasehold unlock --force`.

pub(super) mod red_lock;

use leasehold::{Client, Error, HoldId, Holder, LockKind, Refusal, Status, Wire};

use crate::config::LockRef;
use crate::connect::client::lock_status;
use crate::error::CommandError;
use crate::exit::Exit;
use crate::output::{escaped, notice, print_line, print_stderr};
use crate::view;

/// How often to read a lock again whose holder has changed before it could be evicted.
const MAX_READS: u32 = 10;

pub(super) async fn unlock(
    client: &Client,
    lock: &LockRef,
    holds: &[String],
) -> Result<Exit, CommandError> {
    if holds.is_empty() {
        let (was_held, evicted) = evict_all(client, lock).await?;
        return print_outcome(lock, was_held, &evicted);
    }
    let mut evicted = vec![];
    match lock_status(client, lock).await? {
        Some(status) => evicted = evict(client, &status, holds).await?,
        None => notice::if_pattern(&lock.name),
    }
    let state = lock_status(client, lock).await.map(|status| {
        let holders = status.as_ref().and_then(view::holders);
        holders.map_or_else(|| "free".to_owned(), |holders| format!("held by {holders}"))
    });
    print_evicted(lock, &evicted, state)
}

/// Frees the lock. Returns whether it was held, and by whom.
async fn evict_all(client: &Client, lock: &LockRef) -> Result<(bool, Vec<String>), Error> {
    let mut evicted = vec![];
    for _ in 0..MAX_READS {
        let status = match lock_status(client, lock).await {
            Ok(Some(status)) => status,
            Ok(None) => return Ok((false, vec![])),
            Err(Error::Refused(Refusal::Permission(_))) => break,
            Err(error) => return Err(error),
        };
        let Some(holder) = sole_holder(&status) else {
            evicted.extend(status.holders.iter().map(view::describe_holder));
            evicted.extend(view::omitted(&status).map(|count| format!("{count} more")));
            break;
        };
        // Evicting by ID makes sure that the output names the right holder.
        match client.force_unlock_hold(&lock.name, &holder.hold).await {
            Ok(true) => return Ok((true, vec![view::describe_holder(holder)])),
            Ok(false) => {}
            Err(Error::Refused(Refusal::Permission(_))) => break,
            Err(error) => return Err(error),
        }
    }
    let was_held = if lock.plain {
        let mutex = client.mutex(&lock.name).wire(Wire::Plain);
        mutex.force_unlock().await?
    } else {
        client.force_unlock(&lock.name).await?
    };
    Ok((was_held, evicted))
}

/// Returns the holder whose eviction certainly frees the lock.
pub(super) fn sole_holder(status: &Status) -> Option<&Holder> {
    let first = status.holders.first();
    first.filter(|holder| holder.exclusive && status.holding == 1)
}

/// Evicts those of `holds` that hold the lock, and describes them.
async fn evict(client: &Client, status: &Status, holds: &[String]) -> Result<Vec<String>, Error> {
    // A semaphore is only a number once its last permit has been released.
    let is_permit = |id: &String| id.parse::<HoldId>().is_ok() && !id.contains(':');
    if status.kind == LockKind::Number && !holds.iter().all(is_permit) {
        return Err(Error::Protocol(format!(
            "key {:?} holds a number (a semaphore, latch or counter), not a lock",
            status.name
        )));
    }
    let mut evicted = vec![];
    for id in holds {
        let listed = status
            .holders
            .iter()
            .find(|holder| holder.hold.as_str() == id);
        // Another library's ID cannot be parsed, and a long list of holders is truncated.
        let hold = listed.map(|holder| holder.hold.clone());
        if let Some(hold) = hold.or_else(|| id.parse().ok())
            && client.force_unlock_hold(&status.name, &hold).await?
        {
            evicted.push(listed.map_or_else(|| id.clone(), view::describe_holder));
        }
    }
    Ok(evicted)
}

/// Reports the result of `--hold`, and the `state` of the lock after it.
fn print_evicted(
    lock: &LockRef,
    evicted: &[String],
    state: Result<String, Error>,
) -> Result<Exit, CommandError> {
    let (name, state) = (
        &lock.name,
        state.unwrap_or_else(|error| format!("unknown ({error})")),
    );
    if evicted.is_empty() {
        print_stderr(&format!(
            "--hold does not hold lock {name:?}, so nothing was changed; it is {state}"
        ));
        return Ok(Exit::Lost);
    }
    print(lock, &format!("now {state}"), evicted)
}

fn print_outcome(lock: &LockRef, was_held: bool, evicted: &[String]) -> Result<Exit, CommandError> {
    if was_held {
        print(lock, "was held; it is free now", evicted)
    } else {
        notice::if_pattern(&lock.name);
        print(lock, "was free", &[])
    }
}

fn print(lock: &LockRef, outcome: &str, evicted: &[String]) -> Result<Exit, CommandError> {
    let mut text = escaped(&format!("{}: {outcome}", lock.name));
    text.extend(evicted.iter().map(|holder| format!("\n  evicted {holder}")));
    print_line(&text)?;
    Ok(Exit::Success)
}
