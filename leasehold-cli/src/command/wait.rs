//! `leasehold wait`.

use std::time::Duration;

use leasehold::{Client, Error, LockKind, RedLock, Status};
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::config::{Kind, LockRef, StoreConfig, Wait, WaitLimit};
use crate::connect::OUTAGE_TIMEOUT;
use crate::connect::client::lock_status;
use crate::error::CommandError;
use crate::exit::Exit;
use crate::locking::grace_wait::GraceWait;
use crate::locking::snapshot::Snapshot;
use crate::locking::{busy, grace_warning, nesting, progress};
use crate::output::notice;
use crate::view;

/// The delay after the first poll. It doubles after each poll.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(20);
const MAX_POLL_INTERVAL: Duration = Duration::from_millis(250);

pub(super) async fn wait(
    store: &StoreConfig,
    client: &Client,
    task: Wait,
    wait_limit: WaitLimit,
) -> Result<Exit, CommandError> {
    let (mut semaphore, mut holders) = (task.semaphore, None);
    let mut grace = GraceWait::start();
    let is_free = async |deadline: Option<Instant>| {
        let status = poll(client, &task.lock, deadline).await?;
        holders = status.as_ref().and_then(view::holders);
        if !check_free(&task, &mut semaphore, status)? {
            grace.running = None;
            if !task.semaphore && deadline.is_none_or(|it| Instant::now() < it) {
                until_deadline(deadline, grace.on_held(client, &task.lock.name)).await;
            }
            return Ok(false);
        }
        Ok(task.semaphore || grace.is_over(store, client, &task.lock.name).await?)
    };
    let free = tokio::select! {
        free = poll_until_free(wait_limit, is_free) => free,
        error = deadlock(std::slice::from_ref(client), &task) => Err(error),
        never = progress::show_progress(client, std::slice::from_ref(&task.lock)) => match never {},
    };
    grace.close().await;
    let free = free?;
    if let Some(pause) = grace.running {
        notice::print(&grace_warning::describe(pause));
        return Ok(task.busy);
    }
    let holders = holders.map(|holders| format!("holder: {holders}"));
    Ok(finish(&task, free, holders))
}

/// Waits until the lock is free on a majority of the servers that count toward the quorum.
pub(super) async fn wait_for_red_lock(
    clients: &[Client],
    lock: &RedLock,
    task: &Wait,
) -> Result<Exit, CommandError> {
    let (mut outage, mut holders) = (None, None);
    let is_free = async |deadline: Option<Instant>| {
        let Some(snapshot) = until_deadline(deadline, Snapshot::read(lock)).await else {
            return Ok(false);
        };
        let snapshot = snapshot?;
        if !snapshot.has_majority_of_replies() {
            return Err(snapshot.no_quorum());
        }
        // A server that started recently is reachable, so it does not end an unlimited wait.
        outage = (!snapshot.is_busy()).then(|| snapshot.no_quorum());
        holders = snapshot.holders();
        Ok(snapshot.is_free())
    };
    let free = tokio::select! {
        free = poll_until_free(task.wait_limit, is_free) => free?,
        error = deadlock(clients, task) => return Err(error.into()),
        never = progress::of_red_lock(lock, task.wait_limit) => match never {},
    };
    match outage {
        Some(error) if !free => Err(error.into()),
        _ => Ok(finish(task, free, holders)),
    }
}

/// Completes if the lock cannot become free before this process has exited.
async fn deadlock(clients: &[Client], task: &Wait) -> Error {
    if task.semaphore || task.wait_limit != WaitLimit::Unbounded {
        return std::future::pending().await;
    }
    nesting::deadlock(clients, std::slice::from_ref(&task.lock), Kind::Write).await
}

/// Abandons an earlier `poll` at `deadline`, so that only the final one runs past it.
async fn until_deadline<T>(deadline: Option<Instant>, poll: impl Future<Output = T>) -> Option<T> {
    match deadline.filter(|deadline| Instant::now() < *deadline) {
        Some(deadline) => timeout_at(deadline, poll).await.ok(),
        None => Some(poll.await),
    }
}

