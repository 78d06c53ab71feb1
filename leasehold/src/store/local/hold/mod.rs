//! Hold files, which tie each hold to the lifetime of its process.
//!
//! The holder keeps an OS lock on the file. The kernel releases that lock when the last process
//! with the descriptor exits, so other processes can detect a dead holder without waiting for a
//! TTL.

pub(super) mod reclaim;

use std::collections::HashMap;
use std::fs::{self, File, FileTimes, OpenOptions, TryLockError};
use std::io::{self, Read};
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, UNIX_EPOCH};

use super::file_name::is_lock_file;
use super::reserve::{self, Standby, TransientFile};
use super::space;
use super::sys::{io_error, is_exhausted};
use crate::error::{Error, Result};
use crate::model::{HoldId, LeaseTerm, Now};
use crate::op::Keyspace;
use crate::platform::files::{FILE_MODE, check_file_size_limit, create_dir, is_at, is_full};
use crate::sync::Mutex;
use crate::telemetry::{config_warning, log};

/// The suffix of a hold file's name until the file is locked.
const TEMP_SUFFIX: &str = ".new";
/// The maximum number of attempts to create a hold file. A sweep can remove it before it is locked.
const MAX_CREATE_ATTEMPTS: usize = 100;
/// The length of a hold file's first line. The second line is the name of its lock file.
const STATE_LINE_LEN: u64 = 41;
/// The minimum time between two checks that a hold file still exists.
const REFRESH_INTERVAL_MS: u64 = 1_000;

/// The holds that a client owns or is acquiring.
type Registry = Mutex<HashMap<HoldId, Weak<HoldFile>>>;

/// The hold files of a directory.
#[derive(Clone, Debug)]
pub(super) struct HoldFiles {
    dir: PathBuf,
    own: Arc<Registry>,
}

/// The file whose OS lock keeps a hold alive.
///
/// Dropping it closes the file without removing it, as a process exit would. The next process that
/// checks the file releases the hold.
#[derive(Debug)]
pub(crate) struct HoldFile {
    id: HoldId,
    registry: Arc<Registry>,
    path: PathBuf,
    term: LeaseTerm,
    /// Whether the caller has received the grant.
    accepted: AtomicBool,
    phase: Mutex<Phase>,
}

#[derive(Debug)]
enum Phase {
    /// The hold has not been granted, and has no file.
    Pending,
    /// The disk had no room for the file, so only the TTL applies.
    Omitted,
    Locked {
        file: File,
        /// Whether another process may have a copy of the descriptor.
        shared: bool,
        refreshed_ms: u64,
        standby: Option<Arc<Standby>>,
    },
    /// A transfer found no other process with the file open. The TTL applies until the release.
    Unlocked,
    /// The file was removed, or belongs to other processes.
    Closed,
}

/// A hold file that no process has locked.
#[derive(Debug)]
pub(super) struct StaleHoldFile {
    /// The lock file that may list the hold. The first release does not record it.
    pub(super) lock_file: Option<String>,
}

/// The first line of a hold file, which tells other processes how to interpret its OS lock.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct HoldFileState {
    /// The TTL to restore while the holder is alive, or `None` if other processes must not extend
    /// the lease.
    renewed_ttl_ms: Option<u64>,
    /// The hold is being transferred, so an unlocked file does not imply a dead holder. Stored as
    /// `yielding`.
    transferring: bool,
}

/// The status of a holder according to its hold file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Liveness {
    /// The file is missing or is being transferred, so only the TTL applies.
    Unbound,
    Alive(HoldFileState),
    Dead,
}

impl HoldFiles {
    pub(super) fn new(dir: PathBuf) -> Self {
        Self {
            dir,
            own: Arc::default(),
        }
    }

