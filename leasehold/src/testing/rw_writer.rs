//! Raw operations for waiting writers and upgrades.

use std::time::Duration;

use super::acquire::new_hold;
use super::call::{Reply, acquired, debug_reply, released, run};
use crate::client::Client;
use crate::error::Result;
use crate::model::{HoldId, Name};
use crate::op::rw::intent::{Withdraw, WriteOrWait};
use crate::op::rw::peek::{Held, Peek};
use crate::op::rw::upgrade::Upgrade;

/// A raw operation of a writer that waits, or that upgrades a read lock.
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
    /// Reads the mode and the TTL of the lock.
    Peek { name: String },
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
        WriterCall::Peek { name } => {
            let read = |lock: &Option<Held>| Reply {
                time: lock.and_then(|lock| lock.remaining),
                ..debug_reply(&lock.map(|lock| lock.has_writer))
            };
            run(client, &Peek(Name::new(&name)?), read).await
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
