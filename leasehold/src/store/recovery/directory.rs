//! The directory of recovery files, and the proof that a file's holder has died.

use std::fs::{self, File, Metadata};
use std::io::{self, BufRead, BufReader, Read};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, UNIX_EPOCH};

use rustix::fs::{Mode, OFlags};

use super::format::{Codec, Found, Header, MAX_FILE_LEN, Place, VERSION};
use super::own_file::{RecoveryFile, UNFINISHED, warn_unlisted};
use crate::error::{Error, Result};
use crate::model::{AbandonedFile, ClientId};
use crate::platform;
use crate::platform::files::{check_dir, check_file_size_limit, create_dir, is_at, is_full};
use crate::store::clock::{Clock, unix_time};
use crate::store::url::{StoreUrl, Target};
use crate::telemetry::config_warning;

const EXTENSION: &str = "holds";
const WRITABLE_BY_OTHERS: u32 = 0o022;
/// Limits what each pass reads of an invalid file.
const MAX_HEADER_LEN: u64 = 1024;
/// How long an invalid file is kept. A newer version of Leasehold may understand it.
const INVALID_FILE_LIFETIME: Duration = Duration::from_secs(24 * 3600);
/// A container may count the uptime from its own start, so a shorter one is not trusted.
const MIN_UPTIME: Duration = Duration::from_secs(600);

/// The files of one store's clients.
pub(crate) struct RecoveryDir {
    path: PathBuf,
    /// The start of their names.
    prefix: String,
    boot_id: String,
    has_warned_of_boot_id: AtomicBool,
}

impl RecoveryDir {
    /// Creates and validates the directory, and creates the client's file unless the disk is full.
    pub(crate) fn open(
        path: &Path,
        url: &StoreUrl,
        client: ClientId,
        delay: Duration,
    ) -> Result<(Self, Option<RecoveryFile>)> {
        let invalid = |reason| {
            Error::invalid(
                &["recovery_dir"],
                format!("recovery directory {path:?} {reason}"),
            )
        };
        let unusable = |error| invalid(format!("cannot be used: {error}"));
        let dir = Self {
            // A trailing slash would hide a symbolic link.
            path: std::path::absolute(path.components().as_path()).map_err(unusable)?,
            prefix: format!("{}-", store_hash(url)),
            boot_id: platform::boot_id().map_err(unusable)?,
            has_warned_of_boot_id: AtomicBool::new(false),
        };
        let created = create_dir(&dir.path);
        if created.is_ok() {
            check_dir(&dir.path, WRITABLE_BY_OTHERS).map_err(invalid)?;
        }
        let own = dir.path.join(format!("{}{client}.{EXTENSION}", dir.prefix));
        match created.and_then(|()| RecoveryFile::create(&own, &dir.boot_id, delay)) {
            Ok(file) => Ok((dir, Some(file))),
            Err(error) if is_full(&error) => {
                warn_unlisted(&own, &error);
                Ok((dir, None))
            }
            Err(error) => Err(unusable(error)),
        }
    }

    /// Returns the paths of the store's files.
    pub(crate) fn files(&self) -> Result<Vec<PathBuf>> {
        let entries = fs::read_dir(&self.path).map_err(|error| {
            let path = &self.path;
            Error::unavailable(format!("cannot list recovery directory {path:?}: {error}"))
        })?;
        let paths = entries
            .flatten()
            .filter(|entry| {
                entry
                    .file_name()
                    .to_string_lossy()
                    .starts_with(&self.prefix)
            })
            .map(|entry| entry.path());
        Ok(paths.collect())
    }

    /// Reads a file if its holder has died, and removes it if it is invalid and old.
    pub(crate) fn read_if_abandoned(&self, path: &Path) -> Option<AbandonedFile> {
        let abandoned = match path.extension()?.to_str()? {
            EXTENSION => self.read(&lock(path).ok()?, path).ok()?,
            // Its creator is about to lock it, which must not fail.
            UNFINISHED => None,
            _ => return None,
        };
        if abandoned.is_none() && is_older(&fs::symlink_metadata(path).ok()?, INVALID_FILE_LIFETIME)
        {
            let _ = fs::remove_file(path);
        }
        abandoned
    }

