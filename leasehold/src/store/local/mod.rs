//! The local store, which coordinates the processes of one host without a server.
//!
//! The keys of each hash tag are stored in a small file that is updated under an OS lock
//! ([`mod@file`], [`mod@format`]). Each hold is tied to its process by an OS lock on a separate
//! file ([`hold`]). Waiters are woken by datagrams ([`notify`]), and also poll to detect dead
//! holders ([`shared`]). Unused files are removed by [`sweep`].

#[cfg(test)]
mod compat;
mod dir;
mod file;
mod format;
mod hold;
mod notify;
mod reserve;
mod shared;
mod subscriptions;
mod sweep;
mod sys;
mod tokens;

use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::Path;
use std::sync::Arc;

use tokio::task::AbortHandle;

use self::file::{CommitError, LockedFile};
use self::shared::{FILE_LOCK_TIMEOUT, Shared};
use self::sweep::Sweeper;
use super::{Clock, EventHandler, InFlight, Outcome, SharedClientInfo};
use crate::error::{Error, Result};
use crate::model::{HoldId, LeaseTerm, Name, Timestamp};
use crate::op::Operation;

pub(crate) use hold::HoldFile;

/// The connection ID of every request. The OS lock orders requests as one connection would.
const CONNECTION_ID: u64 = 1;

/// A client's handle to a lock directory. Dropping it stops its background tasks.
#[derive(Debug)]
pub(crate) struct LocalStore {
    shared: Arc<Shared>,
    sweeper: Arc<Sweeper>,
    tasks: [AbortHandle; 3],
}

impl Drop for LocalStore {
    fn drop(&mut self) {
        self.tasks.iter().for_each(AbortHandle::abort);
    }
}

impl LocalStore {
    /// Opens `dir`, or the current user's default directory.
    pub(crate) fn open(dir: Option<&Path>, events: Arc<dyn EventHandler>) -> Result<Self> {
        let (shared, socket) = Shared::open(dir, events)?;
        let sweeper = Arc::new(Sweeper::new(Arc::clone(&shared)));
        let backlog = sweeper.sweep();
        let tasks = [
            tokio::spawn(Arc::clone(&sweeper).run(backlog)),
            tokio::spawn(Arc::clone(&shared).receive_notifications(socket)),
            tokio::spawn(Arc::clone(&shared).poll_periodically()),
        ];
        Ok(Self {
            shared,
            sweeper,
            tasks: tasks.map(|task| task.abort_handle()),
        })
    }

    /// Returns the path of the lock directory.
    pub(crate) fn directory(&self) -> &Path {
        self.shared.dir.path()
    }

    /// Returns an ID that is equal for stores with the same directory.
    pub(crate) fn directory_id(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        self.shared.dir.path().hash(&mut hasher);
        hasher.finish()
    }

    /// Executes `op`, waiting until `deadline` for its lock file.
    ///
    /// The operation runs within a single poll, so it cannot take effect after the future is
    /// dropped.
    pub(crate) async fn run<O: Operation>(
        &self,
        op: &O,
        in_flight: &InFlight,
        deadline: Timestamp,
    ) -> Outcome<O::Reply> {
        let path = match self
            .shared
            .restore_directory()
            .and_then(|()| self.shared.lock_file_path(&op.keys()))
        {
            Ok(path) => path,
            Err(error) => return Outcome::NotExecuted(error),
        };
        match LockedFile::lock(&path, true, deadline).await {
            Ok(Some(locked)) => self.execute(locked, op, in_flight),
            Ok(None) => Outcome::NotExecuted(Error::unavailable(format!(
                "lock file {path:?} was removed"
            ))),
            Err(error) => Outcome::NotExecuted(error),
        }
    }

    /// Writes the client record. Failures are only logged.
    pub(crate) async fn write_client_info(&self, client_info: &SharedClientInfo) {
        let Some(record) = client_info.record() else {
            return;
        };
        let deadline = Clock::Boot.now().after(FILE_LOCK_TIMEOUT);
        match self.run(&record, &InFlight::default(), deadline).await {
            Outcome::Done(since) => client_info.written(since),
            Outcome::NotExecuted(error) | Outcome::Unknown(error) => {
                tracing::debug!(%error, "failed to write the client record");
            }
        }
    }

    pub(crate) fn subscribe(&self, name: &Name, channel: &str) {
        self.shared.subscribe(name, channel);
    }

    pub(crate) fn unsubscribe(&self, name: &Name, channel: &str) {
        self.shared.unsubscribe(name, channel);
    }

    /// Returns the equivalent of a cluster slot: names with equal values share a lock file.
    pub(crate) fn slot(&self, name: &Name) -> u64 {
        let (tag, file) = (name.tag(), file::lock_file_name(name.tag()));
        let high = u64::from(crc32fast::hash(tag.as_bytes()));
        (high << 32) | u64::from(crc32fast::hash(file.as_bytes()))
    }

