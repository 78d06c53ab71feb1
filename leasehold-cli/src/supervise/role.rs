//! The internal processes of `run`. Each is this binary, started with a hidden first argument.

use std::ffi::{CStr, OsStr};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::CommandExt;
use std::process::Command;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Role {
    Supervisor,
    Launcher,
    Monitor,
}

impl Role {
    /// Returns the role of this process, or `None` if a user started it.
    pub(crate) fn from_args() -> Option<Self> {
        let first = std::env::args_os().nth(1)?;
        [Self::Supervisor, Self::Launcher, Self::Monitor]
            .into_iter()
            .find(|role| first == role.argument())
    }

    /// Returns a command that starts a process in this role.
    pub(super) fn command(self) -> Command {
        // Avoid the binary's path: the file may have been replaced during the wait for the lock.
        let mut command = Command::new("/proc/self/exe");
        command.arg0(OsStr::from_bytes(self.name().to_bytes()));
        command.arg(self.argument());
        command
    }

    /// Returns the process name and `argv[0]`. They omit "leasehold", so that `pkill leasehold`
    /// does not match.
    pub(super) fn name(self) -> &'static CStr {
        match self {
            Self::Supervisor => c"hold-supervisor",
            Self::Launcher => c"hold-launcher",
            Self::Monitor => c"hold-monitor",
        }
    }

    fn argument(self) -> &'static str {
        match self {
            Self::Supervisor => "supervise",
            Self::Launcher => "internal-launch",
            Self::Monitor => "internal-monitor",
        }
    }
}
