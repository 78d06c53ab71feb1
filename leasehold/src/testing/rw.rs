//! Raw operations on read-write locks.

use std::time::Duration;

use super::call::{Reply, acquired, renewals, run, said};
use crate::client::Client;
use crate::error::Result;
use crate::model::{HoldId, Name, Ttl};
use crate::op::{mutex, rw, rw_whole};

/// A raw operation on a read-write lock.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the fields are the operation's arguments")]
#[expect(
    clippy::exhaustive_enums,
    reason = "tests construct and match every variant"
)]
pub enum RwCall {
    /// Acquires a read lock, raising its hold count to `count`. `under` is the caller's write hold,
    /// if it has one.
    Read {
        name: String,
        hold: HoldId,
        count: u64,
        ttl: Duration,
        under: Option<HoldId>,
    },
    /// Acquires the write lock, raising its hold count to `count`.
    Write {
        name: String,
        hold: HoldId,
        count: u64,
        ttl: Duration,
    },
    /// Lowers the count of a read or write hold to `leave`. A count of 0 releases the hold.
    Release {
        name: String,
        hold: HoldId,
        leave: u64,
        writes: bool,
    },
    /// Renews a batch of read holds. Entries without a TTL are only checked.
    Renew(Vec<(String, HoldId, Option<Duration>)>),
    /// Force-unlocks the lock, removing all readers and the writer.
    ForceUnlock { name: String },
    /// Reads the state of the lock. [`Reply::time`] is the sum of the TTLs of the lock and all its
    /// holds.
    Inspect { name: String },
}

pub(super) async fn call(client: &Client, call: RwCall) -> Result<Reply> {
    match call {
        RwCall::Read {
            name,
            hold,
            count,
            ttl,
            under,
        } => {
            let (name, ttl) = (Name::new(&name)?, Ttl::fixed(ttl)?);
            let op = rw::Read::new(name, hold, (count, ttl), under.as_ref());
            run(client, &op, acquired).await
        }
        RwCall::Write {
            name,
            hold,
            count,
            ttl,
        } => {
            let (name, ttl) = (Name::new(&name)?, Ttl::fixed(ttl)?);
            let op = rw::Write::new(mutex::Acquire {
                name,
                hold,
                count,
                ttl,
                token_key: None,
            });
            run(client, &op, acquired).await
        }
        RwCall::Release {
            name,
            hold,
            leave,
            writes,
        } => {
            let name = Name::new(&name)?;
            let op = match writes {
                true => rw::Release::writer(name, &hold, leave),
                false => rw::Release::reader(name, hold, leave),
            };
            run(client, &op, said).await
        }
        RwCall::Renew(holds) => run(client, &rw::Batch::new(renewals(holds)?), said).await,
        RwCall::ForceUnlock { name } => {
            let name = Name::new(&name)?;
            run(client, &rw_whole::ForceUnlock { name }, said).await
        }
        RwCall::Inspect { name } => {
            let name = Name::new(&name)?;
            run(client, &rw_whole::Inspect { name }, read).await
        }
    }
}

fn read(seen: &rw_whole::Inspected) -> Reply {
    let holds = seen.holds.iter();
    let named = holds.map(|one| (&one.hold, one.writes, one.count));
    let leases = seen.holds.iter().filter_map(|one| one.remaining);
    Reply {
        time: seen.remaining.map(|left| left + leases.sum()),
        ..said(&named.collect::<Vec<_>>())
    }
}
