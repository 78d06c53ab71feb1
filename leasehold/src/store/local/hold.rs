//! Hold files: an OS lock that the kernel frees when the last process with it has ended.

use std::collections::{BTreeSet, HashMap};
use std::fs::{self, File, FileTimes, OpenOptions, TryLockError};
use std::io::{self, Read};
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, UNIX_EPOCH};

use super::dir::{self, FILE_MODE};
use super::file::is_lock_file;
use super::reserve::{self, TransientFile};
use super::standby::Standby;
use crate::error::{Error, Result};
use crate::model::{HoldId, LeaseTerm, Name, Now, Ttl};
use crate::op::keyspace::Value;
use crate::op::queue::Keys;
use crate::op::{Keyspace, Operation, fair, mutex, permit, plain, rw};

/// How a hold file is called until it is locked.
const UNFINISHED: &str = ".new";
/// How often a hold file is made anew when a sweep takes it away before it is locked.
const TRIES: usize = 100;
/// The length of a hold file's first line. The second line is the name of its lock file.
const BOND_LEN: u64 = 41;
/// The minimum time between two checks that a hold file still exists.
const REFRESH_INTERVAL_MS: u64 = 1_000;

/// The holds that a client has or is acquiring.
type Registry = Mutex<HashMap<HoldId, Weak<HoldFile>>>;

/// The hold files of a directory.
#[derive(Clone, Debug)]
pub(super) struct Holds {
    dir: PathBuf,
    own: Arc<Registry>,
}

/// The file whose OS lock keeps a hold alive.
///
/// Dropping it closes it and leaves it in its place, as the end of the process would: whoever
/// looks next frees the hold.
#[derive(Debug)]
pub(crate) struct HoldFile {
    id: HoldId,
    registry: Arc<Registry>,
    path: PathBuf,
    bond: Bond,
    phase: Mutex<Phase>,
}

#[derive(Debug)]
enum Phase {
    /// The hold has not been granted, and has no file.
    Pending,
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
pub(super) struct Stale {
    /// The lock file that may list the hold. Released clients do not record it.
    pub(super) lock_file: Option<String>,
}

/// What the OS lock means for the lease; stands in the hold file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Bond {
    /// The TTL that a living holder is always given anew; none if the lease runs out by itself.
    renewed: Option<u64>,
    /// The OS lock changes hands at this moment: that nobody has it means nothing.
    yielding: bool,
}

/// What a hold file tells.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Pulse {
    /// No file, or it changes hands: the TTL decides.
    Unbound,
    Alive(Bond),
    Dead,
}

impl Holds {
    pub(super) fn new(dir: PathBuf) -> Self {
        Self {
            dir,
            own: Arc::default(),
        }
    }

    /// Registers a hold that is about to be requested. [`Self::sync_files`] creates its file when
    /// it is granted, so a waiter uses no descriptor.
    pub(super) fn bind(&self, hold: &HoldId, term: LeaseTerm) -> Arc<HoldFile> {
        let file = Arc::new(HoldFile {
            id: hold.clone(),
            registry: Arc::clone(&self.own),
            path: self.path(hold),
            bond: Bond::new(term),
            phase: Mutex::new(Phase::Pending),
        });
        lock(&self.own).insert(hold.clone(), Arc::downgrade(&file));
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
        let keys: BTreeSet<_> = keys.iter().collect();
        for key in keys {
            for hold in state.holds(key).iter().filter_map(|id| self.find_own(id)) {
                match hold.sync(lock_file, now) {
                    Ok(true) => created.push(hold),
                    Ok(false) => {}
                    Err(error) => {
                        created.iter().for_each(|hold| hold.unlink(Phase::Pending));
                        let dir = self.dir.display();
                        let what = format!("cannot create a hold file for {key:?} in {dir}");
                        return Err(failed(&what, error));
                    }
                }
            }
        }
        Ok(())
    }

    fn find_own(&self, hold: &HoldId) -> Option<Arc<HoldFile>> {
        lock(&self.own).get(hold)?.upgrade()
    }

