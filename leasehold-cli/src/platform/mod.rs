//! Process control that differs between operating systems.
//!
//! The default methods of [`Platform`] need only POSIX, and macOS uses them. Linux overrides them
//! with stronger or faster calls.

#[cfg(target_os = "linux")]
mod linux;
mod portable;
mod process;
pub(crate) mod sys;

use std::fs::File;
use std::io;
use std::os::unix::fs::OpenOptionsExt;

use portable::{Platform, Portable};
pub(crate) use process::{Process, subtrees};

/// Returns the implementation for this system.
pub(crate) fn platform() -> &'static dyn Platform {
    // The tests run the portable implementation on Linux.
    #[cfg(target_os = "linux")]
    if !cfg!(debug_assertions) || std::env::var_os("LEASEHOLD_TEST_PORTABLE").is_none() {
        return &linux::Linux;
    }
    &Portable
}

/// Opens the controlling terminal for writes that do not block. Fails if there is none.
pub(crate) fn open_terminal() -> io::Result<File> {
    File::options()
        .write(true)
        .custom_flags(libc::O_NONBLOCK)
        .open("/dev/tty")
}
