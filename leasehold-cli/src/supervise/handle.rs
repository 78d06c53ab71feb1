//! Controls the supervisor from `run`.

use std::collections::BTreeMap;
use std::ffi::{CString, OsStr, OsString};
use std::fs::File;
use std::io::{self, PipeWriter};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::time::Duration;

use leasehold::Lease;
use rustix::io::{FdFlags, fcntl_setfd};
use rustix::process::{Pid, Signal, kill_process};
use tokio::signal::unix::{self, SignalKind};
use tokio::time::{sleep, timeout};

use super::assignment::{Assignment, Settings};
use super::ipc::{Receiver, Sender};
use super::kill_schedule::{KILL_TIMEOUT_MS, kill_time};
use super::processes::{Descendants, is_running, reap_exited};
use super::protocol::{Instruction, Report};
use super::standby::Standby;
use super::{clock, ipc, terminal};
use crate::platform::platform;

/// How often to check whether processes have exited.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The command to supervise, and its lease.
#[derive(Debug)]
pub(crate) struct Job<'a> {
    pub(crate) command: &'a [OsString],
    pub(crate) lease: &'a Lease,
    pub(crate) grace: Duration,
    pub(crate) hold_files: Vec<File>,
    /// Whether the command gets copies of the hold files. The supervisor always has them.
    pub(crate) inherit_hold_files: bool,
    /// The variables to set for the command. `None` unsets one.
    pub(crate) environment: Vec<(&'static str, Option<OsString>)>,
}

/// A running supervisor. If this process dies, the supervisor terminates the command.
#[derive(Debug)]
pub(crate) struct SupervisorHandle {
    /// The supervisor, until it is reaped.
    pid: Option<Pid>,
    sigchld: unix::Signal,
    reports: Receiver,
    instructions: Sender,
    group: Option<Pid>,
    monitor: Option<Pid>,
    /// The monitor kills the command's descendants once this and the supervisor's copy are closed.
    _liveness: PipeWriter,
    /// The last deadline that the supervisor was sent.
    sent_deadline: u64,
    in_foreground: bool,
}

impl SupervisorHandle {
    /// Makes the supervisor start the command.
    pub(crate) fn start(standby: Standby, job: Job<'_>) -> io::Result<Self> {
        // If the supervisor is killed, the command becomes our child.
        platform().adopt_orphans(true)?;
        let sigchld = unix::signal(SignalKind::child())?;
        for hold_file in &job.hold_files {
            // The file is passed over the socket, so a new supervisor must not inherit it too.
            fcntl_setfd(hold_file, FdFlags::CLOEXEC)?;
        }
        let job_control = terminal::foreground_state();
        let in_foreground = job_control.is_some_and(|(_, foreground)| foreground)
            && terminal::starts_in_foreground();
        let deadline = deadline(job.lease);
        let (liveness_reader, liveness_writer) = io::pipe()?;
        let argv = job.command.iter().map(|arg| CString::new(arg.as_bytes()));
        let assignment = Assignment {
            settings: Settings {
                deadline,
                grace: clock::millis(job.grace).max(1),
                terminal_of: job_control.map(|(group, _)| group),
                foreground: in_foreground,
                inherit_holds: job.inherit_hold_files,
            },
            argv: argv.collect::<Result<_, _>>()?,
            environment: environment(job.environment)?,
            stdin: io::stdin().as_fd().try_clone_to_owned()?,
            stdout: io::stdout().as_fd().try_clone_to_owned()?,
            liveness_reader: liveness_reader.into(),
            liveness_writer: liveness_writer.try_clone()?.into(),
            holds: job.hold_files.into_iter().map(OwnedFd::from).collect(),
        };
        let (pid, socket) = standby.take()?;
        // If the supervisor has just died, the missing report shows that.
        if let Err(error) = assignment.send(&socket)
            && error.kind() != io::ErrorKind::BrokenPipe
        {
            return Err(error);
        }
        let (reports, instructions) = ipc::split(socket)?;
        Ok(Self {
            pid: Some(pid),
            sigchld,
            reports,
            instructions,
            group: None,
            monitor: None,
            _liveness: liveness_writer,
            sent_deadline: deadline,
            in_foreground,
        })
    }

