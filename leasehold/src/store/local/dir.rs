//! The directory: which one, and whether it can be trusted.

use std::ffi::OsStr;
use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use super::hold::{failed, is_at};
use super::reserve;
use crate::error::{Error, Result};
use crate::platform;

/// The environment variable that names another directory.
const VARIABLE: &str = "LEASEHOLD_DIR";
/// Where the machine keeps lock files; cleared at boot, as the holders are.
const PREFERRED: &str = "/run/lock";
const FALLBACK: &str = "/tmp";
/// The longest path of the directory. The addresses of the sockets in it need 28 more bytes.
const MAX_PATH_LEN: usize = platform::SOCKET_PATH_LEN - 28;

/// The mode of new files. systemd-tmpfiles does not remove files that have the sticky bit, which
/// protects them while no client is running.
pub(super) const FILE_MODE: u32 = 0o1600;

/// The store's directory, with a shared OS lock that makes systemd-tmpfiles skip it.
#[derive(Debug)]
pub(super) struct Directory {
    path: PathBuf,
    handle: Mutex<Handle>,
}

#[derive(Debug)]
struct Handle {
    file: File,
    locked: bool,
}

impl Directory {
    pub(super) fn open(explicit: Option<&Path>) -> Result<Self> {
        let path = open(explicit)?;
        let handle = Mutex::new(Handle::open(&path)?);
        Ok(Self { path, handle })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Whether the path still leads to the directory that passed the checks.
    pub(super) fn is_current(&self) -> bool {
        let mut handle = self.handle.lock().unwrap_or_else(PoisonError::into_inner);
        // A cleaner may have had the directory locked when it was opened.
        handle.locked = handle.locked || handle.file.try_lock_shared().is_ok();
        is_at(&handle.file, &self.path)
    }

    /// Recreates the directory if it is missing, and repeats the checks: another user may have
    /// created one at the same path.
    pub(super) fn reopen(&self) -> Result<()> {
        open(Some(&self.path)).map_err(|error| match error {
            Error::Config(message) => Error::unavailable(message),
            other => other,
        })?;
        *self.handle.lock().unwrap_or_else(PoisonError::into_inner) = Handle::open(&self.path)?;
        Ok(())
    }
}

impl Handle {
    fn open(path: &Path) -> Result<Self> {
        let file = reserve::open_unreserved(|| File::open(path))
            .map_err(|error| failed(&format!("cannot open {}", path.display()), error))?;
        let locked = file.try_lock_shared().is_ok();
        Ok(Self { file, locked })
    }
}

/// Finds, makes and checks the directory; makes what belongs in it.
fn open(explicit: Option<&Path>) -> Result<PathBuf> {
    let dir = choose(explicit, std::env::var_os(VARIABLE).as_deref())?;
    for part in [holds(&dir), sockets(&dir)] {
        make(&part).map_err(|error| refused(&part, &format!("cannot be created: {error}")))?;
    }
    Ok(dir)
}

/// Where the hold files are.
pub(super) fn holds(dir: &Path) -> PathBuf {
    dir.join("holds")
}

/// Where the waiters' sockets are.
pub(super) fn sockets(dir: &Path) -> PathBuf {
    dir.join("w")
}

fn choose(explicit: Option<&Path>, variable: Option<&OsStr>) -> Result<PathBuf> {
    let named = explicit.or_else(|| variable.map(Path::new));
    if let Some(path) = named.filter(|path| !path.as_os_str().is_empty()) {
        let dir = std::path::absolute(path)
            .map_err(|error| refused(path, &format!("cannot be resolved: {error}")))?;
        return have(&dir, make);
    }
    let own = format!("leasehold-{}", rustix::process::geteuid().as_raw());
    settle(
        &Path::new(PREFERRED).join(&own),
        &Path::new(FALLBACK).join(&own),
    )
}

/// A function of machine and user only, so that cron and a shell meet. So what may pass, as a full
/// disk, is no reason to go elsewhere: others would hold the same locks in the first directory.
fn settle(preferred: &Path, fallback: &Path) -> Result<PathBuf> {
    use io::ErrorKind::{NotADirectory, NotFound, PermissionDenied, ReadOnlyFilesystem};
    match make(preferred) {
        Err(error)
            if matches!(
                error.kind(),
                NotFound | NotADirectory | PermissionDenied | ReadOnlyFilesystem
            ) =>
        {
            have(fallback, make)
        }
        made => have(preferred, |_| made),
    }
}

/// The directory, once it is there and has passed the checks.
fn have(dir: &Path, make: impl FnOnce(&Path) -> io::Result<()>) -> Result<PathBuf> {
    if dir.as_os_str().as_bytes().len() > MAX_PATH_LEN {
        let why = format!(
            "has a path longer than {MAX_PATH_LEN} bytes, which is too long for the Unix sockets \
             in it; use a shorter path"
        );
        return Err(refused(dir, &why));
    }
    make(dir).map_err(|error| refused(dir, &format!("cannot be created: {error}")))?;
    check(dir)?;
    Ok(dir.to_owned())
}

/// Makes a directory for this user alone, unless something of that name is there.
pub(super) fn make(dir: &Path) -> io::Result<()> {
    match DirBuilder::new().mode(0o700).create(dir) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        // On a read-only file system that is the answer even when the directory is there.
        Err(_) if fs::symlink_metadata(dir).is_ok() => Ok(()),
        made => made,
    }
}

