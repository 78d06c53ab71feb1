//! `leasehold semaphore`, `latch` and `counter`.

use std::convert::Infallible;
use std::fmt::Display;
use std::time::Duration;

use leasehold::{Client, Error, Latch, Semaphore};
use serde_json::json;
use tokio::time::sleep;

use super::client::rehearsal;
use super::session;
use crate::config::{Count, Lock, Number, Patience, Place};
use crate::error::Failure;
use crate::exit::Exit;
use crate::output::{complain, say};

/// What came of a step.
enum Done {
    Silently,
    Told(String),
    /// It could not be done, for this reason, which may pass.
    Busy(String),
}

pub(super) async fn count(client: &Client, task: &Count, left: Patience) -> Result<Exit, Failure> {
    let done = tokio::select! {
        done = step(client, task, left) => done?,
        never = show(client, task) => match never {},
    };
    match done {
        Done::Silently => {}
        // As a text: many readers of JSON round large numbers.
        Done::Told(number) if task.json => {
            say(&json!({ "name": task.name, "number": number }).to_string())?;
        }
        Done::Told(number) => say(&number)?,
        Done::Busy(why) => {
            complain(&why);
            return Ok(task.busy);
        }
    }
    Ok(Exit::Success)
}

/// Lets the library check the name on a store in this process, before anything is sent.
pub(super) async fn rehearse(place: &Place, task: &Count) -> Result<(), Error> {
    let client = rehearsal(place, "");
    let checked = client.counter(&task.name).load().await.map(drop);
    client.close().await;
    checked
}

/// Tells a person about the wait, until dropped.
async fn show(client: &Client, task: &Count) -> Infallible {
    sleep(Duration::from_secs(1)).await;
    if matches!(task.number, Number::Acquire(_))
        && let Ok(Some(why)) = unset(client, &task.name).await
    {
        complain(&format!("still waiting: {why}"));
    }
    let (name, plain) = (task.name.clone(), false);
    session::show(client, &[Lock { name, plain }]).await
}

/// Why nobody gets a permit of this semaphore, if nobody has set it up.
async fn unset(client: &Client, name: &str) -> Result<Option<String>, Error> {
    Ok(match client.status(name).await? {
        Some(_) => None,
        None => Some(format!(
            "semaphore {name:?} does not exist; create it with `leasehold semaphore NAME set N`"
        )),
    })
}

async fn step(client: &Client, task: &Count, left: Patience) -> Result<Done, Error> {
    let semaphore = || client.semaphore(&task.name);
    let latch = || client.latch(&task.name);
    let counter = || client.counter(&task.name);
    let float = || client.float_counter(&task.name);
    match task.number {
        Number::Permits => told(semaphore().available_permits().await),
        Number::SetPermits(permits) => {
            // Which knows what is out with a lease.
            let semaphore = client.permit_semaphore(&task.name);
            silently(semaphore.set_permits(permits.into()).await)
        }
        Number::AddPermits(permits) => silently(semaphore().add_permits(permits).await),
        Number::Acquire(permits) => match acquire(&semaphore(), permits, left).await? {
            true => Ok(Done::Silently),
            false => Ok(Done::Busy(unset(client, &task.name).await?.unwrap_or_else(
                || format!("semaphore {:?} has too few available permits", task.name),
            ))),
        },
        Number::Release(permits) => silently(semaphore().release_many(permits).await),
        Number::Drain => told(semaphore().drain_permits().await),
        Number::DeleteSemaphore => silently(client.permit_semaphore(&task.name).delete().await),
        Number::Latch => told(latch().count().await),
        Number::SetLatch(count) => Ok(match latch().try_set(count.into()).await? {
            true => Done::Silently,
            false => Done::Busy(format!("latch {:?} is already set", task.name)),
        }),
        Number::CountDown => silently(latch().count_down().await),
        Number::WaitForLatch => Ok(match wait(&latch(), left).await? {
            true => Done::Silently,
            false => Done::Busy(format!("latch {:?} has not reached zero", task.name)),
        }),
        Number::DeleteLatch => silently(latch().delete().await),
        Number::Counter => told(counter().load().await),
        Number::SetCounter(number) => silently(counter().store(number).await),
        Number::AddToCounter(number) => {
            let before = counter().fetch_add(number).await?;
            told(Ok(before.saturating_add(number)))
        }
        // Which takes whole numbers, too.
        Number::DeleteCounter => silently(float().take().await),
        Number::Float => told(float().load().await),
        Number::SetFloat(number) => silently(float().store(number).await),
        Number::AddToFloat(number) => {
            let before = float().fetch_add(number).await?;
            told(Ok(before + number))
        }
    }
}

fn told(number: Result<impl Display, Error>) -> Result<Done, Error> {
    number.map(|number| Done::Told(number.to_string()))
}

fn silently<T>(done: Result<T, Error>) -> Result<Done, Error> {
    done.map(|_| Done::Silently)
}

async fn acquire(semaphore: &Semaphore, permits: u32, left: Patience) -> Result<bool, Error> {
    match left {
        Patience::Forever => semaphore.acquire_many(permits).await.map(|()| true),
        Patience::Once => semaphore.try_acquire_many(permits).await,
        Patience::For(wait) => semaphore.try_acquire_many_for(permits, wait).await,
    }
}

async fn wait(latch: &Latch, left: Patience) -> Result<bool, Error> {
    match left {
        Patience::Forever => latch.wait().await.map(|()| true),
        Patience::Once => latch.try_wait_for(Duration::ZERO).await,
        Patience::For(wait) => latch.try_wait_for(wait).await,
    }
}
