//! Raw operations on semaphores, latches and counters.

use super::call::{Count, Reply, acquired, debug_reply, released, run};
use crate::client::Client;
use crate::error::Result;
use crate::model::{HoldId, Name, Ttl};
use crate::op::count::{Change, Put, Read, RequestKeys};
use crate::op::counter::{Add, AddFloat, Replace};
use crate::op::latch::{CHANGED, Check, CountDown};
use crate::op::reply::Released;
use crate::op::semaphore;

pub(super) async fn call(
    client: &Client,
    name: &str,
    request: &HoldId,
    count: Count,
) -> Result<Reply> {
    let name = Name::new(name)?;
    let keys = RequestKeys::new(&name, request);
    let change = match count {
        Count::Make(count, ttl) => Change::Create(count, ttl.map(Ttl::fixed).transpose()?),
        Count::Change(count) => Change::Set(count),
        Count::Delete => Change::Delete,
        Count::Acquire(permits) => {
            let op = semaphore::Acquire { keys, permits };
            return run(client, &op, acquired).await;
        }
        Count::Undo => return run(client, &semaphore::Undo(keys), released).await,
        Count::Release(permits, if_exists) => {
            let op = semaphore::Add {
                keys,
                permits,
                if_exists,
            };
            return run(client, &op, |reply| {
                debug_reply(&(*reply != Released::Gone))
            })
            .await;
        }
        Count::CountDown => return run(client, &CountDown(keys), debug_reply).await,
        other => return number(client, name, other).await,
    };
    let op = Put {
        channel: name.latch_channel(),
        payload: Some(CHANGED.to_owned()),
        keys,
        change,
    };
    run(client, &op, debug_reply).await
}

async fn number(client: &Client, name: Name, count: Count) -> Result<Reply> {
    match count {
        Count::Add(number) => run(client, &Add { name, number }, debug_reply).await,
        Count::AddFloat(number) => run(client, &AddFloat { name, number }, debug_reply).await,
        Count::Replace(number, [min, max], float) => {
            let op = Replace {
                name,
                number,
                min,
                max,
                float,
            };
            run(client, &op, debug_reply).await
        }
        Count::Look => run(client, &Check(name), acquired).await,
        _ => run(client, &Read { name, float: true }, debug_reply).await,
    }
}