/// Returns the exit status, and reports a wait that has expired.
fn finish(task: &Wait, free: bool, holders: Option<String>) -> Exit {
    if free {
        return Exit::Success;
    }
    let message = if task.semaphore {
        format!("semaphore {:?} has no available permits", task.lock.name)
    } else {
        format!("lock {:?} is still held", task.lock.name)
    };
    notice::print(&busy::with_holders(message, holders));
    task.busy
}

/// Calls `is_free` with the deadline until it returns `true`. Returns `false` if the wait limit
/// expires first.
async fn poll_until_free(
    wait_limit: WaitLimit,
    mut is_free: impl AsyncFnMut(Option<Instant>) -> Result<bool, Error>,
) -> Result<bool, Error> {
    let mut last_reply = Instant::now();
    let deadline = match wait_limit {
        WaitLimit::Timeout(timeout) => last_reply.checked_add(timeout),
        WaitLimit::Unbounded | WaitLimit::NoWait => None,
    };
    let has_expired = || deadline.is_some_and(|deadline| Instant::now() >= deadline);
    let mut interval = MIN_POLL_INTERVAL;
    loop {
        // An earlier poll can end late because the server has stopped after its first reply.
        let is_final = has_expired();
        let result = is_free(deadline).await;
        match result {
            Ok(true) => return Ok(true),
            Ok(false) if is_final => return Ok(false),
            Ok(false) => last_reply = Instant::now(),
            Err(error)
                if !error.is_retryable()
                    || has_expired()
                    || last_reply.elapsed() >= OUTAGE_TIMEOUT =>
            {
                return Err(error);
            }
            Err(_) => {}
        }
        let next = Instant::now() + interval;
        sleep_until(deadline.map_or(next, |deadline| deadline.min(next))).await;
        interval = (interval * 2).min(MAX_POLL_INTERVAL);
    }
}

/// Returns the lock's status. After `deadline`, it does not wait for an outage to end.
async fn poll(
    client: &Client,
    lock: &LockRef,
    deadline: Option<Instant>,
) -> Result<Option<Status>, Error> {
    let Some(deadline) = deadline else {
        return lock_status(client, lock).await;
    };
    let outage = async {
        loop {
            sleep_until(deadline.max(Instant::now() + MAX_POLL_INTERVAL)).await;
            busy::check_available(client, std::slice::from_ref(&lock.name)).await?;
        }
    };
    tokio::select! {
        status = lock_status(client, lock) => status,
        failed = outage => failed,
    }
}

/// Returns `true` if the wait is over.
///
/// Sets `semaphore` once the key has had leased permits: after the last is released, the key looks
/// like any other number.
fn check_free(task: &Wait, semaphore: &mut bool, status: Option<Status>) -> Result<bool, Error> {
    let Some(status) = status else {
        // A missing lock is free, but a missing semaphore has no permits.
        return Ok(!task.semaphore);
    };
    *semaphore |= status.kind == LockKind::Permits;
    match status.kind {
        // Some permits may never be released, so wait for one instead of all.
        LockKind::Permits | LockKind::Number if *semaphore => Ok(status
            .number
            .is_some_and(|free| !free.starts_with(['-', '0']))),
        LockKind::Number => Err(Error::Protocol(format!(
            "key {0:?} holds a number; use --plain if it is a `SET NX` lock, and otherwise \
             `leasehold semaphore NAME wait` or `leasehold latch NAME wait`",
            task.lock.name
        ))),
        _ => Ok(status.is_free()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_the_final_poll_runs_past_the_deadline() {
        let (limit, poll_time) = (Duration::from_secs(3), Duration::from_secs(5));
        let is_free = async |deadline| {
            let reply = until_deadline(deadline, tokio::time::sleep(poll_time)).await;
            Ok(reply.is_some())
        };
        let started = Instant::now();
        let free = poll_until_free(WaitLimit::Timeout(limit), is_free).await;
        assert!(free.unwrap());
        assert_eq!(started.elapsed(), limit + poll_time);
    }
}
