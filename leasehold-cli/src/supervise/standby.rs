//! A supervisor that waits for its command.

use std::ffi::{CStr, OsStr};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

use rustix::process::Pid;

use super::processes::{is_running, kill_and_reap};
use crate::platform::platform;

/// The supervisor's only argument. It is not a subcommand, which keeps it out of the help.
pub(super) const ARGUMENT: &str = "supervise";
/// The supervisor's process name and `argv[0]`. It omits "leasehold", so that `pkill leasehold`
/// does not match.
pub(super) const NAME: &CStr = c"hold-supervisor";

/// A supervisor process without a command. Dropping this ends the process.
#[derive(Debug)]
pub(crate) struct Standby(Option<(Pid, UnixStream)>);

impl Standby {
    /// Starts the process, so that it loads while the caller acquires the lock. A failure is
    /// reported when the process is needed.
    pub(crate) fn start() -> Self {
        Self(spawn().ok())
    }

    /// Returns the process and its socket. Starts another if it is not running.
    pub(super) fn take(mut self) -> io::Result<(Pid, UnixStream)> {
        match self.0.take() {
            Some((pid, socket)) if is_running(pid) => Ok((pid, socket)),
            _ => spawn(),
        }
    }
}

impl Drop for Standby {
    fn drop(&mut self) {
        // An orphan would stay a zombie in a container whose PID 1 does not reap.
        if let Some((pid, _)) = self.0 {
            kill_and_reap(pid);
        }
    }
}

fn spawn() -> io::Result<(Pid, UnixStream)> {
    let (ours, theirs) = UnixStream::pair()?;
    let child = Command::new(platform().executable()?)
        .arg0(OsStr::from_bytes(NAME.to_bytes()))
        .arg(ARGUMENT)
        .stdin(OwnedFd::from(theirs))
        .stdout(Stdio::null())
        .process_group(0)
        .spawn()?;
    Ok((Pid::from_child(&child), ours))
}
