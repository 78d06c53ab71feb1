//! Tells a reboot from a container that has a boot ID of its own.
//!
//! No OS lock survives a reboot, so a locked hold file proves that its holder's boot continues.

use std::fs;
use std::io;
use std::path::Path;

use super::dir::holds_dir;
use super::file::Record;
use super::hold::{HoldFiles, lock_file_in};
use super::reserve;
use super::sys::io_error;
use crate::error::{Error, Result};
use crate::model::{Finding, Severity, Topic};

/// Fails if a process of the boot that wrote `record` still holds a lock of the store in `dir`.
pub(super) fn check_has_ended(record: &Record, dir: &Path) -> Result<()> {
    match has_live_holder(record, dir) {
        Ok(false) => Ok(()),
        Ok(true) => Err(Error::invalid(
            &["directory"],
            format!(
                "a running process with another boot ID holds a lock in {dir:?}; containers with \
                 their own boot IDs cannot share a local store, so use a Redis URL"
            ),
        )),
        Err(error) => Err(check_failed(error)),
    }
}

fn has_live_holder(record: &Record, dir: &Path) -> io::Result<bool> {
    let holds = HoldFiles::new(holds_dir(dir));
    for hold in record.state.names().flat_map(|key| record.state.holds(key)) {
        if holds.is_alive(&hold)? {
            return Ok(true);
        }
    }
    // The record's holds may have no files, as with `min_hold`, so look at the other locks too.
    has_holder_of_boot(dir, |boot_id| boot_id == record.boot_id)
}

/// Returns a finding if a process whose boot ID is not `own` holds a lock of the store in `dir`.
pub(super) fn examine(dir: &Path, own: &str) -> Result<Option<Finding>> {
    let is_shared = has_holder_of_boot(dir, |boot_id| boot_id != own).map_err(check_failed)?;
    Ok(is_shared.then(|| {
        Finding::new(
            "other_boot_id",
            Severity::Error,
            Topic::Reach,
            "a running process with another boot ID holds a lock",
            "containers with their own boot IDs cannot share a local store",
        )
        .with_fix("use a redis:// URL in all of them")
    }))
}

fn has_holder_of_boot(dir: &Path, is_wanted: impl Fn(&str) -> bool) -> io::Result<bool> {
    let holds = HoldFiles::new(holds_dir(dir));
    let paths = match holds.files() {
        Err(error) if error.kind() == io::ErrorKind::NotFound => vec![],
        paths => paths?,
    };
    let is_evidence = |path: &Path| {
        let text = reserve::open_unreserved(|| fs::read_to_string(path)).ok()?;
        let other = Record::peek_stored(&dir.join(lock_file_in(&text)?))?;
        // A holder creates its file before it replaces a record from an earlier boot.
        let mut listed = other.state.names().flat_map(|key| other.state.holds(key));
        let hold = listed.find(|hold| path.ends_with(hold.as_str()))?;
        Some(is_wanted(&other.boot_id) && holds.is_alive(&hold).ok()?)
    };
    Ok(paths.iter().any(|path| is_evidence(path) == Some(true)))
}

fn check_failed(error: io::Error) -> Error {
    io_error(
        "cannot check if a holder with another boot ID is alive",
        error,
    )
}
