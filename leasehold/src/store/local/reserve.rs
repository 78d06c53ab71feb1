//! Spare file descriptors, so that renewals and releases work when the process has none left.
//!
//! The descriptor limit applies to the process, so all local stores share one reserve. Files that
//! are open for one operation may use it. Hold files may not.

use std::fs::{File, OpenOptions};
use std::io;
use std::ops::Deref;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use rustix::io::Errno;

use super::standby::Standby;

/// An operation needs two descriptors. The rest are for concurrent operations, and for spares that
/// an application thread takes between our `close` and `open`.
const SPARES: usize = 16;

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
            // Unlike /dev/null, an unbound socket needs no path, which a sandbox may lack.
            self.spares.push(UnixDatagram::unbound()?.into());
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

/// Whether the process or the system has reached its limit of open files.
pub(super) fn is_exhausted(error: &io::Error) -> bool {
    let errno = Errno::from_io_error(error);
    errno == Some(Errno::MFILE) || errno == Some(Errno::NFILE)
}

/// The descriptor limit of the process, if it has one.
pub(super) fn limit() -> Option<u64> {
    rustix::process::getrlimit(rustix::process::Resource::Nofile).current
}

/// The text to append to `error` if it reports the descriptor limit of the process.
pub(super) fn advice(error: &io::Error) -> Option<String> {
    Errno::from_io_error(error).filter(|errno| *errno == Errno::MFILE)?;
    let limit = limit()?;
    Some(format!(
        "; each local hold needs a file descriptor and the process limit is {limit}: \
         release locks, close files or raise `ulimit -n`"
    ))
}

fn read() -> RwLockReadGuard<'static, Reserve> {
    RESERVE.read().unwrap_or_else(PoisonError::into_inner)
}

fn write() -> RwLockWriteGuard<'static, Reserve> {
    RESERVE.write().unwrap_or_else(PoisonError::into_inner)
}
