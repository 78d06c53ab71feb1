//! `leasehold semaphore`, `latch` and `counter`.

use std::convert::Infallible;
use std::fmt::Display;
use std::time::Duration;

use leasehold::{Client, Error, Latch, OptionalExtension, Semaphore};
use serde_json::json;
use tokio::time::sleep;

use crate::config::{Count, CountOp, LockRef, StoreConfig, WaitLimit};
use crate::connect::client::dry_run_client;
use crate::error::CommandError;
use crate::exit::Exit;
use crate::locking::{busy, progress};
use crate::output::{json_text, notice, print_line};

/// The result of an operation.
enum Outcome {
    Done,
    Value(String),
    /// The operation cannot succeed now, for this reason.
    Busy(String),
}

pub(super) async fn count(
    client: &Client,
    task: &Count,
    wait_limit: WaitLimit,
) -> Result<Exit, CommandError> {
    let outcome = tokio::select! {
        outcome = execute(client, task, wait_limit) => outcome?,
        never = show_progress(client, task) => match never {},
    };
    match outcome {
        Outcome::Done => {}
        // The number is a string because many JSON parsers round large integers.
        Outcome::Value(number) if task.json => {
            print_line(&json_text(&json!({ "name": task.name, "number": number })))?;
        }
        Outcome::Value(number) => print_line(&number)?,
        Outcome::Busy(reason) => {
            notice::print(&reason);
            return Ok(task.busy);
        }
    }
    Ok(Exit::Success)
}

/// Returns what to print if the store does not confirm the rollback of `task`.
pub(super) fn rollback_warning(task: &Count) -> Option<String> {
    let CountOp::Acquire(permits) = task.op else {
        return None;
    };
    Some(format!(
        "the store did not confirm the cleanup of the request for semaphore {:?}; if the request \
         was granted, its permits may be lost; if `leasehold semaphore NAME` shows too few, run \
         `leasehold semaphore NAME release {permits}`",
        task.name
    ))
}

/// Validates the name on an in-memory store, before any request is sent.
pub(super) async fn validate(store: &StoreConfig, task: &Count) -> Result<(), Error> {
    let client = dry_run_client(store, "");
    let result = client.counter(&task.name).load().await.map(drop);
    client.close().await;
    result
}

/// Reports a missing semaphore, then shows progress until dropped.
async fn show_progress(client: &Client, task: &Count) -> Infallible {
    sleep(Duration::from_secs(1)).await;
    if matches!(task.op, CountOp::Acquire(_))
        && let Ok(Some(reason)) = missing_semaphore(client, &task.name).await
    {
        notice::print(&format!("still waiting: {reason}"));
    }
    let (name, plain) = (task.name.clone(), false);
    progress::show_progress(client, &[LockRef { name, plain }]).await
}

/// Returns an explanation if the semaphore does not exist.
async fn missing_semaphore(client: &Client, name: &str) -> Result<Option<String>, Error> {
    Ok(match client.status(name).await? {
        Some(_) => None,
        None => Some(format!(
            "semaphore {name:?} does not exist; create it with `leasehold semaphore NAME set N`"
        )),
    })
}

async fn execute(client: &Client, task: &Count, wait_limit: WaitLimit) -> Result<Outcome, Error> {
    let semaphore = || client.counting_semaphore(&task.name);
    let latch = || client.latch(&task.name);
    let counter = || client.counter(&task.name);
    let float = || client.float_counter(&task.name);
    let confirm_busy = || busy::confirm(client, std::slice::from_ref(&task.name), wait_limit);
    match task.op {
        CountOp::GetPermits => with_value(semaphore().available_permits().await),
        CountOp::SetPermits(permits) => {
            // Unlike `Semaphore`, this handle counts leased permits toward the total.
            let semaphore = client.permit_semaphore(&task.name);
            without_value(semaphore.set_permits(permits.into()).await)
        }
        CountOp::AddPermits(permits) => without_value(semaphore().add_permits(permits).await),
        CountOp::Acquire(permits) => {
            if acquire(&semaphore(), permits, wait_limit).await? {
                return Ok(Outcome::Done);
            }
            confirm_busy().await?;
            let missing = missing_semaphore(client, &task.name).await?;
            Ok(Outcome::Busy(missing.unwrap_or_else(|| {
                format!("semaphore {:?} has too few available permits", task.name)
            })))
        }
        CountOp::Release(permits) => without_value(semaphore().release_many(permits).await),
        CountOp::Drain => with_value(semaphore().drain_permits().await),
        CountOp::DeleteSemaphore => {
            without_value(client.permit_semaphore(&task.name).delete().await)
        }
        CountOp::GetLatch => with_value(latch().count().await),
        CountOp::SetLatch(count) => Ok(if latch().try_set(count.into()).await? {
            Outcome::Done
        } else {
            Outcome::Busy(format!("latch {:?} is already set", task.name))
        }),
        CountOp::CountDown => without_value(latch().count_down().await),
        CountOp::WaitForLatch => Ok(if wait(&latch(), wait_limit).await? {
            Outcome::Done
        } else {
            confirm_busy().await?;
            Outcome::Busy(format!("latch {:?} has not reached zero", task.name))
        }),
        CountOp::DeleteLatch => without_value(latch().delete().await),
        CountOp::GetCounter => with_value(counter().load().await),
        CountOp::SetCounter(number) => without_value(counter().store(number).await),
        CountOp::AddToCounter(number) => {
            let previous = counter().fetch_add(number).await?;
            with_value(Ok(previous.saturating_add(number)))
        }
        // The float counter accepts integer values too.
        CountOp::DeleteCounter => without_value(float().take().await),
        CountOp::GetFloat => with_value(float().load().await),
        CountOp::SetFloat(number) => without_value(float().store(number).await),
        CountOp::AddToFloat(number) => {
            let previous = float().fetch_add(number).await?;
            with_value(Ok(previous + number))
        }
    }
}

fn with_value(number: Result<impl Display, Error>) -> Result<Outcome, Error> {
    number.map(|number| Outcome::Value(number.to_string()))
}

fn without_value<T>(result: Result<T, Error>) -> Result<Outcome, Error> {
    result.map(|_| Outcome::Done)
}

async fn acquire(
    semaphore: &Semaphore,
    permits: u32,
    wait_limit: WaitLimit,
) -> Result<bool, Error> {
    let result = match wait_limit {
        WaitLimit::Unbounded => semaphore.acquire_many(permits).await,
        WaitLimit::NoWait => semaphore.try_acquire_many(permits).await,
        WaitLimit::Timeout(wait) => semaphore.try_acquire_many_for(permits, wait).await,
    };
    Ok(result.optional()?.is_some())
}

async fn wait(latch: &Latch, wait_limit: WaitLimit) -> Result<bool, Error> {
    match wait_limit {
        WaitLimit::Unbounded => latch.wait().await.map(|()| true),
        WaitLimit::NoWait => Ok(latch.count().await? == 0),
        WaitLimit::Timeout(wait) => Ok(latch.try_wait_for(wait).await.optional()?.is_some()),
    }
}
