//! The calls that need no guard: those on numbers, and those that read or reset any primitive.

use std::time::Duration;

use super::guards::{PERMITS, Target};
use super::outcome::{Result, read_back};
use super::step::{Data, Document, Primitive};
use leasehold::OptionalExtension;

pub(super) async fn change_number(
    Target { client, name, .. }: &Target,
    primitive: Primitive,
    data: &Data,
) -> Result<String> {
    let (semaphore, latch) = (client.counting_semaphore(name), client.latch(name));
    let (counter, float) = (client.counter(name), client.float_counter(name));
    Ok(match (primitive, data.choice % 3) {
        (Primitive::Semaphore, 0) => semaphore.try_set_permits(2).await?.to_string(),
        (Primitive::Semaphore, 1) => semaphore
            .try_acquire()
            .await
            .optional()?
            .is_some()
            .to_string(),
        (Primitive::Semaphore, _) => semaphore.release_if_exists(1).await?.to_string(),
        (Primitive::Latch, 0) => latch.try_set(2).await?.to_string(),
        (Primitive::Latch, 1) => latch
            .try_wait_for(Duration::ZERO)
            .await
            .optional()?
            .is_some()
            .to_string(),
        (Primitive::Latch, _) => format!("{:?}", latch.count_down().await?),
        (Primitive::Counter, 0) => counter.fetch_add(data.integer).await?.to_string(),
        (Primitive::Counter, _) => {
            let previous = counter.swap(data.integer).await?;
            read_back(data.integer, counter.load().await?)?;
            previous.to_string()
        }
        (_, 0) => float.fetch_add(data.float).await?.to_string(),
        (_, _) => {
            // A counter has at most 99 decimal places.
            let number = if data.float.abs() < 1e-80 {
                0.0
            } else {
                data.float
            };
            let previous = float.swap(number).await?;
            read_back(number, float.load().await?)?;
            previous.to_string()
        }
    })
}

pub(super) async fn read(target: &Target, primitive: Primitive) -> Result<String> {
    let Target { client, name, .. } = target;
    Ok(match primitive {
        Primitive::Mutex
        | Primitive::Fenced
        | Primitive::Reentrant
        | Primitive::Multi
        | Primitive::RedLock => client.mutex(name).is_locked().await?.to_string(),
        Primitive::Plain => {
            let plain = client.mutex(name).wire(leasehold::Wire::Plain);
            plain.is_locked().await?.to_string()
        }
        Primitive::Fair => client.fair_mutex(name).is_locked().await?.to_string(),
        Primitive::ReadWrite => client.rw_lock(name).holders().await?.len().to_string(),
        Primitive::Permits => {
            let semaphore = client.permit_semaphore(name).size(PERMITS);
            let available = semaphore.available_permits().await?;
            format!("{available} of {}", semaphore.permits().await?)
        }
        Primitive::Semaphore => format!(
            "{}",
            client.counting_semaphore(name).available_permits().await?
        ),
        Primitive::Latch => client.latch(name).count().await?.to_string(),
        Primitive::Counter => client.counter(name).load().await?.to_string(),
        Primitive::FloatCounter => client.float_counter(name).load().await?.to_string(),
        Primitive::Bytes => format!("{:?}", client.value_mutex(name).get().await?),
        Primitive::Json => {
            let document: Option<Document> = client.value_mutex(name).json().get().await?;
            format!("{document:?}")
        }
        Primitive::Election => {
            let leader = client.election(name).leader().await?;
            format!("{:?}", leader.map(|leader| leader.value))
        }
        Primitive::Job => {
            let status = target.job().status().await?;
            let outcome = status.last_run.map(|run| run.outcome);
            format!("{:?} {outcome:?}", status.claimed_until)
        }
    })
}

/// What a reset has removed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Removed {
    Nothing,
    /// A number or a record.
    Data,
    /// Every hold of the name.
    Holds,
}

pub(super) async fn reset(target: &Target, primitive: Primitive, data: &Data) -> Result<Removed> {
    let Target { client, name, .. } = target;
    let (has_removed, what) = match primitive {
        Primitive::Semaphore => (
            client.counting_semaphore(name).delete().await?,
            Removed::Data,
        ),
        Primitive::Latch => (client.latch(name).delete().await?, Removed::Data),
        Primitive::Counter => (client.counter(name).delete_if(..).await?, Removed::Data),
        Primitive::FloatCounter => {
            let counter = client.float_counter(name);
            (counter.delete_if(..).await?, Removed::Data)
        }
        Primitive::Job if data.choice < 8 => (target.job().reset().await?, Removed::Data),
        Primitive::Permits if data.choice < 6 => {
            let semaphore = client.permit_semaphore(name);
            (semaphore.delete().await?, Removed::Holds)
        }
        _ => (client.force_unlock(name).await?, Removed::Holds),
    };
    Ok(if has_removed { what } else { Removed::Nothing })
}
