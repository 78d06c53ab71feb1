//! `leasehold wait`.

use std::time::Duration;

use leasehold::{Client, Error, LockKind, Status};
use tokio::time::{Instant, sleep_until, timeout_at};

use super::client::look;
use super::locks::OUTAGE;
use super::session;
use crate::config::{Lock, Patience, Wait};
use crate::error::Failure;
use crate::exit::Exit;
use crate::output::complain;

/// The first pause between two looks; each is twice as long as the one before.
const PAUSE: Duration = Duration::from_millis(20);
const LONGEST_PAUSE: Duration = Duration::from_millis(250);
/// How long the last look may take, beyond the time to wait.
const LAST_LOOK: Duration = Duration::from_secs(1);

pub(super) async fn wait(client: &Client, task: Wait, left: Patience) -> Result<Exit, Failure> {
    let free = tokio::select! {
        free = until_free(client, &task, left) => free?,
        never = session::show(client, std::slice::from_ref(&task.lock)) => match never {},
    };
    if free {
        return Ok(Exit::Success);
    }
    complain(&match task.semaphore {
        true => format!("semaphore {:?} has no available permits", task.lock.name),
        false => format!("lock {:?} is still held", task.lock.name),
    });
    Ok(task.busy)
}

/// Whether the lock got free in that time.
async fn until_free(client: &Client, task: &Wait, patience: Patience) -> Result<bool, Error> {
    let mut semaphore = task.semaphore;
    let mut answered = Instant::now();
    let by = match patience {
        Patience::For(longest) => answered.checked_add(longest),
        Patience::Forever | Patience::Once => None,
    };
    let mut pause = PAUSE;
    loop {
        let last = by.is_some_and(|by| Instant::now() >= by);
        let seen = seen(client, &task.lock, by).await;
        match seen.and_then(|seen| is_free(task, &mut semaphore, seen)) {
            Ok(true) => return Ok(true),
            Ok(false) if last => return Ok(false),
            Ok(false) => answered = Instant::now(),
            Err(error) if !error.is_retryable() || last || answered.elapsed() >= OUTAGE => {
                return Err(error);
            }
            Err(_) => {}
        }
        let next = Instant::now() + pause;
        sleep_until(by.map_or(next, |by| by.min(next))).await;
        pause = (pause * 2).min(LONGEST_PAUSE);
    }
}

/// What stands there, unless the store takes too long to say it.
async fn seen(client: &Client, lock: &Lock, by: Option<Instant>) -> Result<Option<Status>, Error> {
    let Some(by) = by else {
        return look(client, lock).await;
    };
    let by = by.max(Instant::now()) + LAST_LOOK;
    let seen = timeout_at(by, look(client, lock)).await;
    seen.unwrap_or(Err(Error::Timeout(LAST_LOOK)))
}

/// Whether that is free. `semaphore` says whether it has been seen to be one.
fn is_free(task: &Wait, semaphore: &mut bool, seen: Option<Status>) -> Result<bool, Error> {
    let Some(status) = seen else {
        // Of a semaphore that nobody has set up, no permit is free.
        return Ok(!task.semaphore);
    };
    *semaphore |= status.kind == LockKind::Permits;
    match status.kind {
        // Some may be out for ever; one that is free is what others wait for.
        LockKind::Permits | LockKind::Number if *semaphore => Ok(status
            .number
            .is_some_and(|free| !free.starts_with(['-', '0']))),
        LockKind::Number => Err(Error::Protocol(format!(
            "key {0:?} holds a number, not a lock; use `leasehold semaphore NAME wait` or \
             `leasehold latch NAME wait`",
            task.lock.name
        ))),
        _ => Ok(status.is_free()),
    }
}
