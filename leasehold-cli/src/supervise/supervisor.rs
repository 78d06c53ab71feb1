//! The supervisor's side.

use std::collections::HashSet;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream as StdStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use clap::Parser;
use rustix::io::{FdFlags, fcntl_setfd};
use rustix::process::{
    Pid, Signal, WaitOptions, WaitStatus, getpgid, getpid, set_child_subreaper, wait,
};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::sleep;

use super::drain::Drain;
use super::ipc::{Received, Sender};
use super::kill_schedule::{STUBBORN, kill_time};
use super::launcher::Launcher;
use super::processes::{
    all_reaped, children, descendants, kill_and_reap, signal_all, signal_group,
};
use super::protocol::{Order, Report};
use super::terminal::Terminal;
use super::{clock, ipc, monitor};
use crate::signals::{SignalSet, catch, terminating};

/// How long the command may take to end when `run` has died; the grace if that is less.
const ORPHAN_GRACE: u64 = 2_000;
/// Timers stop in suspend, so the clock is looked at this often.
const LOOK: u64 = 500;

/// The arguments that `run` passes to the supervisor.
#[derive(Debug, Parser)]
struct Args {
    /// When the lease ends: milliseconds on the clock since boot.
    #[arg(long)]
    deadline: u64,

    /// Milliseconds between TERM and KILL.
    #[arg(long)]
    grace: u64,

    /// The process group of `run`, if there is a terminal.
    #[arg(long)]
    terminal_of: Option<i32>,

    /// Whether the command gets the terminal's foreground at once.
    #[arg(long)]
    foreground: bool,

    /// The number of hold files that the command inherits.
    #[arg(long)]
    hold_files: usize,
}

/// Supervises one command, from its start until it has ended.
pub(super) fn main() -> io::Result<()> {
    let args = Args::try_parse_from(std::env::args_os().skip(1))
        .map_err(|error| io::Error::other(error.kind().to_string()))?;
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?
        .block_on(supervise(args))
}

async fn supervise(args: Args) -> io::Result<()> {
    // A service manager may signal everybody; we must outlive the command.
    let signalled = Arc::new(AtomicBool::new(false));
    for number in terminating() {
        signal_hook::flag::register(number, Arc::clone(&signalled))?;
    }
    let _caught = catch(&[SignalKind::user_defined1(), SignalKind::user_defined2()])?;
    let mut children = signal(SignalKind::child())?;
    set_child_subreaper(Some(getpid()))?;

    let socket = StdStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    let given = Given::receive(&socket, args.hold_files)?;
    let owner = args.terminal_of.and_then(Pid::from_raw);
    // A terminal that hung up meanwhile asks for no manners.
    let terminal = owner.and_then(|owner| Terminal::new(owner).ok());
    let (orders, reports) = ipc::split(socket)?;

    if clock::now().saturating_add(args.grace) >= args.deadline {
        reports.send(Report::Ending);
        reports.send(Report::Signaled(Signal::TERM.as_raw()));
        return Ok(());
    }
    let started = match given.start(&reports) {
        Ok(started) => started,
        Err(error) => {
            let invalid = rustix::io::Errno::INVAL.raw_os_error();
            reports.send(Report::Failed(error.raw_os_error().unwrap_or(invalid)));
            return Ok(());
        }
    };
    reports.send(Report::Started(started.group.as_raw_nonzero().get()));
    let mut supervisor = Supervisor {
        group: started.group,
        monitor: Some(started.monitor),
        terminal,
        reports,
        deadline: args.deadline,
        grace: args.grace,
        signalled,
        forwarded: SignalSet::default(),
        stopped: false,
        ended: None,
        drain: None,
        ending: None,
    };
    if args.foreground {
        supervisor.obey(Order::Continue { foreground: true });
    }
    let mut orders = Some(orders);
    while !supervisor.is_done() {
        tokio::select! {
            biased;
            order = next(&mut orders) => match order {
                Some(line) => line.parse().into_iter().for_each(|order| supervisor.obey(order)),
                None => supervisor.orphaned(),
            },
            _ = children.recv() => {}
            () = sleep(supervisor.nap()) => {}
        }
        supervisor.reap();
        supervisor.keep_time();
        supervisor.poll_drain();
    }
    supervisor.leave();
    Ok(())
}

/// The next order. None once, when `run` has died; after that there are no more.
async fn next(orders: &mut Option<Received>) -> Option<String> {
    let Some(lines) = orders else {
        return std::future::pending().await;
    };
    let line = lines.next_line().await.ok().flatten();
    if line.is_none() {
        *orders = None;
    }
    line
}

