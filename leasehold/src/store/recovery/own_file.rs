//! The file in which a client lists its own holds.
//!
//! Nothing is synced: the page cache outlives a process, and a reboot invalidates the file.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use super::format::{Codec, ERASED, Header, MAX_SLOTS_END, Place, VERSION};
use crate::model::{ListedHold, millis};
use crate::platform::files::{FILE_MODE, check_file_size_limit, is_at};
use crate::sync::Mutex;
use crate::telemetry::config_warning;

/// The extension of a file that is not locked yet.
pub(super) const UNFINISHED: &str = "new";

/// A locked file. Its entries keep it open, and it is removed after the last of them unless one
/// has been left to other clients.
pub(crate) struct RecoveryFile {
    file: File,
    path: PathBuf,
    codec: Codec,
    slots: Mutex<FileSlots>,
    has_warned: AtomicBool,
}

#[derive(Default)]
struct FileSlots {
    /// The offsets of the erased slots, by their length.
    free: BTreeMap<usize, Vec<u64>>,
    end: u64,
    has_leftovers: bool,
}

#[derive(Clone, Copy)]
struct FileSlot {
    offset: u64,
    length: usize,
}

/// The listing of one hold. Dropping it erases it.
pub(crate) struct Entry {
    file: Arc<RecoveryFile>,
    slot: Mutex<Option<FileSlot>>,
}

impl RecoveryFile {
    /// Creates the file, which is locked and has its header before it gets its name.
    pub(super) fn create(path: &Path, boot_id: &str, delay: Duration) -> io::Result<Self> {
        let unfinished = path.with_extension(UNFINISHED);
        let mut options = File::options();
        options.write(true).create_new(true).mode(FILE_MODE);
        let mut this = Self {
            file: options.open(&unfinished)?,
            path: unfinished,
            codec: Codec::default(),
            slots: Mutex::default(),
            has_warned: AtomicBool::new(false),
        };
        this.file.try_lock()?;
        let header = this.codec.encode(&Header {
            version: VERSION,
            delay_ms: millis(delay),
            place: Place::new(boot_id, &this.file.metadata()?),
        })?;
        this.write(&header)?;
        this.codec = Codec::after(&header);
        fs::rename(&this.path, path)?;
        path.clone_into(&mut this.path);
        Ok(this)
    }

    /// Lists a hold that is about to be requested, or warns.
    pub(crate) fn list(self: &Arc<Self>, hold: &ListedHold<'_>) -> Option<Entry> {
        let slot = self.codec.encode(hold).and_then(|line| self.write(&line));
        let slot = slot.inspect_err(|error| self.warn(error)).ok()?;
        Some(Entry {
            file: Arc::clone(self),
            slot: Mutex::new(Some(slot)),
        })
    }

    /// Returns another descriptor, which shares the file's lock.
    pub(crate) fn duplicate(&self) -> io::Result<File> {
        self.file.try_clone()
    }

    /// Warns if other processes can no longer find the file.
    pub(crate) fn warn_if_removed(&self) {
        if !is_at(&self.file, &self.path) {
            self.warn(&io::Error::other("the file was removed"));
        }
    }

    fn write(&self, line: &[u8]) -> io::Result<FileSlot> {
        let (mut slots, length) = (self.slots.lock(), line.len());
        if let Some(offset) = slots.free.get_mut(&length).and_then(Vec::pop) {
            drop(slots);
            let slot = FileSlot { offset, length };
            let written = self.file.write_all_at(line, offset);
            // The old contents could complete a partial write.
            return written.map(|()| slot).inspect_err(|_| self.erase(slot));
        }
        let (offset, end) = (slots.end, slots.end + length as u64);
        if end > MAX_SLOTS_END {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        check_file_size_limit(end)?;
        // A partial write lacks its line break, and the next one replaces it.
        self.file.write_all_at(line, offset)?;
        slots.end = end;
        Ok(FileSlot { offset, length })
    }

    fn erase(&self, FileSlot { offset, length }: FileSlot) {
        if let Err(error) = self.file.write_all_at(ERASED, offset) {
            // The hold may pass to another process. Either call invalidates the file permanently.
            let _ = self.file.set_len(0);
            let _ = fs::remove_file(&self.path);
            self.warn(&error);
        }
        self.slots
            .lock()
            .free
            .entry(length)
            .or_default()
            .push(offset);
    }

    fn warn(&self, error: &io::Error) {
        if !self.has_warned.swap(true, Ordering::Relaxed) {
            warn_unlisted(&self.path, error);
        }
    }
}

impl Drop for RecoveryFile {
    fn drop(&mut self) {
        if !self.slots.lock().has_leftovers {
            let _ = fs::remove_file(&self.path);
        }
    }
}

impl Entry {
    /// Replaces the description of a hold that is still listed.
    pub(crate) fn update(&self, hold: &ListedHold<'_>) {
        let mut slot = self.slot.lock();
        if slot.is_some()
            && let Some(other) = self.file.list(hold)
        {
            // Dropping `other` then erases the old slot.
            std::mem::swap(&mut *slot, &mut other.slot.lock());
        }
    }

    /// Keeps the hold listed permanently, so that others release it once the file is closed.
    pub(crate) fn leave(&self) {
        if self.slot.lock().take().is_some() {
            self.file.slots.lock().has_leftovers = true;
        }
    }

    /// Ensures that the death of this process no longer releases the hold.
    pub(crate) fn erase(&self) {
        // The guard keeps a concurrent call from returning before the write.
        let mut slot = self.slot.lock();
        if let Some(slot) = slot.take() {
            self.file.erase(slot);
        }
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        self.erase();
    }
}

pub(super) fn warn_unlisted(path: &Path, error: &io::Error) {
    config_warning(&format!(
        "cannot record locks in {path:?}: {error}; if this process dies, they may stay held until \
         their TTL expires"
    ));
}