    /// Returns the keys that match the glob `pattern`, skipping unreadable files.
    pub(crate) async fn scan_keys(&self, pattern: &str) -> Result<Vec<String>> {
        let deadline = Clock::Boot.now().after(FILE_LOCK_TIMEOUT);
        let mut found = vec![];
        self.shared.restore_directory()?;
        let mut files = self.shared.lock_files()?;
        files.sort();
        for path in files {
            let locked = match LockedFile::lock(&path, false, deadline).await {
                Ok(Some(locked)) => locked,
                Ok(None) => continue,
                Err(Error::Protocol(why)) => {
                    tracing::warn!(why, "skipping an unreadable lock file");
                    continue;
                }
                Err(error) => return Err(error),
            };
            let mut state = match locked.read_record(&self.shared.boot_id) {
                Ok(record) => record.state,
                Err(error) => {
                    tracing::warn!(%error, "skipping an unreadable lock file");
                    continue;
                }
            };
            let now = Clock::Boot.wall_and_monotonic();
            self.shared.holds.reclaim(&mut state, now)?;
            let names = state.names().filter(|name| super::glob(pattern, name));
            found.extend(names.map(str::to_owned));
        }
        Ok(found)
    }

    /// Registers a hold before it is requested. Its file is created when it is granted.
    pub(crate) fn register_hold(&self, hold: &HoldId, term: LeaseTerm) -> Result<Arc<HoldFile>> {
        Ok(self.shared.holds.register(hold, term))
    }

    /// Applies `op` to a locked file and commits the result.
    fn execute<O: Operation>(
        &self,
        locked: LockedFile,
        op: &O,
        in_flight: &InFlight,
    ) -> Outcome<O::Reply> {
        let now = Clock::Boot.wall_and_monotonic();
        let mut record = match locked.read_record(&self.shared.boot_id) {
            Ok(record) => record,
            Err(error) => return Outcome::NotExecuted(error),
        };
        let existed = !record.state.is_empty();
        let dead = match self.shared.holds.reclaim(&mut record.state, now) {
            Ok(dead) => dead,
            Err(error) => return Outcome::NotExecuted(error),
        };
        let (reply, added_token) = match self.shared.floor.apply(op, &mut record.state, now) {
            Ok(applied) => applied,
            Err(error) => return locked.abort(error),
        };
        if let Err(error) =
            self.shared
                .holds
                .sync_files(&record.state, &op.keys(), locked.path(), now)
        {
            return locked.abort(error);
        }
        let exists = !record.state.is_empty();
        let had_unanswered = in_flight.oldest().is_some();
        in_flight.sent(CONNECTION_ID);
        match self.shared.commit(locked, record, &dead) {
            Ok(_) => {
                in_flight.completed(CONNECTION_ID);
                if existed && !exists {
                    self.sweeper.count_removed();
                } else if (added_token || (exists && !existed)) && self.sweeper.count_added() {
                    // Inline, because a caller that never yields would starve a background task.
                    self.sweeper.sweep();
                }
                Outcome::Done(reply)
            }
            Err(CommitError::NotWritten(error)) => {
                // This failure does not resolve an earlier request whose outcome is unknown.
                if !had_unanswered {
                    in_flight.completed(CONNECTION_ID);
                }
                Outcome::NotExecuted(error)
            }
            Err(CommitError::Unknown(error)) => Outcome::Unknown(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::shared::NoopHandler;
    use super::*;
    use crate::model::{ClientId, Ttl};
    use crate::op::record::{ClientInfo, WriteRecord};

    #[tokio::test]
    async fn open_removes_only_expired_client_records() {
        let dir = tempfile::tempdir().unwrap();
        let open =
            || LocalStore::open(Some(&dir.path().join("locks")), Arc::new(NoopHandler)).unwrap();
        let store = open();
        let record = |ttl| {
            let info = ClientInfo {
                host: "here".to_owned(),
                pid: 1,
                program: "test".to_owned(),
                label: String::new(),
            };
            let record = WriteRecord::new(ClientId::random(), info, Ttl::fixed(ttl).unwrap());
            SharedClientInfo::new(record)
        };
        store
            .write_client_info(&record(Duration::from_millis(10)))
            .await;
        store
            .write_client_info(&record(Duration::from_secs(60)))
            .await;
        assert_eq!(store.shared.lock_files().unwrap().len(), 2);
        tokio::time::sleep(Duration::from_millis(20)).await;
        drop(open());
        assert_eq!(store.shared.lock_files().unwrap().len(), 1);
    }
}