/// What `run` hands over for the command.
struct Given {
    stdin: OwnedFd,
    stdout: OwnedFd,
    argv_file: OwnedFd,
    liveness_reader: OwnedFd,
    liveness_writer: OwnedFd,
    holds: Vec<OwnedFd>,
}

/// A running command, and the descriptors that stay open until the supervisor exits.
struct Started {
    group: Pid,
    monitor: Pid,
    _liveness: OwnedFd,
    /// The command may close its copies.
    _holds: Vec<OwnedFd>,
}

impl Given {
    fn receive(socket: &StdStream, hold_files: usize) -> io::Result<Self> {
        let mut given = ipc::receive(socket)?.into_iter();
        let fixed: Vec<_> = given.by_ref().take(5).collect();
        let Ok([stdin, stdout, argv_file, liveness_reader, liveness_writer]) =
            <[OwnedFd; 5]>::try_from(fixed)
        else {
            return Err(io::Error::other(
                "the parent process passed too few file descriptors",
            ));
        };
        let holds: Vec<_> = given.collect();
        if holds.len() != hold_files {
            return Err(io::Error::other(
                "the parent process did not pass one file descriptor per local lock",
            ));
        }
        Ok(Self {
            stdin,
            stdout,
            argv_file,
            liveness_reader,
            liveness_writer,
            holds,
        })
    }

    /// Starts the command as the leader of a new group.
    fn start(self, reports: &Sender) -> io::Result<Started> {
        for hold in &self.holds {
            fcntl_setfd(hold, FdFlags::empty())?;
        }
        let launcher = Launcher::spawn(self.stdout)?;
        let group = launcher.pid;
        let monitor =
            monitor::spawn(group, self.liveness_reader).inspect_err(|_| kill_and_reap(group))?;
        reports.send(Report::Monitor(monitor.as_raw_nonzero().get()));
        // Both have inherited the hold files, so they must be gone before `run` releases the lock.
        launcher.exec(self.argv_file, self.stdin).inspect_err(|_| {
            kill_and_reap(group);
            kill_and_reap(monitor);
        })?;
        Ok(Started {
            group,
            monitor,
            _liveness: self.liveness_writer,
            _holds: self.holds,
        })
    }
}

struct Supervisor {
    /// The command's process number, and that of its group.
    group: Pid,
    /// The monitor, until it is reaped.
    monitor: Option<Pid>,
    terminal: Option<Terminal>,
    reports: Sender,
    deadline: u64,
    grace: u64,
    /// Whether this process has received a terminating signal.
    signalled: Arc<AtomicBool>,
    /// The signals that `run` has forwarded.
    forwarded: SignalSet,
    /// Whether `run` has been told of a stop and has not yet continued the command.
    stopped: bool,
    /// How the command ended, if it has.
    ended: Option<Report>,
    /// Set if the command exited after a signal.
    drain: Option<Drain>,
    ending: Option<Ending>,
}

/// TERM was sent.
struct Ending {
    kill_at: u64,
    gave_up: bool,
}

impl Supervisor {
    fn obey(&mut self, order: Order) {
        match order {
            Order::Lease(deadline) => self.deadline = self.deadline.max(deadline),
            Order::Lost => self.end(clock::now() + self.grace),
            Order::Signal(number) => {
                if let Some(signal) = Signal::from_named_raw(number) {
                    self.forward(signal);
                }
            }
            Order::Continue { foreground } => {
                self.stopped = false;
                let Some(group) = self.living_group() else {
                    return;
                };
                if let Some(terminal) = self.terminal.as_mut().filter(|_| foreground) {
                    terminal.lend(group);
                }
                signal_group(group, Signal::CONT);
            }
        }
    }

    /// Signals the command's group or, once the command has exited, the groups of its orphans.
    fn forward(&mut self, signal: Signal) {
        self.forwarded = self.forwarded | signal.into();
        let groups = match self.ended {
            None => HashSet::from([self.group]),
            Some(_) => children().into_iter().map(|(_, group)| group).collect(),
        };
        for group in groups {
            signal_group(group, signal);
        }
    }

    fn orphaned(&mut self) {
        self.end(clock::now() + self.grace.min(ORPHAN_GRACE));
    }

