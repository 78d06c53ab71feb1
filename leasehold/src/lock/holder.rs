//! Details of a lock's holders and waiters.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::time::{Duration, SystemTime};

use crate::engine::{Engine, admin};
use crate::error::Result;
use crate::model::{ClientId, HoldId};
use crate::op::record::Record;

/// A holder or waiter of a lock, with details of its client.
///
/// The details (`host`, `pid`, `program`, `label` and `since`) come from a record that each
/// Leasehold client writes to the store. They are `None` if the holder uses another library, if the
/// record cannot be read, or if it expired after the client crashed. Records are not verified, so
/// use them only for diagnostics.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Holder {
    /// The ID that identifies this acquisition in the store.
    pub hold: HoldId,
    /// The reentrant hold count or number of permits held, or 0 for a waiter.
    pub count: u64,
    /// Whether this holder excludes all others. This is `false` for readers and permit holders.
    pub exclusive: bool,
    /// The remaining TTL of a permit or read lock that has its own lease. Other holders share the
    /// [lock's TTL](crate::Status::remaining).
    pub remaining: Option<Duration>,
    /// The client's hostname.
    pub host: Option<String>,
    /// The client's process ID.
    pub pid: Option<u32>,
    /// The file name of the client's executable.
    pub program: Option<String>,
    /// The label set with [`ClientBuilder::label`](crate::ClientBuilder::label).
    pub label: Option<String>,
    /// When the client connected, by the store's clock. It may have acquired the lock later.
    pub since: Option<SystemTime>,
}

impl Holder {
    pub(crate) fn unknown(hold: HoldId, count: u64) -> Self {
        Self {
            hold,
            count,
            exclusive: true,
            remaining: None,
            host: None,
            pid: None,
            program: None,
            label: None,
            since: None,
        }
    }

    /// Takes over what its client says.
    fn introduce(&mut self, record: &Record) {
        let epoch = |ms| SystemTime::UNIX_EPOCH.checked_add(Duration::from_millis(ms));
        let Record {
            host,
            pid,
            program,
            label,
            since,
        } = record.clone();
        (self.host, self.pid, self.program) = (host, pid, program);
        (self.label, self.since) = (label, since.and_then(epoch));
    }
}

/// Asks the store for what the clients of these holds say of themselves, each client once.
pub(crate) async fn identify(
    engine: &Engine,
    people: impl Iterator<Item = &mut Holder>,
) -> Result<()> {
    let mut known: HashMap<ClientId, Record> = HashMap::new();
    for holder in people {
        let Some(client) = ClientId::of(&holder.hold) else {
            continue;
        };
        holder.introduce(match known.entry(client) {
            Entry::Occupied(record) => record.into_mut(),
            Entry::Vacant(place) => place.insert(admin::client_record(engine, client).await?),
        });
    }
    Ok(())
}
