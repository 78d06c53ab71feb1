//! Starts and controls the supervisor from `run`.

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io::{self, PipeWriter};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::UnixStream as StdStream;
use std::process::Stdio;
use std::time::Duration;

use leasehold::Lease;
use rustix::io::{FdFlags, fcntl_setfd};
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::{Child, Command};
use tokio::time::sleep;

use super::ipc::{Receiver, Sender};
use super::kill_schedule::{KILL_TIMEOUT_MS, kill_time};
use super::processes::{Descendants, reap_exited};
use super::protocol::{Instruction, Report};
use super::{SUPERVISOR_ARGUMENT, SUPERVISOR_NAME, clock, ipc, terminal};
use crate::platform::platform;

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
    child: Child,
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
    /// Starts the supervisor, which starts the command.
    pub(crate) fn start(job: Job<'_>) -> io::Result<Self> {
        // If the supervisor is killed, the command becomes our child.
        platform().adopt_orphans(true)?;
        let (ours, theirs) = StdStream::pair()?;
        let (stdin, stdout) = (io::stdin(), io::stdout());
        for hold_file in &job.hold_files {
            // The file is passed over the socket. If it were also inherited, the command would have
            // two copies.
            fcntl_setfd(hold_file, FdFlags::CLOEXEC)?;
        }
        let (liveness_reader, liveness_writer) = io::pipe()?;
        let mut descriptors = vec![
            stdin.as_fd(),
            stdout.as_fd(),
            liveness_reader.as_fd(),
            liveness_writer.as_fd(),
        ];
        descriptors.extend(job.hold_files.iter().map(AsFd::as_fd));
        ipc::send_fds(&ours, &descriptors)?;

        let deadline = deadline(job.lease);
        let mut command = Command::new(platform().executable()?);
        command
            .arg0(OsStr::from_bytes(SUPERVISOR_NAME.to_bytes()))
            .arg(SUPERVISOR_ARGUMENT)
            .arg(format!("--deadline={deadline}"))
            .arg(format!("--grace={}", clock::millis(job.grace).max(1)));
        let job_control = terminal::foreground_state();
        let in_foreground = job_control.is_some_and(|(_, foreground)| foreground)
            && terminal::starts_in_foreground();
        if let Some((group, _)) = job_control {
            command.arg(format!("--terminal-of={}", group.as_raw_nonzero()));
        }
        command.args(in_foreground.then_some("--foreground"));
        command.arg(format!("--hold-files={}", job.hold_files.len()));
        command.args(job.inherit_hold_files.then_some("--inherit"));
        for (name, value) in job.environment {
            match value {
                Some(value) => command.env(name, value),
                None => command.env_remove(name),
            };
        }
        let child = command
            .stdin(OwnedFd::from(theirs))
            .stdout(Stdio::null())
            .process_group(0)
            .spawn()?;
        // Close our copy of the supervisor's end, so that the write fails if the supervisor dies.
        drop(command);
        // The missing report shows such a failure.
        let _ = ipc::send_argv(&ours, job.command);
        let (reports, instructions) = ipc::split(ours)?;
        Ok(Self {
            child,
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
        let pid = self.child.id().and_then(|pid| i32::try_from(pid).ok());
        if let Some(pid) = pid.and_then(Pid::from_raw) {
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
        let _ = self.child.wait().await;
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
                return descendants.scan().len();
            }
            if now >= kill_at {
                // Once its members are reaped, the group's id may be reused.
                descendants.signal(group.take(), Signal::KILL);
            }
            sleep(Duration::from_millis(10)).await;
        }
    }
}

/// Returns when the lease expires, on the shared clock. Reads the clock first, so that a delay
/// makes the result early instead of late.
fn deadline(lease: &Lease) -> u64 {
    let now = clock::now();
    now.saturating_add(clock::millis(lease.remaining()))
}
