//! What the monitor and the supervisor have in common: their context, and how they wait.

use std::ffi::CStr;
use std::io::{self, Read};
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;

use nix::poll::{PollFd, PollFlags, poll};
use nix::sys::signal::SigSet;

use super::launcher::Program;
use super::protocol::{Report, State};
use crate::platform::{platform, sys};

/// The longest sleep between clock checks. Timers do not advance during system suspend.
const MAX_SLEEP_MS: u16 = 500;

/// What both processes inherit from `run`.
pub(super) struct Context<'a> {
    pub(super) program: Program,
    /// The lock names, for use in a message.
    pub(super) names: &'a str,
    pub(super) state: &'a State,
    /// `run` never writes to this socket, so it becomes readable when `run` dies.
    pub(super) reports: UnixStream,
    pub(super) instruction_reader: UnixStream,
    pub(super) instruction_writer: &'a UnixStream,
}

impl Context<'_> {
    pub(super) fn report(&self, report: Report) {
        report.send(&self.reports);
    }

    /// Reports that a process could not be created, so that nothing runs.
    pub(super) fn report_failure(&self, error: &io::Error) {
        self.report(Report::SetupFailed(
            error.raw_os_error().unwrap_or(libc::EINVAL),
        ));
        self.report(Report::Finished(0));
    }
}

/// The calling process. It blocks all signals outside these methods.
pub(super) struct Helper {
    signals: UnixStream,
    pub(super) run_has_died: bool,
}

impl Helper {
    /// `name` replaces the process name and the command line, so that a pattern for `leasehold` or
    /// for the command does not select this process.
    pub(super) fn start(name: &CStr) -> io::Result<Self> {
        platform().set_process_name(name);
        sys::set_command_line(name);
        platform().adopt_orphans(true)?;
        Ok(Self {
            signals: sys::signal_socket()?,
            run_has_died: false,
        })
    }

    /// Waits up to `millis` for a signal, for the death of `run`, or for data on `socket`.
    pub(super) fn wait(&mut self, context: &Context<'_>, socket: Option<&UnixStream>, millis: u64) {
        let run = (!self.run_has_died).then_some(&context.reports);
        let sockets = [run, Some(&self.signals), socket].into_iter().flatten();
        let mut polled = Vec::from_iter(sockets.map(|s| PollFd::new(s.as_fd(), PollFlags::POLLIN)));
        let timeout = MAX_SLEEP_MS.min(millis.try_into().unwrap_or(u16::MAX));
        let _ = with_signals(|| poll(&mut polled, timeout));
        self.run_has_died |= polled[0].any() == Some(true);
    }

    /// Returns the signals that have arrived. This includes `SIGCHLD`, so check for exited
    /// children between this call and the next wait.
    pub(super) fn take_signals(&self) -> impl Iterator<Item = i32> + use<> {
        let mut numbers = [0; 512];
        let count = with_signals(|| (&self.signals).read(&mut numbers)).unwrap_or(0);
        numbers.into_iter().take(count).map(i32::from)
    }
}

fn with_signals<T>(call: impl FnOnce() -> T) -> T {
    let _ = SigSet::empty().thread_set_mask();
    let result = call();
    let _ = SigSet::all().thread_set_mask();
    result
}