    /// Registers a hold that is about to be requested. [`Self::sync_files`] creates its file when
    /// it is granted, so a waiter uses no descriptor.
    pub(super) fn register(&self, hold: &HoldId, term: LeaseTerm) -> Arc<HoldFile> {
        let file = Arc::new(HoldFile {
            id: hold.clone(),
            registry: Arc::clone(&self.own),
            path: self.path(hold),
            term,
            accepted: AtomicBool::new(false),
            phase: Mutex::new(Phase::Pending),
        });
        self.own.lock().insert(hold.clone(), Arc::downgrade(&file));
        file
    }

    /// Creates or refreshes the files of this client's holds at `keys`. Call it before `state` is
    /// written to `lock_file`. If it fails, it leaves no new file.
    pub(super) fn sync_files(
        &self,
        state: &Keyspace,
        keys: &[&str],
        lock_file: &Path,
        now: Now,
    ) -> Result<()> {
        let mut created = vec![];
        let mut keys = keys.to_vec();
        keys.sort_unstable();
        keys.dedup();
        for key in keys {
            for hold in state.holds(key).iter().filter_map(|id| self.find_own(id)) {
                match hold.sync(lock_file, now) {
                    Ok(true) => created.push(hold),
                    Ok(false) => {}
                    // Only a holder can delete the value, and so make room.
                    Err(error) if is_full(&error) && space::has_value(state, key) => {
                        *hold.phase.lock() = Phase::Omitted;
                        created.push(hold);
                        config_warning(&format!(
                            "cannot create a hold file for {key:?}: {error}; this lock would \
                             outlast a killed holder, and no child process would inherit it"
                        ));
                    }
                    Err(error) => {
                        created.iter().for_each(|hold| hold.unlink(Phase::Pending));
                        let dir = self.dir.display();
                        let context = format!("cannot create a hold file for {key:?} in {dir}");
                        return Err(io_error(&context, error));
                    }
                }
            }
        }
        Ok(())
    }

    fn find_own(&self, hold: &HoldId) -> Option<Arc<HoldFile>> {
        self.own.lock().get(hold)?.upgrade()
    }

    /// Returns the file of a hold whose lease is extended for as long as that file is open.
    pub(super) fn sustaining_file(&self, hold: &HoldId) -> Option<PathBuf> {
        match self.liveness(hold).ok()? {
            Liveness::Alive(state) => state.renewed_ttl_ms.map(|_| self.path(hold)),
            Liveness::Unbound | Liveness::Dead => None,
        }
    }

    pub(super) fn is_alive(&self, hold: &HoldId) -> io::Result<bool> {
        Ok(matches!(self.liveness(hold)?, Liveness::Alive(_)))
    }

    /// Removes the hold file of a dead holder.
    pub(super) fn remove(&self, hold: &HoldId) {
        let _ = fs::remove_file(self.path(hold));
    }

    /// Returns the paths of all hold files, including temporary ones.
    pub(super) fn files(&self) -> io::Result<Vec<PathBuf>> {
        let entries = reserve::open_unreserved(|| fs::read_dir(&self.dir))?;
        entries.map(|entry| Ok(entry?.path())).collect()
    }

    fn path(&self, hold: &HoldId) -> PathBuf {
        self.dir.join(hold.as_str())
    }

    fn liveness(&self, hold: &HoldId) -> io::Result<Liveness> {
        if let Some(own) = self.find_own(hold)
            && matches!(*own.phase.lock(), Phase::Locked { .. })
        {
            return Ok(Liveness::Alive(own.file_state()));
        }
        let path = self.path(hold);
        let file = match TransientFile::open(&path, OpenOptions::new().read(true)) {
            // Failing would also fail the renewals of our own holds in the same lock file.
            Err(error) if is_exhausted(&error) => {
                return Ok(if path.try_exists()? {
                    Liveness::Alive(HoldFileState::ASSUMED_ALIVE)
                } else {
                    Liveness::Unbound
                });
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Liveness::Unbound),
            opened => opened?,
        };
        // Use a shared lock, so that two concurrent checks do not mistake each other for the
        // holder.
        let alive = match file.try_lock_shared() {
            Ok(()) => false,
            Err(TryLockError::WouldBlock) => true,
            Err(TryLockError::Error(error)) => return Err(error),
        };
        let mut text = vec![];
        (&*file).read_to_end(&mut text)?;
        let file_state = HoldFileState::parse(&String::from_utf8_lossy(&text));
        if alive {
            return Ok(Liveness::Alive(file_state));
        }
        // A holder that forgets its hold unlinks and closes the file, possibly after our open.
        if file_state.transferring || file.metadata()?.nlink() == 0 {
            return Ok(Liveness::Unbound);
        }
        Ok(Liveness::Dead)
    }
}

