//! The internal processes of `run`. Each is this binary, started with a hidden first argument.

use std::ffi::{CStr, OsStr};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::CommandExt;
use std::process::Command;

use super::{launcher, monitor, supervisor};
use crate::exit::Exit;
use crate::output::complain;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Role {
    Supervisor,
    Launcher,
    Monitor,
}

impl Role {
    /// The role of this process, unless a user started it.
    pub(crate) fn from_args() -> Option<Self> {
        let first = std::env::args_os().nth(1)?;
        [Self::Supervisor, Self::Launcher, Self::Monitor]
            .into_iter()
            .find(|role| first == role.argument())
    }

    /// Runs this process in the role.
    pub(crate) fn run(self) -> Exit {
        // Otherwise the kernel names the process "exe".
        let _ = rustix::thread::set_name(self.name());
        let result = match self {
            Self::Supervisor => supervisor::main(),
            Self::Launcher => launcher::main(),
            Self::Monitor => monitor::main(),
        };
        if let Err(error) = result {
            let name = self.name().to_string_lossy();
            complain(&format!(
                "{name}, an internal process of `run`, failed: {error}"
            ));
            return Exit::Internal;
        }
        Exit::Success
    }

    /// A command that starts a process in the role.
    pub(super) fn command(self) -> Command {
        // Not by its path: the file may have been replaced while we waited for the lock.
        let mut command = Command::new("/proc/self/exe");
        command.arg0(OsStr::from_bytes(self.name().to_bytes()));
        command.arg(self.argument());
        command
    }

    /// The process name and `argv[0]`. They omit "leasehold", so that `pkill` spares the process.
    fn name(self) -> &'static CStr {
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
