//! The checks and helpers for directories whose files are locked with `flock`.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::Path;

use rustix::io::Errno;

use super::network_file_system;

/// The mode of new files. systemd-tmpfiles does not remove files that have the sticky bit, which
/// protects them while no client is running.
pub(crate) const FILE_MODE: u32 = 0o1600;

/// Creates a directory with mode 700, unless the path already exists.
pub(crate) fn create_dir(dir: &Path) -> io::Result<()> {
    match DirBuilder::new().mode(0o700).create(dir) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        // A read-only file system can report `EROFS` even if the directory exists.
        Err(_) if fs::symlink_metadata(dir).is_ok() => Ok(()),
        created => created,
    }
}

/// Checks that `dir` is on a local disk, belongs to this user, and has no `forbidden` mode bit.
/// Any user who can write to it can release every lock. The error follows the directory's name.
pub(crate) fn check_dir(dir: &Path, forbidden: u32) -> Result<(), String> {
    let metadata =
        fs::symlink_metadata(dir).map_err(|error| format!("cannot be accessed: {error}"))?;
    if metadata.is_symlink() {
        return Err("must not be a symbolic link; use the path of its target".to_owned());
    }
    if !metadata.is_dir() {
        return Err("exists but is not a directory".to_owned());
    }
    let user = rustix::process::geteuid().as_raw();
    // Advising chown or chmod would break the host if the directory is shared, like /tmp.
    let fix = "use a private directory, or a new path, which is created with mode 700";
    if metadata.uid() != user {
        let owner = metadata.uid();
        let reason = format!("is owned by UID {owner}, but this process runs as UID {user}; {fix}");
        return Err(reason);
    }
    let mode = metadata.mode() & 0o7777;
    if mode & forbidden != 0 {
        let access = if mode & 0o022 == 0 {
            "accessible to"
        } else {
            "writable by"
        };
        let reason = format!("is {access} other users (mode {mode:o}); {fix}");
        return Err(reason);
    }
    let network =
        network_file_system(dir).map_err(|error| format!("cannot be accessed: {error}"))?;
    match network {
        Some(name) => {
            let reason = format!("is on {name}, where file locks are unreliable; use a local disk");
            Err(reason)
        }
        None => Ok(()),
    }
}

/// Returns `true` if `path` still refers to the inode of `file`.
pub(crate) fn is_at(file: &File, path: &Path) -> bool {
    let identity = |metadata: fs::Metadata| (metadata.dev(), metadata.ino());
    match (file.metadata(), fs::symlink_metadata(path)) {
        (Ok(open), Ok(linked)) => identity(open) == identity(linked),
        _ => false,
    }
}

/// Returns `true` if the file system, a quota or the limit on file sizes leaves no room to write.
pub(crate) fn is_full(error: &io::Error) -> bool {
    use io::ErrorKind::{FileTooLarge, QuotaExceeded, StorageFull};
    matches!(error.kind(), StorageFull | QuotaExceeded | FileTooLarge)
}

/// Fails if `file_len` exceeds the limit on file sizes. The kernel terminates a process that writes
/// beyond the limit with `SIGXFSZ`.
pub(crate) fn check_file_size_limit(file_len: u64) -> io::Result<()> {
    match rustix::process::getrlimit(rustix::process::Resource::Fsize).current {
        Some(limit) if file_len > limit => Err(Errno::FBIG.into()),
        _ => Ok(()),
    }
}
