//! Process control that differs between operating systems.
//!
//! The default methods of [`Platform`] need only POSIX, and macOS uses them. Linux overrides them
//! with stronger or faster calls.

#[cfg(target_os = "linux")]
mod linux;
mod portable;
mod process;

use portable::{Platform, Portable};
pub(crate) use process::Process;

/// Returns the implementation for this system.
pub(crate) fn platform() -> &'static dyn Platform {
    // The tests run the portable implementation on Linux.
    #[cfg(target_os = "linux")]
    if !cfg!(debug_assertions) || std::env::var_os("LEASEHOLD_TEST_PORTABLE").is_none() {
        return &linux::Linux;
    }
    &Portable
}
