//! Spare file descriptors, so that renewals and releases work when the process has none left.
//!
//! The descriptor limit applies to the process, so all local stores share one reserve. Files that
//! are open for one operation may use it. Hold files may not.

use std::collections::BTreeMap;
use std::fs::{File, OpenOptions};
use std::io::{self, Seek};
use std::ops::Deref;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard, Weak};

use super::sys::{fd_limit, is_exhausted};
use crate::platform::files::is_at;
use crate::sync::Mutex;

/// An operation needs two descriptors. The rest are for concurrent operations, and for spares that
/// an application thread takes between our `close` and `open`.
const SPARES: usize = 16;
/// How many spares may share one open file, which is much cheaper. The others are used first, and
/// also help at the system's limit on open files.
const DUPLICATES: usize = SPARES - 2;
/// Standbys use at most 1/N of the process's descriptor limit.
const STANDBY_LIMIT_DIVISOR: u64 = 16;

static STANDBYS: Mutex<BTreeMap<PathBuf, Weak<Standby>>> = Mutex::new(BTreeMap::new());

/// Files are opened under this lock, so that none takes a descriptor that was freed for another.
static RESERVE: RwLock<Reserve> = RwLock::new(Reserve {
    spares: Vec::new(),
    stores: 0,
});

struct Reserve {
    spares: Vec<OwnedFd>,
    stores: usize,
}

impl Reserve {
    fn needs_refill(&self) -> bool {
        self.stores > 0 && self.spares.len() < SPARES
    }

    fn refill(&mut self) -> io::Result<()> {
        while self.needs_refill() {
            let spare = match self.spares.first() {
                Some(first) if self.spares.len() < DUPLICATES => first.try_clone()?,
                // Unlike /dev/null, an unbound socket needs no path, which a sandbox may lack.
                _ => UnixDatagram::unbound()?.into(),
            };
            self.spares.push(spare);
        }
        Ok(())
    }
}

/// Keeps the reserve open. The last one to be dropped closes it.
#[derive(Debug)]
pub(super) struct Reservation(());

impl Reservation {
    pub(super) fn new() -> io::Result<Self> {
        write().stores += 1;
        let reservation = Self(());
        write().refill()?;
        Ok(reservation)
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        let mut reserve = write();
        reserve.stores -= 1;
        if reserve.stores == 0 {
            reserve.spares.clear();
        }
    }
}

/// Opens a descriptor that existing holds do not depend on. Fails unless the reserve is full.
pub(super) fn open_unreserved<T>(open: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    let shared = read();
    if !shared.needs_refill() {
        return open();
    }
    drop(shared);
    let mut reserve = write();
    reserve.refill()?;
    open()
}

/// A descriptor that stays open, but unlocked, on a lock file. The holds in that file share it.
///
/// Using a spare means closing one descriptor and opening another, and an application thread can
/// take the slot in between. A standby is already open, so it avoids that race.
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
            let file = standby.file.lock();
            file.as_ref().is_none_or(|file| is_at(file, path))
        };
        if let Some(existing) = Self::find(path).filter(is_current) {
            return Some(existing);
        }
        let count = STANDBYS.lock().len() as u64;
        if fd_limit().is_some_and(|limit| count >= limit / STANDBY_LIMIT_DIVISOR) {
            return None;
        }
        let open = || OpenOptions::new().read(true).write(true).open(path);
        let standby = Arc::new(Self {
            path: path.to_owned(),
            file: Mutex::new(Some(open_unreserved(open).ok()?)),
        });
        STANDBYS
            .lock()
            .insert(path.to_owned(), Arc::downgrade(&standby));
        Some(standby)
    }

    /// Takes the descriptor for `path`, unless it is in use or its file has been replaced.
    fn take(path: &Path) -> Option<(Arc<Self>, File)> {
        let standby = Self::find(path)?;
        let file = standby
            .file
            .lock()
            .take_if(|file| is_at(file, path) && file.rewind().is_ok())?;
        Some((standby, file))
    }

    /// Unlocks and returns a descriptor from [`Self::take`].
    fn put_back(&self, file: File) {
        *self.file.lock() = file.unlock().is_ok().then_some(file);
    }

    fn find(path: &Path) -> Option<Arc<Self>> {
        STANDBYS.lock().get(path)?.upgrade()
    }
}

impl Drop for Standby {
    fn drop(&mut self) {
        let mut standbys = STANDBYS.lock();
        // A newer standby may have replaced this one.
        if standbys
            .get(&self.path)
            .is_some_and(|entry| entry.strong_count() == 0)
        {
            standbys.remove(&self.path);
        }
    }
}

/// A file that is open for one operation. Dropping it releases its OS lock.
#[derive(Debug)]
pub(super) struct TransientFile {
    file: Option<File>,
    /// Set if the descriptor is borrowed.
    standby: Option<Arc<Standby>>,
}

impl TransientFile {
    /// Opens `path`. If the process has no free descriptor, uses the file's standby or a spare.
    pub(super) fn open(path: &Path, options: &OpenOptions) -> io::Result<Self> {
        let shared = read();
        let mut result = options.open(path);
        drop(shared);
        if result.as_ref().is_err_and(is_exhausted) {
            if let Some((standby, file)) = Standby::take(path) {
                return Ok(Self {
                    file: Some(file),
                    standby: Some(standby),
                });
            }
            let mut reserve = write();
            drop(reserve.spares.pop());
            result = options.open(path);
            if result.is_err() {
                let _ = reserve.refill();
            }
        }
        result.map(|file| Self {
            file: Some(file),
            standby: None,
        })
    }
}

impl Deref for TransientFile {
    type Target = File;

    fn deref(&self) -> &File {
        match &self.file {
            Some(file) => file,
            None => unreachable!("only `drop` takes the file"),
        }
    }
}

impl Drop for TransientFile {
    fn drop(&mut self) {
        if let Some(standby) = &self.standby
            && let Some(file) = self.file.take()
        {
            standby.put_back(file);
            return;
        }
        if !read().needs_refill() {
            return;
        }
        // The file itself becomes a spare: closing it would let the application take its slot.
        let mut reserve = write();
        if reserve.needs_refill() && self.unlock().is_ok() {
            reserve.spares.extend(self.file.take().map(OwnedFd::from));
            let _ = reserve.refill();
        }
    }
}

fn read() -> RwLockReadGuard<'static, Reserve> {
    RESERVE.read().unwrap_or_else(PoisonError::into_inner)
}

fn write() -> RwLockWriteGuard<'static, Reserve> {
    RESERVE.write().unwrap_or_else(PoisonError::into_inner)
}
