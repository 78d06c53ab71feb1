//! Status snapshots of locks, semaphores, latches and counters, and of their holders.

use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use super::options::LockOptions;
use crate::engine::admin::{self, Records};
use crate::engine::{Engine, MutexHolder};
use crate::error::{Error, Result};
use crate::model::{ClientId, HoldId, LockKind};
use crate::op::record::Record;
use crate::op::{HolderEntry, Inspected, rw};

/// A snapshot of a lock's holders and waiters, or of the value of a semaphore, latch or counter.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Status {
    /// The name of the lock, without the client's prefix.
    pub name: String,
    /// The kind of lock, as inferred from the stored data.
    pub kind: LockKind,
    /// The holders and their client details. The list may be truncated to about 100 entries. A
    /// truncated list can include readers whose lease has expired.
    pub holders: Vec<Holder>,
    /// The total number of holders or acquired permits, including any omitted from `holders`.
    pub holding: u64,
    /// The remaining TTL that the holders share, or `None` if there is no expiry.
    pub remaining: Option<Duration>,
    /// The first 100 waiters of a fair mutex, in queue order. This is empty for other kinds, whose
    /// waiters the store does not track.
    pub waiters: Vec<Holder>,
    /// The total number of waiters of a fair mutex, including any omitted from `waiters`.
    pub waiting: u64,
    /// A semaphore's available permits, a latch's remaining count, or a counter's value. It is a
    /// string to preserve precision.
    #[doc(alias = "value")]
    pub number: Option<String>,
}

impl Status {
    /// Returns `true` if the store records no holder.
    ///
    /// This is the case for a [`Number`](LockKind::Number), and for a fair mutex that has only
    /// waiters.
    #[must_use]
    pub fn is_free(&self) -> bool {
        self.holding == 0
    }

    /// Reads the status of a lock of any kind, without client details.
    pub(crate) async fn read(engine: &Engine, name: &str) -> Result<Option<Self>> {
        let state = admin::inspect(engine, &engine.name(name)?).await?;
        Ok(state.map(|state| Self::from_any(name.to_owned(), state)))
    }

    /// Reads the status of a handle's lock, with client details. Fails unless it is one of `kinds`.
    pub(super) async fn read_expecting(
        options: &LockOptions,
        kinds: &[LockKind],
    ) -> Result<Option<Self>> {
        let mut status = Self::read(&options.engine, &options.name).await?;
        if let Some(Self { name, kind, .. }) = &status
            && !kinds.contains(kind)
        {
            return Err(Error::protocol(format!(
                "the key {name:?} is already used by another kind of lock ({kind}); use a separate \
                 name for each kind"
            )));
        }
        add_client_details(&options.engine, status.as_mut_slice()).await?;
        Ok(status)
    }

    pub(super) fn from_mutex(name: &str, kind: LockKind, holder: MutexHolder) -> Self {
        let remaining = holder.remaining;
        Self::with_holder(name, kind, Holder::new(holder.id, holder.count), remaining)
    }

    /// Returns `None` if the lock is free. The writer is listed first.
    pub(super) fn from_rw(name: &str, state: rw::Inspected) -> Option<Self> {
        let holder = |state: rw::HoldState| Holder {
            exclusive: state.writes,
            // A writer shares the lock's TTL.
            remaining: state.remaining.filter(|_| !state.writes),
            ..Holder::new(state.hold, state.count)
        };
        let mut holders: Vec<_> = state.holds.into_iter().map(holder).collect();
        holders.sort_by_key(|holder| !holder.exclusive);
        let first = holders.first().cloned()?;
        Some(Self {
            holding: holders.len() as u64,
            holders,
            ..Self::with_holder(name, LockKind::ReadWrite, first, state.remaining)
        })
    }

    pub(super) fn from_any(name: String, state: Inspected) -> Self {
        let waiter = |hold: HoldId| Holder::new(hold, 0);
        let holder = |entry: HolderEntry| Holder {
            exclusive: entry.exclusive,
            remaining: entry.remaining,
            ..Holder::new(entry.id, entry.count)
        };
        Self {
            name,
            kind: state.kind,
            holders: state.holds.into_iter().map(holder).collect(),
            holding: state.holder_count,
            remaining: state.remaining,
            waiters: state.waiters.into_iter().map(waiter).collect(),
            waiting: state.waiter_count,
            number: state.number,
        }
    }

    /// Copies the client details of the holders and waiters from `records`.
    pub(super) fn set_clients(&mut self, engine: &Engine, records: &Records) {
        for holder in &mut self.holders {
            holder.held_for = records.age(engine, &holder.hold);
            holder.hold_file = admin::sustaining_file(engine, &holder.hold);
        }
        for holder in self.holders.iter_mut().chain(&mut self.waiters) {
            if let Some(record) = records.get(&holder.hold) {
                holder.set_client(record);
            }
        }
    }

    /// Creates the status of a lock with one holder.
    fn with_holder(
        name: &str,
        kind: LockKind,
        holder: Holder,
        remaining: Option<Duration>,
    ) -> Self {
        Self {
            name: name.to_owned(),
            kind,
            holders: vec![holder],
            holding: 1,
            remaining,
            waiters: vec![],
            waiting: 0,
            number: None,
        }
    }
}

/// A holder or waiter of a lock, with details of its client.
///
/// The details (`host`, `pid`, `program`, `label` and `since`) come from a record that each
/// Leasehold client writes to the store. They are `None` if the holder uses another library, if the
/// record cannot be read, or if it expired after the client crashed. Records are not verified, so
/// use them only for diagnostics.
///
/// The client writes the record when it connects, refreshes it while it holds a lock, and deletes
/// it on `close` unless a lock outlives the client. Its TTL is one minute or the client's longest
/// lease, whichever is longer, so the record of a killed process expires on its own.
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
    /// How long ago the client acquired the lock, if it has recorded that.
    ///
    /// Each refresh of the client record stores how long the client has had its 100 oldest holds.
    /// Refreshes are a third of the record's TTL apart, but one is sent early when the client's
    /// oldest hold is 2 s old and not recorded yet. A shorter hold causes no such request, and its
    /// age is usually unknown.
    #[doc(alias = "age")]
    pub held_for: Option<Duration>,
    /// On the local store, the file of a hold that does not expire while any process has that file
    /// open. This may be a process that has [inherited](crate::MutexGuard::hold_file) it.
    pub hold_file: Option<PathBuf>,
}

impl Holder {
    fn new(hold: HoldId, count: u64) -> Self {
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
            held_for: None,
            hold_file: None,
        }
    }

    /// Copies the client details from its record.
    fn set_client(&mut self, record: &Record) {
        let to_time = |ms| SystemTime::UNIX_EPOCH.checked_add(Duration::from_millis(ms));
        self.host.clone_from(&record.host);
        self.pid = record.pid;
        self.program.clone_from(&record.program);
        self.label.clone_from(&record.label);
        self.since = record.since.and_then(to_time);
    }
}

/// Fills in the client details of all holders and waiters, reading each client's record once.
pub(crate) async fn add_client_details(engine: &Engine, statuses: &mut [Status]) -> Result<()> {
    let clients = (statuses.iter())
        .flat_map(|status| status.holders.iter().chain(&status.waiters))
        .filter_map(|holder| ClientId::of(&holder.hold))
        .collect();
    let mut records = Records::default();
    records.load(engine, clients).await?;
    for status in statuses {
        status.set_clients(engine, &records);
    }
    Ok(())
}
