//! Process control that differs between operating systems.
//!
//! The default methods of [`Platform`] need only POSIX, and macOS uses them. Linux overrides them
//! with stronger or faster calls.

#[cfg(target_os = "linux")]
mod linux;
mod portable;

use std::ffi::CStr;
use std::io;
use std::path::PathBuf;

use rustix::process::{Pid, Resource, Rlimit, setrlimit};
use rustix::time::ClockId;

/// Returns the implementation for this system.
pub(crate) fn platform() -> &'static dyn Platform {
    // The tests run the portable implementation on Linux.
    #[cfg(target_os = "linux")]
    if !cfg!(debug_assertions) || std::env::var_os("LEASEHOLD_TEST_PORTABLE").is_none() {
        return &linux::Linux;
    }
    &Portable
}

/// An entry of the process table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Process {
    pub(crate) pid: Pid,
    pub(crate) parent: Option<Pid>,
    pub(crate) group: Option<Pid>,
    /// Whether the process has exited, but has not been reaped.
    pub(crate) dead: bool,
}

impl Process {
    pub(crate) fn new(pid: i32, parent: i32, group: i32, dead: bool) -> Option<Self> {
        // Linux reports the group -1 for a process that is being reaped.
        let [pid, parent, group] = [pid, parent, group].map(|id| Pid::from_raw(id.max(0)));
        Some(Self {
            pid: pid?,
            parent,
            group,
            dead,
        })
    }
}

/// In the signal masks of this trait, bit n - 1 stands for signal n.
pub(crate) trait Platform {
    /// Returns a clock that processes share, and that advances during system suspend.
    fn clock(&self) -> ClockId {
        ClockId::Monotonic
    }

    /// Returns a path that executes this binary.
    fn executable(&self) -> io::Result<PathBuf> {
        std::env::current_exe()
    }

    /// Sets the name that ps(1) shows, if possible.
    fn set_process_name(&self, _name: &CStr) {}

    /// Prevents a core dump of this process.
    fn disable_core_dump(&self) {
        let (current, maximum) = (Some(0), Some(0));
        let _ = setrlimit(Resource::Core, Rlimit { current, maximum });
    }

    /// Returns `true` if [`Self::adopt_orphans`] has an effect.
    fn adopts_orphans(&self) -> bool {
        false
    }

    /// Sets whether descendants whose parent exits become children of this process.
    fn adopt_orphans(&self, _enabled: bool) -> io::Result<()> {
        Ok(())
    }

    /// Makes the kernel kill this process when its parent exits, if possible.
    fn die_with_parent(&self) -> io::Result<()> {
        Ok(())
    }

    /// Returns the process table, or `None` if it is unavailable.
    fn processes(&self) -> Option<Vec<Process>> {
        portable::processes()
    }

    /// Returns `true` if `pid` is known to have started with `entry`, a `NAME=value` pair, in its
    /// environment.
    fn has_env(&self, _pid: Pid, _entry: &CStr) -> bool {
        false
    }

    /// Returns a mask that shows which of the `candidates` this process ignores.
    fn ignored_signals(&self, candidates: &[i32]) -> u64 {
        portable::ignored_signals(candidates)
    }

    /// Returns the mask of the signals that `pid` is known to ignore.
    fn signals_ignored_by(&self, _pid: Pid) -> u64 {
        0
    }

    /// Returns the mask of the signals that are known to be pending for `pid`.
    fn signals_pending_for(&self, _pid: Pid) -> u64 {
        0
    }
}

struct Portable;

impl Platform for Portable {}
