//! Starts the command and its monitor from the supervisor.

use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;

use nix::sys::signal::SigSet;
use rustix::io::{FdFlags, fcntl_setfd};
use rustix::process::Pid;

use super::fork::fork;
use super::ipc::{self, Sender};
use super::launcher::{Launcher, Program};
use super::monitor;
use super::processes::kill_and_reap;
use super::protocol::Report;

/// The launcher and the monitor, before the command starts.
pub(super) struct Forks {
    launcher: Launcher,
    started: Started,
}

/// A running command, and the descriptors that stay open until the supervisor exits.
pub(super) struct Started {
    pub(super) group: Pid,
    pub(super) monitor: Pid,
    _liveness: OwnedFd,
    /// The command may close its copies.
    _holds: Vec<OwnedFd>,
}

impl Forks {
    /// Receives the command from `run`, and forks. The command inherits the hold files if `inherit`
    /// is set, and starts with `signal_mask`.
    pub(super) fn start(hold_files: usize, inherit: bool, signal_mask: SigSet) -> io::Result<Self> {
        let socket = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
        let mut fixed = ipc::receive_fds(&socket)?;
        let argv = ipc::receive_argv(&socket)?;
        drop(socket);
        let holds = fixed.split_off(fixed.len().saturating_sub(hold_files));
        let [stdin, stdout, liveness_reader, liveness_writer] =
            <[OwnedFd; 4]>::try_from(fixed).map_err(|_| rustix::io::Errno::BADF)?;
        for hold in holds.iter().filter(|_| inherit) {
            fcntl_setfd(hold, FdFlags::empty())?;
        }
        let launcher = Launcher::fork(Program {
            argv,
            stdin,
            stdout,
            signal_mask,
        })?;
        let group = launcher.pid;
        let forked = fork(c"hold-monitor", Some(group)).inspect_err(|_| kill_and_reap(group))?;
        let Some(monitor) = forked else {
            drop((launcher, liveness_writer));
            std::process::exit(monitor::main(liveness_reader).is_err().into());
        };
        let started = Started {
            group,
            monitor,
            _liveness: liveness_writer,
            _holds: holds,
        };
        Ok(Self { launcher, started })
    }

    /// Starts the command as the leader of its group.
    pub(super) fn exec(self, reports: &Sender) -> io::Result<Started> {
        let Self { launcher, started } = self;
        reports.send(Report::Monitor(started.monitor.as_raw_nonzero().get()));
        // Report the group first, so that `run` can end the command whenever this process dies.
        reports.send(Report::Started(started.group.as_raw_nonzero().get()));
        launcher.exec().inspect_err(|_| started.kill())?;
        Ok(started)
    }

    /// Ends both processes without starting the command.
    pub(super) fn cancel(self) {
        self.started.kill();
    }
}

impl Started {
    /// Both processes have the hold files, so they must be gone before `run` releases the lock.
    fn kill(&self) {
        kill_and_reap(self.group);
        kill_and_reap(self.monitor);
    }
}
