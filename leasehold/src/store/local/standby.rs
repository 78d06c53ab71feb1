//! Descriptors that stay open on the lock files of held locks.
//!
//! Using a spare from the [`reserve`] means closing one descriptor and opening another, and an
//! application thread can take the slot in between. A standby descriptor is already open.

use std::collections::BTreeMap;
use std::fs::{File, OpenOptions};
use std::io::Seek;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, Weak};

use super::hold::{is_at, lock};
use super::reserve;

/// At most one in this many of the process's descriptors is used for standbys.
const LIMIT_DIVISOR: u64 = 16;

static STANDBYS: Mutex<BTreeMap<PathBuf, Weak<Standby>>> = Mutex::new(BTreeMap::new());

/// An open, unlocked lock file, shared by the holds that it lists.
#[derive(Debug)]
pub(super) struct Standby {
    path: PathBuf,
    /// `None` while an operation uses it: an OS lock does not exclude users of one descriptor.
    file: Mutex<Option<File>>,
}

impl Standby {
    /// Keeps `path` open if a descriptor is available. The caller must have the file locked.
    pub(super) fn open(path: &Path) -> Option<Arc<Self>> {
        let is_current = |standby: &Arc<Self>| {
            let file = lock(&standby.file);
            file.as_ref().is_none_or(|file| is_at(file, path))
        };
        if let Some(existing) = Self::find(path).filter(is_current) {
            return Some(existing);
        }
        let count = lock(&STANDBYS).len() as u64;
        if reserve::limit().is_some_and(|limit| count >= limit / LIMIT_DIVISOR) {
            return None;
        }
        let open = || OpenOptions::new().read(true).write(true).open(path);
        let standby = Arc::new(Self {
            path: path.to_owned(),
            file: Mutex::new(Some(reserve::open_unreserved(open).ok()?)),
        });
        lock(&STANDBYS).insert(path.to_owned(), Arc::downgrade(&standby));
        Some(standby)
    }

    /// Takes the descriptor for `path`, unless it is in use or its file has been replaced.
    pub(super) fn take(path: &Path) -> Option<(Arc<Self>, File)> {
        let standby = Self::find(path)?;
        let file =
            lock(&standby.file).take_if(|file| is_at(file, path) && file.rewind().is_ok())?;
        Some((standby, file))
    }

    /// Unlocks and returns a descriptor from [`Self::take`].
    pub(super) fn put_back(&self, file: File) {
        *lock(&self.file) = file.unlock().is_ok().then_some(file);
    }

    fn find(path: &Path) -> Option<Arc<Self>> {
        lock(&STANDBYS).get(path)?.upgrade()
    }
}

impl Drop for Standby {
    fn drop(&mut self) {
        let mut standbys = lock(&STANDBYS);
        // A newer standby may have replaced this one.
        if standbys
            .get(&self.path)
            .is_some_and(|entry| entry.strong_count() == 0)
        {
            standbys.remove(&self.path);
        }
    }
}
