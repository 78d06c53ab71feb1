//! Raw operations on semaphores, latches and counters.

use std::time::Duration;

use super::call::{Reply, acquired, run, said};
use crate::client::Client;
use crate::error::Result;
use crate::model::{HoldId, Name, Ttl};
use crate::op::count::{IdempotencyKey, Put, Read, Wanted};
use crate::op::counter::{Add, AddFloat, Replace};
use crate::op::latch::{CHANGED, Check, CountDown};
use crate::op::semaphore;

/// A raw operation on a semaphore, latch or counter.
///
/// Semaphore and latch updates are deduplicated by request ID.
#[derive(Clone, Debug)]
#[expect(
    clippy::exhaustive_enums,
    reason = "tests construct and match every variant"
)]
pub enum Count {
    /// Acquires permits from a semaphore.
    Acquire(u32),
    /// Rolls back the `Acquire` that has the same request ID.
    Undo,
    /// Adds permits. If the flag is `true`, does so only if the semaphore exists.
    Release(i64, bool),
    /// Creates a semaphore or latch with the given count and optional TTL.
    Make(i64, Option<Duration>),
    /// Sets the count of an existing semaphore or latch.
    Change(i64),
    /// Deletes a semaphore or latch.
    Delete,
    /// Decrements the count of a latch.
    CountDown,
    /// Checks whether a latch is open.
    Look,
    /// Reads the current value.
    Read,
    /// Adds to an integer counter.
    Add(i64),
    /// Adds to a float counter.
    AddFloat(f64),
    /// Replaces a counter's value if it is within the inclusive bounds. `None` deletes the counter.
    /// The flag is `true` for a float counter.
    Replace(Option<String>, [String; 2], bool),
}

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
        Count::Undo => return run(client, &semaphore::Undo { name, once }, said).await,
        Count::Release(permits, if_exists) => {
            let op = semaphore::Add {
                name,
                once,
                permits,
                if_exists,
            };
            return run(client, &op, said).await;
        }
        Count::CountDown => return run(client, &CountDown { name, once }, said).await,
        other => return number(client, name, other).await,
    };
    let op = Put {
        channel: name.latch_channel(),
        payload: Some(CHANGED.to_owned()),
        name,
        once,
        wanted,
    };
    run(client, &op, said).await
}

async fn number(client: &Client, name: Name, count: Count) -> Result<Reply> {
    match count {
        Count::Add(number) => run(client, &Add { name, number }, said).await,
        Count::AddFloat(number) => run(client, &AddFloat { name, number }, said).await,
        Count::Replace(number, [least, greatest], float) => {
            let op = Replace {
                name,
                number,
                least,
                greatest,
                float,
            };
            run(client, &op, said).await
        }
        Count::Look => run(client, &Check(name), acquired).await,
        _ => run(client, &Read { name, float: true }, said).await,
    }
}
