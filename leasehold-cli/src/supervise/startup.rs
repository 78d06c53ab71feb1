//! Starts the command and its monitor from the supervisor.

use std::io;
use std::os::fd::OwnedFd;

use nix::sys::signal::SigSet;
use rustix::io::{FdFlags, fcntl_setfd};
use rustix::process::Pid;

use super::assignment::Assignment;
use super::fork::fork;
use super::ipc::Sender;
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
    /// Forks both processes. The command will start with `signal_mask`.
    pub(super) fn start(assignment: Assignment, signal_mask: SigSet) -> io::Result<Self> {
        let Assignment {
            settings,
            argv,
            environment,
            stdin,
            stdout,
            liveness_reader,
            liveness_writer,
            holds,
        } = assignment;
        for hold in holds.iter().filter(|_| settings.inherit_holds) {
            fcntl_setfd(hold, FdFlags::empty())?;
        }
        let marker = monitor::marker(&environment);
        let launcher = Launcher::fork(Program {
            argv,
            environment,
            stdin,
            stdout,
            signal_mask,
        })?;
        let group = launcher.pid;
        let forked = fork(c"hold-monitor", Some(group)).inspect_err(|_| kill_and_reap(group))?;
        let Some(monitor) = forked else {
            drop((launcher, liveness_writer));
            std::process::exit(monitor::main(liveness_reader, marker).is_err().into());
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
