//! A small file system that a test can fill, or make read-only.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

/// A mounted tmpfs. Use it inside [`isolated_with_mounts`](crate::isolated_with_mounts).
///
/// Every method panics if the file system does not behave as described.
#[derive(Debug)]
pub struct Tmpfs {
    mount_point: TempDir,
}

#[allow(clippy::missing_panics_doc, reason = "documented on the type")]
impl Tmpfs {
    /// Mounts a file system of `mebibytes`.
    #[must_use]
    pub fn mount(mebibytes: u32) -> Self {
        let mount_point = tempfile::tempdir().expect("cannot create a directory");
        let size = format!("size={mebibytes}m");
        mount(&["-t", "tmpfs", "-o", &size, "tmpfs"], mount_point.path());
        Self { mount_point }
    }

    /// Returns the directory of a local store on this file system.
    #[must_use]
    pub fn store_dir(&self) -> PathBuf {
        self.mount_point.path().join("locks")
    }

    /// Returns the URL of that store.
    #[must_use]
    pub fn url(&self) -> String {
        format!("local:{}", self.store_dir().display())
    }

    /// Returns the lock files and hold files of that store.
    #[must_use]
    pub fn store_files(&self) -> Vec<PathBuf> {
        let dirs = [self.store_dir(), self.store_dir().join("holds")];
        let entries = dirs
            .iter()
            .flat_map(|dir| fs::read_dir(dir).expect("cannot list"));
        let paths = entries.map(|entry| entry.expect("cannot list").path());
        paths.filter(|path| path.is_file()).collect()
    }

    /// Extends a file outside the store until no block is free.
    pub fn fill(&self) {
        let filler = File::options()
            .create(true)
            .append(true)
            .open(self.filler());
        let mut filler = filler.expect("cannot open the filler");
        let error = io::copy(&mut io::repeat(0), &mut filler).expect_err("the input is endless");
        assert_eq!(error.kind(), ErrorKind::StorageFull);
    }

    /// Frees the space that [`fill`](Self::fill) has taken.
    pub fn free(&self) {
        fs::write(self.filler(), "").expect("cannot truncate the filler");
    }

    /// Remounts the file system as read-only. No file may be open for writing.
    pub fn remount_read_only(&self) {
        mount(&["-o", "remount,ro"], self.mount_point.path());
    }

    /// Covers the file system with a read-only view of itself, which open files do not prevent.
    pub fn cover_read_only(&self) {
        let path = self.mount_point.path();
        mount(&["--bind", "-o", "ro", &path.to_string_lossy()], path);
    }

    fn filler(&self) -> PathBuf {
        self.mount_point.path().join("filler")
    }
}

impl Drop for Tmpfs {
    fn drop(&mut self) {
        // The directory can be removed only when nothing is mounted on it.
        let mut umount = Command::new("umount");
        umount.arg("--lazy").arg(self.mount_point.path());
        while umount.output().is_ok_and(|output| output.status.success()) {}
    }
}

fn mount(args: &[&str], target: &Path) {
    let output = Command::new("mount").args(args).arg(target).output();
    let output = output.expect("cannot run mount");
    assert!(output.status.success(), "mount {args:?}: {output:?}");
}