    /// Returns `None` for an invalid file. The caller must have locked it: an earlier read could
    /// list a hold that was handed over since.
    fn read(&self, file: &File, path: &Path) -> io::Result<Option<AbandonedFile>> {
        let metadata = file.metadata()?;
        // Another user may have replaced the directory since it was checked.
        let is_own = metadata.uid() == rustix::process::geteuid().as_raw();
        // A holder removes its file if it cannot erase an entry.
        let is_linked = is_at(file, path);
        if !is_own || !is_linked || !metadata.is_file() || metadata.len() > MAX_FILE_LEN {
            return Ok(None);
        }
        let mut reader = BufReader::new(file.take(metadata.len()));
        let mut line = vec![];
        (&mut reader)
            .take(MAX_HEADER_LEN)
            .read_until(b'\n', &mut line)?;
        let place = Place::new(&self.boot_id, &metadata);
        let is_known = |header: &Header| header.version == VERSION;
        let Some(header) = Codec::default().decode(&line).filter(is_known) else {
            return Ok(None);
        };
        if header.place.boot_id != self.boot_id {
            self.warn_of_other_boot(path, &metadata);
        }
        if header.place != place {
            return Ok(None);
        }
        let (codec, mut slots) = (Codec::after(&line), vec![]);
        reader.read_to_end(&mut slots)?;
        let lines = slots.split_inclusive(|&byte| byte == b'\n');
        let found = lines
            .clone()
            .next_back()
            .and_then(|last| codec.decode::<Found>(last));
        if found.is_none() {
            // Without the line, each client counts from its own first read.
            let _ = mark_found(file, &codec, metadata.len());
        }
        Ok(Some(AbandonedFile {
            age: found.map_or(Duration::ZERO, |found| found.age()),
            delay: Duration::from_millis(header.delay_ms),
            holds: lines.filter_map(|line| codec.decode(line)).collect(),
        }))
    }

    /// Warns once of a file that is probably too recent to be from before a reboot.
    fn warn_of_other_boot(&self, path: &Path, file: &Metadata) {
        let uptime = Clock::Boot.now().since_origin();
        if !is_older(file, uptime.max(MIN_UPTIME))
            && !self.has_warned_of_boot_id.swap(true, Ordering::Relaxed)
        {
            config_warning(&format!(
                "the locks in {path:?} last for their TTL, because the file has another boot ID; \
                 the host has rebooted, or its containers have boot IDs of their own"
            ));
        }
    }
}

/// Fails while the holder lives. The lock is shared, so that a paused reader delays no other.
fn lock(path: &Path) -> io::Result<File> {
    // If the file system has become read-only, the holder could not erase its entries.
    let flags = OFlags::RDWR | OFlags::CLOEXEC | OFlags::NOFOLLOW | OFlags::NONBLOCK;
    let file = File::from(rustix::fs::open(path, flags, Mode::empty())?);
    file.try_lock_shared()?;
    Ok(file)
}

fn mark_found(file: &File, codec: &Codec, end: u64) -> io::Result<()> {
    // The holder may have died while it wrote its last line. A newline alone could turn that
    // fragment into a valid entry, so a dash comes first and makes the fragment invalid.
    let line = [b"-\n".to_vec(), codec.encode(&Found::now())?].concat();
    check_file_size_limit(end + line.len() as u64)?;
    file.write_all_at(&line, end)
}

fn is_older(file: &Metadata, age: Duration) -> bool {
    let limit = UNIX_EPOCH + unix_time().saturating_sub(age);
    file.modified().is_ok_and(|time| time < limit)
}

/// Identifies the servers and the database, whatever the order of the hosts and the credentials.
fn store_hash(url: &StoreUrl) -> String {
    let mut url = url.clone();
    if let Target::Hosts(hosts) | Target::Sentinels(hosts, _) | Target::Cluster(hosts) =
        &mut url.target
    {
        hosts.sort_by_key(|host| (host.name.clone(), host.port));
    }
    let address = url.address().unwrap_or_default();
    format!("{:08x}", crc32fast::hash(address.as_bytes()))
}
