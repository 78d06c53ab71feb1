//! Raw operations on semaphores with expiring permits.

use std::time::Duration;

use super::call::{Reply, acquired, renewals, run, said};
use crate::client::Client;
use crate::error::Result;
use crate::model::{HoldId, Name, Ttl};
use crate::op::permit::{Acquire, Batch, Keys, Release};
use crate::op::permit_count::{Add, Delete, Inspect, Inspected, SetAll, SetNew};

/// A raw operation on a [`PermitSemaphore`](crate::PermitSemaphore).
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the fields are the operation's arguments")]
#[expect(
    clippy::exhaustive_enums,
    reason = "tests construct and match every variant"
)]
pub enum PermitCall {
    /// Acquires the permits of `hold` atomically.
    Acquire {
        name: String,
        hold: HoldId,
        ttl: Duration,
    },
    /// Releases the permits of `hold`.
    Release { name: String, hold: HoldId },
    /// Renews a batch of holds. Entries without a TTL are only checked.
    Renew(Vec<(String, HoldId, Option<Duration>)>),
    /// Reads the permit counts and the state of `hold`.
    Inspect { name: String, hold: HoldId },
    /// Sets the total number of permits if it has not been set yet.
    SetNew { name: String, permits: i64 },
    /// Sets the total number of permits.
    SetAll { name: String, permits: i64 },
    /// Adds to the total number of permits.
    Add { name: String, permits: i64 },
    /// Deletes the semaphore.
    Delete { name: String },
}

pub(super) async fn call(client: &Client, call: PermitCall) -> Result<Reply> {
    let keys = |name: String| Name::new(&name).map(Keys::new);
    match call {
        PermitCall::Acquire { name, hold, ttl } => {
            let (keys, ttl) = (keys(name)?, Ttl::fixed(ttl)?);
            run(client, &Acquire { keys, hold, ttl }, acquired).await
        }
        PermitCall::Release { name, hold } => {
            let keys = keys(name)?;
            run(client, &Release { keys, hold }, said).await
        }
        PermitCall::Renew(holds) => run(client, &Batch::new(renewals(holds)?), said).await,
        PermitCall::Inspect { name, hold } => {
            let (keys, hold) = (keys(name)?, Some(hold));
            let read = |seen: &Inspected| Reply {
                time: seen.remaining(),
                ..said(&(seen.available, seen.acquired, seen.all, seen.is_held()))
            };
            run(client, &Inspect { keys, hold }, read).await
        }
        PermitCall::SetNew { name, permits } => {
            run(client, &SetNew(keys(name)?, permits), said).await
        }
        PermitCall::SetAll { name, permits } => {
            run(client, &SetAll(keys(name)?, permits), said).await
        }
        PermitCall::Add { name, permits } => run(client, &Add(keys(name)?, permits), said).await,
        PermitCall::Delete { name } => run(client, &Delete(keys(name)?), said).await,
    }
}