    /// Returns the next report, or `None` once the supervisor has exited. Cancel safe.
    pub(crate) async fn next(&mut self) -> Option<Report> {
        loop {
            let line = self.reports.next_line().await.ok().flatten()?;
            let Ok(report) = line.parse() else { continue };
            match report {
                Report::Monitor(pid) => self.monitor = Pid::from_raw(pid),
                Report::Started(pid) => self.group = Pid::from_raw(pid),
                Report::Stopped(_) => self.in_foreground = false,
                _ => {}
            }
            return Some(report);
        }
    }

    /// Sends `instruction` without blocking, and returns whether it was written. A supervisor that
    /// misses it still enforces the last deadline it received.
    pub(crate) fn send(&mut self, instruction: Instruction) -> bool {
        if let Instruction::Continue { foreground } = instruction {
            self.in_foreground |= foreground;
        }
        self.instructions.send(instruction)
    }

    /// Returns `true` if the command's group has the terminal's foreground, or had it at exit.
    pub(crate) fn in_foreground(&self) -> bool {
        self.in_foreground
    }

    /// Resumes the supervisor in case it was stopped, and sends the deadline if the lease has been
    /// extended.
    pub(crate) fn sync_deadline(&mut self, lease: &Lease) {
        if let Some(pid) = self.pid {
            let _ = kill_process(pid, Signal::CONT);
        }
        let deadline = deadline(lease);
        // A smaller difference is rounding error, not a renewal.
        if deadline > self.sent_deadline + 2 && self.send(Instruction::Lease(deadline)) {
            self.sent_deadline = deadline;
        }
    }

    /// Waits until the supervisor has exited, which closes its file descriptors.
    pub(crate) async fn wait(&mut self) {
        while self.pid.is_some_and(is_running) {
            // The signal never arrives if the parent process left it blocked.
            let _ = timeout(POLL_INTERVAL, self.sigchld.recv()).await;
        }
        self.pid = None;
    }

    /// Terminates the command after the supervisor was killed, before the lease expires. Returns
    /// the number of processes that could not be killed.
    ///
    /// Children that this process had before it executed `leasehold` are terminated too. They
    /// cannot be distinguished from the command's processes, which must not outlive the lock.
    pub(crate) async fn terminate_orphans(mut self, grace: Duration, lease: &Lease) -> usize {
        let mut group = self.group;
        self.wait().await;
        let mut descendants = Descendants::new(group, self.monitor);
        let grace = clock::millis(grace);
        let start = clock::now();
        let kill_at = kill_time(start.saturating_add(grace), deadline(lease), grace).max(start);
        descendants.signal(group, Signal::TERM);
        descendants.signal(group, Signal::CONT);
        loop {
            let now = clock::now();
            reap_exited();
            if descendants.all_reaped() {
                return 0;
            }
            if now >= kill_at.saturating_add(KILL_TIMEOUT_MS) {
                // A scan can miss the processes that remain.
                return descendants.scan().len().max(1);
            }
            if now >= kill_at {
                // Once its members are reaped, the group's id may be reused.
                descendants.signal(group.take(), Signal::KILL);
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// Returns the environment of this process with `changes`, as `NAME=value` pairs.
fn environment(changes: Vec<(&str, Option<OsString>)>) -> io::Result<Vec<CString>> {
    let mut variables = BTreeMap::from_iter(std::env::vars_os());
    for (name, value) in changes {
        match value {
            Some(value) => variables.insert(name.into(), value),
            None => variables.remove(OsStr::new(name)),
        };
    }
    let pair = |(name, value): (OsString, OsString)| {
        Ok(CString::new(
            [name.as_bytes(), b"=", value.as_bytes()].concat(),
        )?)
    };
    variables.into_iter().map(pair).collect()
}

/// Returns when the lease expires, on the shared clock. Reads the clock first, so that a delay
/// makes the result early instead of late.
fn deadline(lease: &Lease) -> u64 {
    let now = clock::now();
    now.saturating_add(clock::millis(lease.remaining()))
}