    /// Brings the state up to what the kernel knows of the holders, then up to `now`: prolongs
    /// what living holders have, frees and announces what dead ones had, forgets what ran out.
    ///
    /// Returns the holds of the dead; their files are to be removed once the state is written.
    ///
    /// Where the kernel cannot be asked about a holder, nothing can be said of the lock: to go by
    /// the TTL would be to free what a living process has that renews nothing itself.
    pub(super) fn reclaim(&self, state: &mut Keyspace, now: Now) -> Result<Vec<HoldId>> {
        let mut dead = vec![];
        let keys: Vec<_> = state.names().map(str::to_owned).collect();
        for key in keys {
            for hold in state.holds(&key) {
                let pulse = self.pulse(&hold).map_err(|error| {
                    failed(
                        &format!("cannot check if the holder of {key:?} is alive"),
                        error,
                    )
                })?;
                match pulse {
                    Pulse::Unbound => {}
                    Pulse::Alive(bond) => {
                        let name = Name::new(&key);
                        let own = name.map(|name| rw::read_keys(state, &name, &hold));
                        for key in own.unwrap_or_default().iter().chain([&key]) {
                            bond.extend_ttl(state, key, &hold, now);
                        }
                    }
                    Pulse::Dead => {
                        free(state, &key, &hold, now);
                        dead.push(hold);
                    }
                }
            }
        }
        state.expire(now.mono_ms);
        Ok(dead)
    }

    /// Removes the hold file of a dead holder.
    pub(super) fn remove(&self, hold: &HoldId) {
        let _ = fs::remove_file(self.path(hold));
    }

    /// The paths of all hold files, including unfinished ones.
    pub(super) fn files(&self) -> io::Result<Vec<PathBuf>> {
        let entries = reserve::open_unreserved(|| fs::read_dir(&self.dir))?;
        entries.map(|entry| Ok(entry?.path())).collect()
    }

    fn path(&self, hold: &HoldId) -> PathBuf {
        self.dir.join(hold.as_str())
    }

    fn pulse(&self, hold: &HoldId) -> io::Result<Pulse> {
        if let Some(own) = self.find_own(hold)
            && matches!(*lock(&own.phase), Phase::Locked { .. })
        {
            return Ok(Pulse::Alive(own.bond));
        }
        let path = self.path(hold);
        let file = match TransientFile::open(&path, OpenOptions::new().read(true)) {
            // Failing would also fail the renewals of our own holds in the same lock file.
            Err(error) if reserve::is_exhausted(&error) => {
                return Ok(if path.try_exists()? {
                    Pulse::Alive(Bond::ASSUMED)
                } else {
                    Pulse::Unbound
                });
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Pulse::Unbound),
            opened => opened?,
        };
        // Shared, so that two who look never take each other for the holder.
        let alive = match file.try_lock_shared() {
            Ok(()) => false,
            Err(TryLockError::WouldBlock) => true,
            Err(TryLockError::Error(error)) => return Err(error),
        };
        let mut text = vec![];
        (&*file).read_to_end(&mut text)?;
        let bond = Bond::parse(&String::from_utf8_lossy(&text));
        Ok(match alive {
            true => Pulse::Alive(bond),
            // A holder that forgets its hold unlinks and closes the file, possibly after our open.
            false if bond.yielding || file.metadata()?.nlink() == 0 => Pulse::Unbound,
            false => Pulse::Dead,
        })
    }
}

/// Reads a hold file, unless a process has it locked or it cannot be read.
pub(super) fn read_stale(path: &Path) -> Option<Stale> {
    let file = reserve::open_unreserved(|| File::open(path)).ok()?;
    file.try_lock_shared().ok()?;
    let text = io::read_to_string(file).unwrap_or_default();
    let is_valid = |name: &&str| is_lock_file(name) && !name.contains('/');
    let lock_file = text.lines().nth(1).filter(is_valid).map(str::to_owned);
    Some(Stale { lock_file })
}

