//! Signal handling for `run` and its supervisor.

use std::fmt::Display;
use std::future::poll_fn;
use std::io;
use std::ops::BitOr;
use std::task::Poll;

use rustix::process::Pid;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// The signals that are forwarded to the command. Before it starts, all but `SIGWINCH` cancel the
/// wait for the lock.
const FORWARDED: [SignalKind; 7] = [
    SignalKind::terminate(),
    SignalKind::interrupt(),
    SignalKind::hangup(),
    SignalKind::quit(),
    SignalKind::user_defined1(),
    SignalKind::user_defined2(),
    SignalKind::window_change(),
];

/// The signals that request termination.
const TERMINATING: [SignalKind; 4] = [
    SignalKind::terminate(),
    SignalKind::interrupt(),
    SignalKind::hangup(),
    SignalKind::quit(),
];

/// Receives the signals that are delivered to this process after [`Signals::listen`].
#[derive(Debug)]
pub(crate) struct Signals {
    forwarded: Vec<(i32, Signal)>,
    continued: Signal,
}

impl Signals {
    /// Installs handlers for `SIGCONT` and for the forwarded signals that are not ignored.
    pub(crate) fn listen() -> io::Result<Self> {
        let forwarded = catch(&FORWARDED)?;
        let sigcont = rustix::process::Signal::CONT.as_raw();
        Ok(Self {
            forwarded,
            continued: signal(SignalKind::from_raw(sigcont))?,
        })
    }

    /// Waits for the next signal. Cancel safe.
    pub(crate) async fn next(&mut self) -> Caught {
        poll_fn(|cx| {
            // Poll `SIGCONT` first, so that the command is resumed before it receives the signals
            // that arrived while it was stopped.
            if self.continued.poll_recv(cx).is_ready() {
                return Poll::Ready(Caught::Continued);
            }
            for (number, signal) in &mut self.forwarded {
                if signal.poll_recv(cx).is_ready() {
                    return Poll::Ready(Caught::Forward(*number));
                }
            }
            Poll::Pending
        })
        .await
    }

    /// Waits for `SIGCONT`. Cancel safe.
    pub(crate) async fn continued(&mut self) {
        self.continued.recv().await;
    }

    /// Waits for a signal that cancels a wait, and returns its number. Cancel safe.
    pub(crate) async fn interrupted(&mut self) -> i32 {
        let sigwinch = SignalKind::window_change().as_raw_value();
        loop {
            match self.next().await {
                Caught::Forward(number) if number != sigwinch => return number,
                Caught::Forward(_) | Caught::Continued => {}
            }
        }
    }
}

/// Returns `true` for `SIGTERM`, `SIGINT`, `SIGHUP` and `SIGQUIT`.
pub(crate) fn is_terminating(number: i32) -> bool {
    TERMINATING.contains(&SignalKind::from_raw(number))
}

/// A signal that this process received.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Caught {
    /// `SIGCONT`.
    Continued,
    /// A signal to forward to the command.
    Forward(i32),
}

/// Installs handlers for `kinds`, and returns each stream with its signal number.
///
/// Skips ignored signals, such as `SIGHUP` under nohup(1). Exec resets a caught signal to its
/// default action, so the command would no longer ignore it.
pub(crate) fn catch(kinds: &[SignalKind]) -> io::Result<Vec<(i32, Signal)>> {
    let ignored = ignored();
    kinds
        .iter()
        .map(|kind| (kind.as_raw_value(), *kind))
        .filter(|(number, _)| !ignored.contains(SignalSet::of(*number)))
        .map(|(number, kind)| Ok((number, signal(kind)?)))
        .collect()
}

/// Returns the terminating signals that this process does not ignore.
pub(crate) fn terminating() -> impl Iterator<Item = i32> {
    let ignored = ignored();
    let numbers = TERMINATING.iter().map(SignalKind::as_raw_value);
    numbers.filter(move |&number| !ignored.contains(SignalSet::of(number)))
}

fn ignored() -> SignalSet {
    SignalSet::read("self", "SigIgn:")
}

/// A signal mask as in `/proc/PID/status`: bit n - 1 stands for signal n.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SignalSet(u64);

impl SignalSet {
    pub(crate) fn ignored_by(pid: Pid) -> Self {
        Self::read(pid.as_raw_nonzero(), "SigIgn:")
    }

    pub(crate) fn pending_for(pid: Pid) -> Self {
        Self::read(pid.as_raw_nonzero(), "ShdPnd:")
    }

    /// Returns the intersection with [`terminating`].
    pub(crate) fn only_terminating(self) -> Self {
        let mask = terminating().map(Self::of).fold(Self(0), BitOr::bitor);
        Self(self.0 & mask.0)
    }

    pub(crate) fn contains(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }

    pub(crate) fn is_empty(self) -> bool {
        self.0 == 0
    }

    fn of(number: i32) -> Self {
        Self(1 << (number - 1))
    }

    /// Returns the empty set if the process is gone.
    fn read(process: impl Display, label: &str) -> Self {
        let status = std::fs::read(format!("/proc/{process}/status")).unwrap_or_default();
        String::from_utf8_lossy(&status)
            .lines()
            .find_map(|line| line.strip_prefix(label))
            .and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok())
            .map_or(Self(0), Self)
    }
}

impl From<rustix::process::Signal> for SignalSet {
    fn from(signal: rustix::process::Signal) -> Self {
        Self::of(signal.as_raw())
    }
}

impl BitOr for SignalSet {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}
