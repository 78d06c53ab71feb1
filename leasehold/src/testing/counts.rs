//! Raw operations on semaphores, latches and counters.

use super::call::{Count, Reply, acquired, debug_reply, released, run};
use crate::client::Client;
use crate::error::Result;
use crate::model::{HoldId, Name, Ttl};
use crate::op::count::{IdempotencyKey, Put, Read, Wanted};
use crate::op::counter::{Add, AddFloat, Replace};
use crate::op::latch::{CHANGED, Check, CountDown};
use crate::op::semaphore;

pub(super) async fn call(
    client: &Client,
    name: &str,
    request: &HoldId,
    count: Count,
) -> Result<Reply> {
    let name = Name::new(name)?;
    let once = IdempotencyKey::new(&name, request);
    let wanted = match count {
        Count::Make(count, ttl) => Wanted::New(count, ttl.map(Ttl::fixed).transpose()?),
        Count::Change(count) => Wanted::Changed(count),
        Count::Delete => Wanted::Deleted,
        Count::Acquire(permits) => {
            let op = semaphore::Acquire {
                name,
                once,
                permits,
            };
            return run(client, &op, acquired).await;
        }
        Count::Undo => return run(client, &semaphore::Undo { name, once }, released).await,
        Count::Release(permits, if_exists) => {
            let op = semaphore::Add {
                name,
                once,
                permits,
                if_exists,
            };
            return run(client, &op, debug_reply).await;
        }
        Count::CountDown => return run(client, &CountDown { name, once }, debug_reply).await,
        other => return number(client, name, other).await,
    };
    let op = Put {
        channel: name.latch_channel(),
        payload: Some(CHANGED.to_owned()),
        name,
        once,
        wanted,
    };
    run(client, &op, debug_reply).await
}

async fn number(client: &Client, name: Name, count: Count) -> Result<Reply> {
    match count {
        Count::Add(number) => run(client, &Add { name, number }, debug_reply).await,
        Count::AddFloat(number) => run(client, &AddFloat { name, number }, debug_reply).await,
        Count::Replace(number, [least, greatest], float) => {
            let op = Replace {
                name,
                number,
                least,
                greatest,
                float,
            };
            run(client, &op, debug_reply).await
        }
        Count::Look => run(client, &Check(name), acquired).await,
        _ => run(client, &Read { name, float: true }, debug_reply).await,
    }
}
