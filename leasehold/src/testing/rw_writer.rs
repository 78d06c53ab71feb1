//! Raw operations for writer preference and upgrades.

use std::time::Duration;

use super::acquire::new_hold;
use super::call::{Reply, acquired, released, run};
use crate::client::Client;
use crate::error::Result;
use crate::model::{HoldId, Name};
use crate::op::rw::intent::{Withdraw, WriteOrWait};
use crate::op::rw::upgrade::Upgrade;

/// A raw operation of a writer that waits with preference, or that upgrades a read lock.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the fields are the operation's arguments")]
#[non_exhaustive]
pub enum WriterCall {
    /// Acquires the write lock, or records the writer's intent if readers hold it.
    WriteOrWait {
        name: String,
        hold: HoldId,
        ttl: Duration,
        fenced: bool,
        intent_ttl: Duration,
    },
    /// Rolls back a `WriteOrWait`.
    Withdraw { name: String, hold: HoldId },
    /// Acquires the write lock if `reader` is the only holder.
    Upgrade {
        name: String,
        hold: HoldId,
        ttl: Duration,
        fenced: bool,
        reader: HoldId,
    },
}

/// Runs one raw writer operation on the client's store.
///
/// # Errors
///
/// Returns the same errors as [`call`](super::call()).
pub async fn call_writer(client: &Client, call: &WriterCall) -> Result<Reply> {
    match call.clone() {
        WriterCall::WriteOrWait {
            name,
            hold,
            ttl,
            fenced,
            intent_ttl,
        } => {
            let op = WriteOrWait::new(new_hold(&name, hold, ttl, fenced)?, intent_ttl);
            run(client, &op, acquired).await
        }
        WriterCall::Withdraw { name, hold } => {
            run(client, &Withdraw::new(Name::new(&name)?, &hold), released).await
        }
        WriterCall::Upgrade {
            name,
            hold,
            ttl,
            fenced,
            reader,
        } => {
            let op = Upgrade::new(new_hold(&name, hold, ttl, fenced)?, reader);
            run(client, &op, acquired).await
        }
    }
}