/// Locks a hold file and gives it its name. False if a sweep came in between.
fn finish(file: &File, unfinished: &Path, path: &Path, bond: Bond) -> io::Result<bool> {
    match file.try_lock() {
        Ok(()) => {}
        // A sweep looks at it, and is about to take it away.
        Err(TryLockError::WouldBlock) => return Ok(false),
        Err(TryLockError::Error(error)) => return Err(error),
    }
    bond.write(file)?;
    match fs::rename(unfinished, path) {
        Ok(()) => Ok(is_at(file, path)),
        // A sweep took it away before it was locked.
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}

/// Frees what a dead holder had, as its own release would.
fn free(state: &mut Keyspace, key: &str, hold: &HoldId, now: Now) {
    let Ok(name) = Name::new(key) else { return };
    let hold = hold.clone();
    let released = match state.value(key) {
        _ if hold.permits().is_some() => {
            let keys = permit::Keys::new(name);
            permit::Release { keys, hold }.apply(state, now)
        }
        Some(Value::Text(_)) => plain::Release { name, hold }.apply(state, now),
        Some(Value::Hash(fields)) if rw::has_mode(fields) => rw::free(state, &name, &hold, now),
        _ => {
            let (leave, ttl) = (0, Ttl::DEFAULT);
            // Whoever waits, in the queue of a fair lock or without one, is told.
            let keys = Keys::new(&name);
            let mutex = mutex::Release {
                name,
                hold,
                leave,
                ttl,
            };
            fair::Release { keys, mutex }.apply(state, now)
        }
    };
    if let Err(error) = released {
        tracing::warn!(lock = key, %error, "failed to release the lock of an exited process");
    }
}

impl Drop for HoldFile {
    fn drop(&mut self) {
        lock(&self.registry).remove(&self.id);
    }
}

impl HoldFile {
    /// Creates the file of a newly granted hold and returns `true`, or protects an existing file
    /// from cleaners.
    fn sync(&self, lock_file: &Path, now: Now) -> io::Result<bool> {
        let mut phase = lock(&self.phase);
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
            Phase::Locked { .. } | Phase::Unlocked | Phase::Closed => {}
        }
        Ok(false)
    }

    /// Locks the file before giving it its final name, so that its holder never appears dead.
    fn create(&self, lock_file: &Path) -> io::Result<File> {
        let lock_file = lock_file.file_name().unwrap_or_default().as_encoded_bytes();
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(true).mode(FILE_MODE);
        for attempt in 0..TRIES {
            let mut unfinished = self.path.as_os_str().to_owned();
            unfinished.push(format!(".{attempt}{UNFINISHED}"));
            let file = match reserve::open_unreserved(|| options.open(&unfinished)) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {
                    dir::make(self.path.parent().ok_or(error)?)?;
                    continue;
                }
                opened => opened?,
            };
            let finished = file
                .write_all_at(lock_file, BOND_LEN)
                .and_then(|()| finish(&file, Path::new(&unfinished), &self.path, self.bond));
            if matches!(finished, Ok(true)) {
                return Ok(file);
            }
            let _ = fs::remove_file(&unfinished);
            finished?;
        }
        Err(io::Error::other(
            "another process keeps removing the new file",
        ))
    }

    /// A copy of the descriptor, for a child process to inherit.
    pub(crate) fn share(&self) -> Result<File> {
        let mut phase = lock(&self.phase);
        let Phase::Locked { file, shared, .. } = &mut *phase else {
            return Err(Error::unavailable(format!(
                "cannot share hold file {:?}: the lock was already released or transferred",
                self.path
            )));
        };
        let copy = reserve::open_unreserved(|| file.try_clone())
            .map_err(|error| failed(&format!("cannot duplicate {:?}", self.path), error))?;
        rustix::io::fcntl_setfd(&copy, rustix::io::FdFlags::empty()).map_err(|error| {
            failed(
                &format!("cannot make {:?} inheritable", self.path),
                error.into(),
            )
        })?;
        *shared = true;
        Ok(copy)
    }

    /// Gives up this process's copy. Whether another process still has one.
    ///
    /// If none has, the hold lives by its TTL from here, so release it.
    pub(crate) fn yield_to_others(&self) -> bool {
        let mut phase = lock(&self.phase);
        let Phase::Locked { file, .. } = &*phase else {
            return false;
        };
        // For a moment it may look as if the holder had died.
        let yielding = Bond {
            yielding: true,
            ..self.bond
        };
        if yielding.write(file).is_err() {
            return false;
        }
        *phase = Phase::Unlocked;
        let again = match TransientFile::open(&self.path, OpenOptions::new().read(true).write(true))
        {
            Ok(again) => again,
            // Other processes may have the file. If none has, the hold expires after its TTL.
            Err(error) if reserve::is_exhausted(&error) => {
                *phase = Phase::Closed;
                return true;
            }
            Err(_) => return false,
        };
        match again.try_lock_shared() {
            Err(TryLockError::WouldBlock) => {
                // Without this the hold would last for its TTL when the others end.
                if let Err(error) = self.bond.write(&again) {
                    tracing::warn!(
                        %error,
                        "failed to update a transferred hold file; the lock will remain until \
                         its TTL expires, even if its holder exits"
                    );
                }
                *phase = Phase::Closed;
                true
            }
            Ok(()) | Err(TryLockError::Error(_)) => false,
        }
    }

    /// The hold is over, or from now on lives by its TTL alone: removes the file.
    ///
    /// Does nothing to a file that other processes have by now.
    pub(crate) fn remove(&self) {
        self.unlink(Phase::Closed);
    }

    fn unlink(&self, next: Phase) {
        let mut phase = lock(&self.phase);
        // Unlink before closing: an unlocked file would end a hold that was only forgotten.
        if matches!(*phase, Phase::Locked { .. } | Phase::Unlocked) {
            let _ = fs::remove_file(&self.path);
        }
        *phase = next;
    }
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Bond {
    /// Stands in for a hold file that cannot be opened. The TTL is the shortest for which
    /// [`Self::extend_ttl`] keeps the hold from expiring during the current operation.
    const ASSUMED: Self = Self {
        renewed: Some(3),
        yielding: false,
    };

    fn new(term: LeaseTerm) -> Self {
        let renewed = match term {
            LeaseTerm::Renewed {
                ttl,
                max_hold: None,
            } => Some(ttl.as_millis()),
            // The end of the longest hold is the holder's to keep.
            LeaseTerm::Renewed {
                max_hold: Some(_), ..
            }
            | LeaseTerm::Fixed(_) => None,
        };
        Self {
            renewed,
            yielding: false,
        }
    }

    fn parse(text: &str) -> Self {
        let mut words = text.split_whitespace();
        let renewed = match words.next() {
            Some("renewed") => words.next().and_then(|ttl| ttl.parse().ok()),
            _ => None,
        };
        let yielding = words.next() == Some("yielding");
        Self { renewed, yielding }
    }

    fn write(self, file: &File) -> io::Result<()> {
        let lease = self
            .renewed
            .map_or_else(|| "fixed".to_owned(), |ttl| format!("renewed {ttl}"));
        let yielding = if self.yielding { " yielding" } else { "" };
        // Always of one length: cutting a file short makes some file systems write to the disk.
        file.write_all_at(
            format!("{:<40}\n", format!("{lease}{yielding}")).as_bytes(),
            0,
        )
    }

    /// Gives a living holder its TTL anew, before the last third of it begins: the kernel is the
    /// watchdog of a process that is stopped.
    fn extend_ttl(self, state: &mut Keyspace, key: &str, hold: &HoldId, now: Now) {
        let Some(ttl) = self.renewed else { return };
        if hold.permits().is_some() {
            if let Ok(name) = Name::new(key) {
                permit::keep(state, name, hold, ttl, now);
            }
            return;
        }
        let left = u64::try_from(state.pttl(key, now.mono_ms));
        if left.is_ok_and(|left| left < ttl / 3 * 2) {
            state.extend_ttl(key, ttl, now.mono_ms);
        }
    }
}