/// Reads a hold file, unless a process has it locked or it cannot be read.
pub(super) fn read_stale(path: &Path) -> Option<StaleHoldFile> {
    let file = reserve::open_unreserved(|| File::open(path)).ok()?;
    file.try_lock_shared().ok()?;
    let text = io::read_to_string(file).unwrap_or_default();
    let lock_file = lock_file_in(&text).map(str::to_owned);
    Some(StaleHoldFile { lock_file })
}

/// Returns the name of the lock file that the text of a hold file refers to.
pub(super) fn lock_file_in(text: &str) -> Option<&str> {
    let is_valid = |name: &&str| is_lock_file(name) && !name.contains('/');
    text.lines().nth(1).filter(is_valid)
}

/// Locks a new hold file and moves it to `path`. Returns `false` if a concurrent sweep interfered.
fn lock_and_rename(
    file: &File,
    temp_path: &Path,
    path: &Path,
    file_state: HoldFileState,
) -> io::Result<bool> {
    match file.try_lock() {
        Ok(()) => {}
        // A sweep has locked the file and is about to remove it.
        Err(TryLockError::WouldBlock) => return Ok(false),
        Err(TryLockError::Error(error)) => return Err(error),
    }
    file_state.write(file)?;
    match fs::rename(temp_path, path) {
        Ok(()) => Ok(is_at(file, path)),
        // A sweep removed the file before we locked it.
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}

impl Drop for HoldFile {
    fn drop(&mut self) {
        self.registry.lock().remove(&self.id);
    }
}

impl HoldFile {
    /// Lets other processes extend the lease. Until then it expires by its TTL, because another
    /// caller may have executed the acquire of a future that is no longer polled.
    pub(crate) fn mark_accepted(&self) {
        let phase = self.phase.lock();
        self.accepted.store(true, Ordering::Relaxed);
        if let Phase::Locked { file, .. } = &*phase {
            // If this fails, the hold relies on its renewals.
            let _ = self.file_state().write(file);
        }
    }

    fn file_state(&self) -> HoldFileState {
        HoldFileState::new(if self.accepted.load(Ordering::Relaxed) {
            self.term
        } else {
            LeaseTerm::Fixed(self.term.ttl())
        })
    }

    /// Creates the file of a newly granted hold and returns `true`, or protects an existing file
    /// from cleaners.
    fn sync(&self, lock_file: &Path, now: Now) -> io::Result<bool> {
        let mut phase = self.phase.lock();
        match &mut *phase {
            Phase::Pending => {
                *phase = Phase::Locked {
                    file: self.create(lock_file)?,
                    shared: false,
                    refreshed_ms: now.mono_ms,
                    standby: Standby::open(lock_file),
                };
                return Ok(true);
            }
            Phase::Locked {
                file,
                shared,
                refreshed_ms,
                standby,
            } if now.mono_ms >= *refreshed_ms + REFRESH_INTERVAL_MS => {
                *refreshed_ms = now.mono_ms;
                *standby = Standby::open(lock_file);
                // Failures are harmless: a hold without a file lasts for its TTL. That is also the
                // safer choice for a shared file, since child processes would not have the new one.
                if is_at(file, &self.path) {
                    let time = UNIX_EPOCH + Duration::from_millis(now.epoch_ms);
                    let _ = file.set_times(FileTimes::new().set_accessed(time).set_modified(time));
                } else if !*shared && let Ok(new) = self.create(lock_file) {
                    *file = new;
                }
            }
            Phase::Omitted | Phase::Locked { .. } | Phase::Unlocked | Phase::Closed => {}
        }
        Ok(false)
    }

    /// Locks the file before giving it its final name, so that its holder never appears dead.
    fn create(&self, lock_file: &Path) -> io::Result<File> {
        let lock_file = lock_file.file_name().unwrap_or_default().as_encoded_bytes();
        check_file_size_limit(STATE_LINE_LEN + lock_file.len() as u64)?;
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(true).mode(FILE_MODE);
        for attempt in 0..MAX_CREATE_ATTEMPTS {
            let mut temp_path = self.path.as_os_str().to_owned();
            temp_path.push(format!(".{attempt}{TEMP_SUFFIX}"));
            let file = match reserve::open_unreserved(|| options.open(&temp_path)) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {
                    create_dir(self.path.parent().ok_or(error)?)?;
                    continue;
                }
                opened => opened?,
            };
            let renamed = file.write_all_at(lock_file, STATE_LINE_LEN).and_then(|()| {
                lock_and_rename(&file, Path::new(&temp_path), &self.path, self.file_state())
            });
            if matches!(renamed, Ok(true)) {
                return Ok(file);
            }
            let _ = fs::remove_file(&temp_path);
            renamed?;
        }
        Err(io::Error::other(
            "another process keeps removing the new file",
        ))
    }

    /// Duplicates the descriptor for a child process to inherit, if the hold has a file.
    pub(crate) fn inheritable_fd(&self) -> Result<Option<File>> {
        let mut phase = self.phase.lock();
        if matches!(*phase, Phase::Omitted) {
            return Ok(None);
        }
        let Phase::Locked { file, shared, .. } = &mut *phase else {
            return Err(Error::unavailable(format!(
                "cannot share hold file {:?}: the lock was already released or transferred",
                self.path
            )));
        };
        let copy = reserve::open_unreserved(|| file.try_clone())
            .map_err(|error| io_error(&format!("cannot duplicate {:?}", self.path), error))?;
        rustix::io::fcntl_setfd(&copy, rustix::io::FdFlags::empty()).map_err(|error| {
            io_error(
                &format!("cannot make {:?} inheritable", self.path),
                error.into(),
            )
        })?;
        *shared = true;
        Ok(Some(copy))
    }

    /// Closes this process's descriptor. Returns `true` if another process may still have one.
    ///
    /// If this returns `false`, the caller should release the hold, which otherwise lasts until its
    /// TTL expires.
    pub(crate) fn transfer(&self) -> bool {
        let mut phase = self.phase.lock();
        let Phase::Locked { file, .. } = &*phase else {
            return false;
        };
        // Mark the file first. If we have the only descriptor, closing it would look like a crash.
        let transferring = HoldFileState {
            transferring: true,
            ..self.file_state()
        };
        if transferring.write(file).is_err() {
            return false;
        }
        *phase = Phase::Unlocked;
        let reopened =
            match TransientFile::open(&self.path, OpenOptions::new().read(true).write(true)) {
                Ok(reopened) => reopened,
                // Other processes may have the file. If none has, the hold expires after its TTL.
                Err(error) if is_exhausted(&error) => {
                    *phase = Phase::Closed;
                    return true;
                }
                Err(_) => return false,
            };
        match reopened.try_lock_shared() {
            Err(TryLockError::WouldBlock) => {
                // Clear the mark. Otherwise the hold would outlive the other processes until its
                // TTL.
                if let Err(error) = self.file_state().write(&reopened) {
                    log!(
                        warn,
                        local_store_failed,
                        "failed to update a transferred hold file; the lock will remain until \
                         its TTL expires, even if its holder exits",
                        error
                    );
                }
                *phase = Phase::Closed;
                true
            }
            Ok(()) | Err(TryLockError::Error(_)) => false,
        }
    }

    /// Removes the file, after which only the TTL applies to the hold.
    ///
    /// Does nothing if the file was transferred to other processes.
    pub(crate) fn remove(&self) {
        self.unlink(Phase::Closed);
    }

    fn unlink(&self, next: Phase) {
        let mut phase = self.phase.lock();
        // Unlink before closing: an unlocked file would end a hold that was only forgotten.
        if matches!(*phase, Phase::Locked { .. } | Phase::Unlocked) {
            let _ = fs::remove_file(&self.path);
        }
        *phase = next;
    }
}

