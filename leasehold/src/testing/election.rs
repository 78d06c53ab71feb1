//! Raw operations on the leader record of an election.

use super::call::{Reply, debug_reply, run};
use crate::client::Client;
use crate::error::Result;
use crate::model::{HoldId, Name, Token};
use crate::op::election::{Current, Keys, Read, Write};

/// Writes the leader record of the election `name` for `hold`.
///
/// # Errors
///
/// Returns the same errors as [`call`](fn@super::call).
pub async fn write_leader(
    client: &Client,
    name: &str,
    (hold, term): (&HoldId, Token),
    (version, value): (u64, &str),
) -> Result<Reply> {
    let op = Write {
        keys: Keys::new(&Name::new(name)?),
        hold: hold.clone(),
        term,
        version,
        value: value.into(),
    };
    run(client, &op, debug_reply).await
}

/// Reads the leader of the election `name`. [`Reply::time`] is the TTL of its lock.
///
/// # Errors
///
/// Returns the same errors as [`call`](fn@super::call).
pub async fn read_leader(client: &Client, name: &str) -> Result<Reply> {
    let read = |current: &Option<Current>| Reply {
        time: current.as_ref().and_then(|current| current.remaining),
        ..debug_reply(&current.as_ref().map(|current| &current.leader))
    };
    run(client, &Read(Keys::new(&Name::new(name)?)), read).await
}