/// Whoever could write here could take, free and forge every lock.
fn check(dir: &Path) -> Result<()> {
    let seen = fs::symlink_metadata(dir)
        .map_err(|error| refused(dir, &format!("cannot be accessed: {error}")))?;
    if seen.is_symlink() {
        return Err(refused(
            dir,
            "must not be a symbolic link; use the path of its target",
        ));
    }
    if !seen.is_dir() {
        return Err(refused(dir, "exists but is not a directory"));
    }
    let user = rustix::process::geteuid().as_raw();
    // Advising chown or chmod would break the host if the directory is shared, like /tmp.
    let fix = "use a private directory, or a new path, which is created with mode 700";
    if seen.uid() != user {
        let owner = seen.uid();
        let why = format!("is owned by UID {owner}, but this process runs as UID {user}; {fix}");
        return Err(refused(dir, &why));
    }
    let mode = seen.mode() & 0o7777;
    if mode & 0o077 != 0 {
        let why = format!("is accessible to other users (mode {mode:o}); {fix}");
        return Err(refused(dir, &why));
    }
    let network = platform::network_file_system(dir)
        .map_err(|error| refused(dir, &format!("cannot be accessed: {error}")))?;
    match network {
        Some(name) => {
            let why = format!("is on {name}, where file locks are unreliable; use a local disk");
            Err(refused(dir, &why))
        }
        None => Ok(()),
    }
}

fn refused(dir: &Path, why: &str) -> Error {
    Error::config(format!("lock directory {dir:?} {why}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::{PermissionsExt, symlink};

    fn message(result: Result<PathBuf>) -> String {
        match result {
            Err(Error::Config(message)) => message,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_directory_is_made_for_its_owner_alone() {
        let base = tempfile::tempdir().unwrap();
        let dir = open(Some(&base.path().join("locks"))).unwrap();
        for part in [dir.clone(), holds(&dir), sockets(&dir)] {
            assert_eq!(fs::metadata(part).unwrap().mode() & 0o777, 0o700);
        }
        assert_eq!(open(Some(&dir)).unwrap(), dir);
    }

    #[test]
    fn a_directory_that_others_can_reach_is_refused() {
        let base = tempfile::tempdir().unwrap();
        for mode in [0o701, 0o710, 0o777, 0o1777] {
            fs::set_permissions(base.path(), fs::Permissions::from_mode(mode)).unwrap();
            let message = message(open(Some(base.path())));
            assert!(message.contains(&format!("(mode {mode:o})")), "{message}");
            assert!(!message.contains("chmod"), "{message}");
        }
    }

    #[test]
    fn links_files_and_long_paths_are_refused() {
        let base = tempfile::tempdir().unwrap();
        let (link, file) = (base.path().join("link"), base.path().join("file"));
        symlink(base.path(), &link).unwrap();
        fs::write(&file, "").unwrap();
        assert!(message(open(Some(&link))).contains("symbolic link"));
        assert!(message(open(Some(&file))).contains("not a directory"));
        assert!(message(open(Some(&base.path().join("x".repeat(80))))).contains("longer"));
        assert!(message(open(Some(&base.path().join("a/b")))).contains("created"));
    }

    #[test]
    fn the_variable_is_heard_only_without_a_path() {
        let base = tempfile::tempdir().unwrap();
        let (one, two) = (base.path().join("one"), base.path().join("two"));
        let variable = Some(two.as_os_str());
        assert_eq!(choose(Some(&one), variable).unwrap(), one);
        assert_eq!(choose(None, variable).unwrap(), two);
    }

    #[test]
    fn only_a_place_that_cannot_be_had_is_left_for_another() {
        let base = tempfile::tempdir().unwrap();
        let (good, other) = (base.path().join("good"), base.path().join("other"));
        assert_eq!(settle(&good, &other).unwrap(), good);
        assert!(!other.exists());
        let missing = base.path().join("missing/own");
        assert_eq!(settle(&missing, &other).unwrap(), other);
        // As a full disk does, a loop says nothing about what others will find there.
        let circle = base.path().join("loop");
        symlink(&circle, &circle).unwrap();
        assert!(message(settle(&circle.join("own"), &other)).contains("created"));
    }
}