impl HoldFileState {
    /// Stands in for a hold file that cannot be opened. The TTL is the shortest for which
    /// [`Self::extend_ttl`] keeps the hold from expiring during the current operation.
    const ASSUMED_ALIVE: Self = Self {
        renewed_ttl_ms: Some(3),
        transferring: false,
    };

    fn new(term: LeaseTerm) -> Self {
        let renewed_ttl_ms = match term {
            LeaseTerm::Renewed {
                ttl,
                max_hold: None,
            } => Some(ttl.as_millis()),
            // Only the holder tracks `max_hold`, so other processes must not extend this lease.
            LeaseTerm::Renewed {
                max_hold: Some(_), ..
            }
            | LeaseTerm::Fixed(_) => None,
        };
        Self {
            renewed_ttl_ms,
            transferring: false,
        }
    }

    pub(super) fn parse(text: &str) -> Self {
        let mut words = text.split_whitespace();
        let renewed_ttl_ms = match words.next() {
            Some("renewed") => words.next().and_then(|ttl| ttl.parse().ok()),
            _ => None,
        };
        let transferring = words.next() == Some("yielding");
        Self {
            renewed_ttl_ms,
            transferring,
        }
    }

    fn write(self, file: &File) -> io::Result<()> {
        let lease = self
            .renewed_ttl_ms
            .map_or_else(|| "fixed".to_owned(), |ttl| format!("renewed {ttl}"));
        let transferring = if self.transferring { " yielding" } else { "" };
        check_file_size_limit(STATE_LINE_LEN)?;
        // Pad to a fixed length, because truncating a file makes some file systems flush it.
        file.write_all_at(
            format!("{:<40}\n", format!("{lease}{transferring}")).as_bytes(),
            0,
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{ClientId, Ttl};

    pub(super) const LOCK_FILE: &str = "name-00000000";

    pub(super) fn at(mono_ms: u64) -> Now {
        Now {
            mono_ms,
            epoch_ms: 0,
            epoch_us: 0,
        }
    }

    pub(super) fn temp_holds() -> (tempfile::TempDir, HoldFiles) {
        let dir = tempfile::tempdir().unwrap();
        let holds = HoldFiles::new(dir.path().to_owned());
        (dir, holds)
    }

    #[test]
    fn failed_creation_leaves_no_hold_files() {
        let (_dir, holds) = temp_holds();
        let mut state = Keyspace::default();
        let files = ["a", "b"].map(|key| {
            let hold = ClientId::random().hold(1);
            state.set_field(key, hold.as_str(), 1).unwrap();
            holds.register(&hold, LeaseTerm::Fixed(Ttl::DEFAULT))
        });
        fs::create_dir(&files[1].path).unwrap();
        let error = holds.sync_files(&state, &["a", "b"], Path::new(LOCK_FILE), at(0));
        assert!(error.unwrap_err().is_retryable());
        assert_eq!(fs::read_dir(&holds.dir).unwrap().count(), 1);
    }

    #[test]
    fn hold_file_state_round_trips() {
        let (_dir, holds) = temp_holds();
        let path = holds.dir.join("file");
        let file = File::create(&path).unwrap();
        for renewed_ttl_ms in [None, Some(150), Some(Ttl::MAX.as_secs() * 1000)] {
            for transferring in [true, false] {
                let file_state = HoldFileState {
                    renewed_ttl_ms,
                    transferring,
                };
                file_state.write(&file).unwrap();
                assert_eq!(
                    HoldFileState::parse(&fs::read_to_string(&path).unwrap()),
                    file_state
                );
            }
        }
    }
}
