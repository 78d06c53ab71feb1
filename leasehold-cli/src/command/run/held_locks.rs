//! What another process needs to release the locks of a `run` or `elect` that was killed.

use std::fs::File;
use std::io::{self, Write};
use std::os::fd::{AsRawFd, RawFd};
use std::time::Duration;

use leasehold::{Client, HoldId, LockKind, Wire};
use serde::{Deserialize, Serialize};

use super::predecessor::Presence;
use super::red_lock_ids::RedLockIds;
use crate::config::{Kind, Mode, Run, StoreConfig};
use crate::error::CommandError;
use crate::locking::locks::AnyGuard;
use crate::supervise::Recovery;

#[derive(Deserialize, Serialize)]
pub(super) struct ReleaserInput<Store> {
    pub(super) store: Store,
    pub(super) locks: Vec<Lock>,
    /// The time until the locks expire.
    pub(super) remaining: Duration,
}

#[derive(Clone, Deserialize, Serialize)]
pub(super) struct Lock {
    pub(super) name: String,
    /// The hold is of one of these kinds.
    pub(super) kinds: Vec<LockKind>,
    pub(super) ttl: Duration,
    /// A RedLock has another ID on each server.
    pub(super) holds: Vec<HoldId>,
}

/// The parts of a [`ReleaserInput`], which the helpers inherit. A normal run never encodes them.
#[derive(Debug)]
pub(super) struct HeldLocks<'a> {
    task: &'a Run,
    store: &'a StoreConfig,
    holds: Vec<HoldId>,
    pub(super) red_lock_ids: Option<RedLockIds>,
    files: Vec<File>,
    presence: Option<Presence>,
}

impl<'a> HeldLocks<'a> {
    /// Returns `None` if the helper processes must not release the locks.
    pub(super) fn new(
        task: &'a Run,
        store: &'a StoreConfig,
        clients: &[Client],
        guard: &AnyGuard,
    ) -> Result<Option<Self>, CommandError> {
        if store.recovery_delay.is_none() || store.is_local() {
            return Ok(None);
        }
        let files = clients
            .iter()
            .filter_map(|client| client.recovery_file().transpose());
        let this = Self {
            task,
            store,
            holds: guard.holds().into_iter().map(|(hold, _)| hold).collect(),
            red_lock_ids: (clients.len() > 1).then(RedLockIds::new).transpose()?,
            files: files.collect::<Result<_, _>>()?,
            presence: Presence::bind(store, task),
        };
        this.refresh(guard);
        Ok(Some(this))
    }

    /// Returns the descriptors with which the next program that this process starts passes for the holder.
    pub(super) fn pass(&self) -> Vec<RawFd> {
        let files = self.files.iter().map(File::as_raw_fd);
        files
            .chain(self.presence.as_ref().map(Presence::pass))
            .collect()
    }

    /// Publishes the IDs of a RedLock.
    pub(super) fn refresh(&self, guard: &AnyGuard) {
        if let Some(ids) = &self.red_lock_ids {
            ids.publish(guard);
        }
    }

    /// Returns the possible hold IDs of the lock at `index` in the sorted names.
    fn holds_of(&self, index: usize) -> Vec<HoldId> {
        let ids = self.red_lock_ids.as_ref();
        ids.map_or_else(|| vec![self.holds[index].clone()], RedLockIds::read)
    }
}

impl Recovery for HeldLocks<'_> {
    fn files(&self) -> &[File] {
        &self.files
    }

    fn presence(&self) -> Option<RawFd> {
        self.presence.as_ref().map(Presence::for_helpers)
    }

    fn write_input(&self, pipe: &mut dyn Write, remaining: Duration) -> io::Result<()> {
        let kind = match self.task.locks.kind {
            Kind::Mutex(Wire::Plain) => LockKind::Plain,
            Kind::Mutex(_) => LockKind::Mutex,
            Kind::Fair => LockKind::Fair,
            Kind::Read | Kind::Write => LockKind::ReadWrite,
            Kind::Permit(_) => LockKind::Permits,
        };
        let mut kinds = vec![kind];
        // With -x, `run` takes the write lock instead of a mutex if the name has one.
        if let (LockKind::Mutex, Mode::Flock { explicit: true }) = (kind, &self.task.mode) {
            kinds.push(LockKind::ReadWrite);
        }
        let names = self.task.locks.sorted_names().into_iter().enumerate();
        let locks = names.map(|(index, name)| Lock {
            name,
            kinds: kinds.clone(),
            ttl: self.task.lease.length(),
            holds: self.holds_of(index),
        });
        let input = ReleaserInput {
            store: self.store,
            locks: locks.collect(),
            remaining,
        };
        pipe.write_all(&serde_json::to_vec(&input)?)
    }
}