    /// Asks everything to end, and plans to kill it then, or when the lease is nearly over.
    fn end(&mut self, kill_at: u64) {
        let kill_at = kill_time(kill_at, self.deadline, self.grace).max(clock::now());
        if let Some(ending) = &mut self.ending {
            ending.kill_at = ending.kill_at.min(kill_at);
            return;
        }
        self.ending = Some(Ending {
            kill_at,
            gave_up: false,
        });
        signal_all(self.living_group(), Signal::TERM);
        // What is stopped does not hear.
        signal_all(self.living_group(), Signal::CONT);
    }

    /// The group, while its number cannot be another's. Its later members are descendants anyway.
    fn living_group(&self) -> Option<Pid> {
        (self.ended.is_none() || self.monitor.is_some()).then_some(self.group)
    }

    /// Does what is due by the clock.
    fn keep_time(&mut self) {
        let now = clock::now();
        let expiring = now.saturating_add(self.grace) >= self.deadline;
        if expiring && self.ending.is_none() && !self.is_done() {
            self.reports.send(Report::Ending);
            self.end(self.deadline);
            return;
        }
        let group = self.living_group();
        if let Some(ending) = self.ending.as_mut().filter(|ending| now >= ending.kill_at) {
            signal_all(group, Signal::KILL);
            ending.gave_up = now >= ending.kill_at.saturating_add(STUBBORN);
        }
    }

    /// Collects children that ended or stopped, adopted ones as well.
    fn reap(&mut self) {
        let options = WaitOptions::NOHANG | WaitOptions::UNTRACED;
        while let Ok(Some((pid, status))) = wait(options) {
            if let Some(signal) = status.stopping_signal() {
                self.on_stop(pid, signal);
            } else if pid == self.group && self.ended.is_none() {
                self.on_exit(status);
            } else if Some(pid) == self.monitor {
                self.monitor = None;
            }
        }
    }

    /// Reports a stop of the command or, during a drain, the first stop in its group.
    fn on_stop(&mut self, pid: Pid, signal: i32) {
        let orphan = self.drain.is_some() && !self.stopped && getpgid(Some(pid)) == Ok(self.group);
        if pid == self.group || orphan {
            if let Some(terminal) = &mut self.terminal {
                terminal.take_back();
            }
            self.stopped = true;
            self.reports.send(Report::Stopped(signal));
        }
    }

    /// Records the command's exit, and starts a drain unless the command ended by itself.
    fn on_exit(&mut self, status: WaitStatus) {
        let killed = status.terminating_signal().map(Report::Signaled);
        self.ended = status.exit_status().map(Report::Exited).or(killed);
        let observed = self.monitor.map(SignalSet::pending_for).unwrap_or_default();
        let received = (self.forwarded | observed).only_terminating();
        // A wrapper that alone received HUP, INT, QUIT or TERM reports it as 128 plus its number.
        let trapped = matches!(status.exit_status(), Some(129..=131 | 143));
        if killed.is_some()
            || trapped
            || !received.is_empty()
            || self.signalled.load(Ordering::SeqCst)
        {
            self.drain = Some(Drain::new(self.group, received));
            if let Some(group) = self.living_group() {
                // A stopped process cannot handle the signal.
                signal_group(group, Signal::CONT);
            }
        }
    }

    fn poll_drain(&mut self) {
        let (Some(drain), None) = (&mut self.drain, &self.ending) else {
            return;
        };
        drain.terminate_orphans();
        if drain.take_notice()
            && let Some(pid) = descendants(self.monitor).first()
        {
            self.reports
                .send(Report::Draining(pid.as_raw_nonzero().get()));
        }
    }

    /// Background children of a command that ended by itself are left alone, as a shell does.
    fn is_done(&mut self) -> bool {
        match &self.ending {
            None if self.drain.is_none() => self.ended.is_some(),
            Some(ending) if ending.gave_up => true,
            _ => self.ended.is_some() && all_reaped(&mut self.monitor),
        }
    }

    fn leave(mut self) {
        if let Some(terminal) = &mut self.terminal {
            terminal.take_back();
        }
        if let Some(monitor) = self.monitor {
            kill_and_reap(monitor);
        }
        let left = descendants(None).len();
        if self.ending.is_some() && left > 0 {
            let left = i32::try_from(left).unwrap_or(i32::MAX);
            self.reports.send(Report::Stuck(left));
        }
        if let Some(ended) = self.ended {
            self.reports.send(ended);
        }
    }

    fn nap(&self) -> Duration {
        let due = match &self.ending {
            Some(_) => 10,
            None => self
                .deadline
                .saturating_sub(self.grace)
                .saturating_sub(clock::now())
                .clamp(1, LOOK),
        };
        Duration::from_millis(due)
    }
}
