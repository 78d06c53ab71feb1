//! Raw operations on counts and numbers.

use std::time::Duration;

use super::{Reply, acquired, run, said};
use crate::client::Client;
use crate::error::Result;
use crate::model::{HoldId, Name, Ttl};
use crate::op::count::{Once, Put, Read, Wanted};
use crate::op::counter::{Add, AddFloat, Replace};
use crate::op::latch::{CHANGED, CountDown, Look};
use crate::op::semaphore;

/// What is done with a count or a number. The first ones are remembered under the id of a request.
#[derive(Clone, Debug)]
#[expect(
    clippy::exhaustive_enums,
    reason = "tests match and make every variant"
)]
pub enum Count {
    /// Take permits of a semaphore.
    Acquire(u32),
    /// Undo that.
    Undo,
    /// Add permits; perhaps only if there is a semaphore.
    Release(i64, bool),
    /// Make a semaphore or a latch, for a time.
    Make(i64, Option<Duration>),
    /// Change one that is there.
    Change(i64),
    /// Delete one.
    Delete,
    /// Count a latch down.
    CountDown,
    /// Look whether a latch is open.
    Look,
    /// Read a number.
    Read,
    /// Add to a whole number.
    Add(i64),
    /// Add to a number with a fraction.
    AddFloat(f64),
    /// Put a number, or none, in the place of one between two others; perhaps with a fraction.
    Replace(Option<String>, [String; 2], bool),
}

pub(super) async fn call(
    client: &Client,
    name: &str,
    request: &HoldId,
    count: Count,
) -> Result<Reply> {
    let name = Name::new(name)?;
    let once = Once::new(&name, request);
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
        Count::Look => run(client, &Look(name), acquired).await,
        _ => run(client, &Read { name, float: true }, said).await,
    }
}