/// Whether `path` still leads to this very file.
pub(super) fn is_at(file: &File, path: &Path) -> bool {
    let identity = |seen: fs::Metadata| (seen.dev(), seen.ino());
    match (file.metadata(), fs::symlink_metadata(path)) {
        (Ok(have), Ok(there)) => identity(have) == identity(there),
        _ => false,
    }
}

/// An I/O error before which nothing was changed.
pub(super) fn failed(what: &str, error: io::Error) -> Error {
    let advice = reserve::advice(&error).unwrap_or_default();
    Error::Unavailable {
        message: format!("{what}: {error}{advice}"),
        source: Some(Arc::new(error)),
        outcome_unknown: false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::ClientId;

    const KEY: &str = "name";
    const LOCK_FILE: &str = "name-00000000";
    const TTL: u64 = 30_000;

    fn at(mono_ms: u64) -> Now {
        Now {
            mono_ms,
            epoch_ms: 0,
            epoch_us: 0,
        }
    }

    /// A hold that another client acquired at time zero, with its file.
    fn held(holds: &Holds, max_hold: Option<Duration>) -> (Keyspace, HoldId, Arc<HoldFile>) {
        let hold = ClientId::random().hold(1);
        let ttl = Ttl::DEFAULT;
        let holder = Holds::new(holds.dir.clone());
        let file = holder.bind(&hold, LeaseTerm::Renewed { ttl, max_hold });
        let mut state = Keyspace::default();
        state.set_field(KEY, hold.as_str(), 1).unwrap();
        state.extend_ttl(KEY, TTL, 0);
        holder
            .sync_files(&state, &[KEY], Path::new(LOCK_FILE), at(0))
            .unwrap();
        (state, hold, file)
    }

    fn directory() -> (tempfile::TempDir, Holds) {
        let dir = tempfile::tempdir().unwrap();
        let holds = Holds::new(dir.path().to_owned());
        (dir, holds)
    }

    #[test]
    fn a_living_holder_keeps_a_renewed_lease_without_renewing_it() {
        let (_dir, holds) = directory();
        let (mut state, _, file) = held(&holds, None);
        assert!(holds.reclaim(&mut state, at(TTL * 5)).unwrap().is_empty());
        assert_eq!(state.pttl(KEY, TTL * 5), 30_000);
        drop(file);
    }

    #[test]
    fn a_lease_with_a_longest_hold_is_the_holders_to_renew() {
        let (_dir, holds) = directory();
        let (mut state, _, file) = held(&holds, Some(Duration::from_secs(60)));
        assert!(holds.reclaim(&mut state, at(TTL)).unwrap().is_empty());
        assert!(state.is_empty());
        drop(file);
    }

    #[test]
    fn what_a_dead_holder_had_is_freed_and_announced() {
        let (_dir, holds) = directory();
        let (mut state, hold, file) = held(&holds, None);
        drop(file);
        let stale = read_stale(&holds.path(&hold)).unwrap();
        assert_eq!(stale.lock_file.as_deref(), Some(LOCK_FILE));
        assert_eq!(holds.reclaim(&mut state, at(1)).unwrap(), [hold]);
        assert!(state.is_empty());
        assert_eq!(state.take_notifications().len(), 1);
    }

    #[test]
    fn a_plain_lock_of_a_dead_holder_is_freed_too_and_a_living_one_keeps_it() {
        let (_dir, holds) = directory();
        let (mut state, hold, file) = held(&holds, None);
        state.put_text(KEY, hold.as_str());
        state.extend_ttl(KEY, TTL, 0);
        assert!(holds.reclaim(&mut state, at(TTL * 5)).unwrap().is_empty());
        assert_eq!(state.pttl(KEY, TTL * 5), 30_000);
        drop(file);
        assert_eq!(holds.reclaim(&mut state, at(TTL * 5)).unwrap(), [hold]);
        assert!(state.is_empty());
        assert_eq!(
            state.take_notifications()[0].channel,
            "leasehold_plain:{name}"
        );
    }

    #[test]
    fn a_detached_hold_lives_by_its_ttl_alone() {
        let (_dir, holds) = directory();
        let (mut state, _, file) = held(&holds, None);
        file.remove();
        file.remove();
        assert!(holds.reclaim(&mut state, at(TTL - 1)).unwrap().is_empty());
        assert_eq!(state.pttl(KEY, TTL - 1), 1);
        holds.reclaim(&mut state, at(TTL)).unwrap();
        assert!(state.is_empty());
    }

    #[test]
    fn a_wall_clock_that_jumps_ends_and_prolongs_no_lease() {
        let (_dir, holds) = directory();
        let (mut state, _, file) = held(&holds, None);
        file.remove();
        for epoch_ms in [u64::MAX / 1_000, 0] {
            let now = Now {
                epoch_ms,
                epoch_us: epoch_ms * 1_000,
                ..at(TTL - 1)
            };
            assert!(holds.reclaim(&mut state, now).unwrap().is_empty());
            assert_eq!(state.pttl(KEY, TTL - 1), 1);
        }
    }

    #[test]
    fn a_hold_that_changes_hands_is_not_taken_for_a_dead_one() {
        let (_dir, holds) = directory();
        let (mut state, hold, file) = held(&holds, None);
        let yielding = Bond {
            yielding: true,
            ..file.bond
        };
        let writable = OpenOptions::new().write(true).open(&file.path).unwrap();
        yielding.write(&writable).unwrap();
        assert_eq!(holds.pulse(&hold).unwrap(), Pulse::Alive(yielding));
        drop(file);
        assert!(holds.reclaim(&mut state, at(1)).unwrap().is_empty());
        assert!(!state.is_empty());
    }

    #[test]
    fn a_holder_that_cannot_be_looked_at_is_neither_dead_nor_timed_out() {
        let (_dir, holds) = directory();
        let (mut state, hold, _file) = held(&holds, None);
        let path = holds.path(&hold);
        fs::remove_file(&path).unwrap();
        std::os::unix::fs::symlink(&path, &path).unwrap();
        let error = holds.reclaim(&mut state, at(TTL)).unwrap_err();
        assert!(error.is_retryable(), "{error:?}");
        assert!(!state.is_empty());
    }

    #[test]
    fn a_hold_file_that_cannot_be_made_leaves_nothing() {
        let (_dir, holds) = directory();
        let mut state = Keyspace::default();
        let files = ["a", "b"].map(|key| {
            let hold = ClientId::random().hold(1);
            state.set_field(key, hold.as_str(), 1).unwrap();
            holds.bind(&hold, LeaseTerm::Fixed(Ttl::DEFAULT))
        });
        fs::create_dir(&files[1].path).unwrap();
        let error = holds.sync_files(&state, &["a", "b"], Path::new(LOCK_FILE), at(0));
        assert!(error.unwrap_err().is_retryable());
        assert_eq!(fs::read_dir(&holds.dir).unwrap().count(), 1);
    }

    #[test]
    fn a_holder_that_is_assumed_alive_does_not_expire() {
        let (_dir, holds) = directory();
        let (mut state, hold, _file) = held(&holds, None);
        Bond::ASSUMED.extend_ttl(&mut state, KEY, &hold, at(TTL * 5));
        state.expire(TTL * 5);
        assert_eq!(state.holds(KEY), [hold]);
    }

    #[test]
    fn a_bond_reads_back() {
        let (_dir, holds) = directory();
        let path = holds.dir.join("file");
        let file = File::create(&path).unwrap();
        for renewed in [None, Some(150), Some(Ttl::LONGEST.as_secs() * 1000)] {
            for yielding in [true, false] {
                let bond = Bond { renewed, yielding };
                bond.write(&file).unwrap();
                assert_eq!(Bond::parse(&fs::read_to_string(&path).unwrap()), bond);
            }
        }
    }
}
