//! Requests on objects without an owner: semaphores, latches and counters.

use leasehold::{Client, OptionalExtension};
use serde_json::Value;

use crate::request::{Failure, Request};

pub(crate) async fn serve(client: &Client, request: &Request) -> Result<Value, Failure> {
    let name = request.name.as_str();
    let (semaphore, permits) = (
        client.counting_semaphore(name),
        client.permit_semaphore(name),
    );
    let (latch, counter) = (client.latch(name), client.counter(name));
    let float = client.float_counter(name);
    let float_value = || request.value.as_ref().and_then(serde_json::Number::as_f64);
    Ok(match (request.kind.as_str(), request.verb.as_str()) {
        ("semaphore", "set") => semaphore.try_set_permits(request.number()?).await?.into(),
        ("semaphore", "add") => {
            semaphore.release_many(request.number()?).await?;
            Value::Null
        }
        ("semaphore", "get") => semaphore.available_permits().await?.into(),
        ("permits", "set") => permits.try_set_permits(request.number()?).await?.into(),
        ("permits", "get") => permits.available_permits().await?.into(),
        ("latch", "set") => latch.try_set(request.number()?).await?.into(),
        ("latch", "add") => {
            for _ in 0..request.number::<u64>()? {
                latch.count_down().await?;
            }
            Value::Null
        }
        ("latch", "get") => latch.count().await?.into(),
        ("latch", "await") => match request.wait() {
            None => {
                latch.wait().await?;
                true.into()
            }
            Some(wait) => latch.try_wait_for(wait).await.optional()?.is_some().into(),
        },
        ("counter", "set") => {
            counter.store(request.number()?).await?;
            Value::Null
        }
        ("counter", "add") => {
            let number: i64 = request.number()?;
            (counter.fetch_add(number).await? + number).into()
        }
        ("counter", "get") => counter.load().await?.into(),
        ("float", "set") => {
            float
                .store(float_value().ok_or("missing or invalid value")?)
                .await?;
            Value::Null
        }
        ("float", "add") => {
            let number = float_value().ok_or("missing or invalid value")?;
            (float.fetch_add(number).await? + number).into()
        }
        ("float", "get") => float.load().await?.into(),
        (kind, verb) => return Err(format!("unsupported: {verb} on {kind}").into()),
    })
}
