//! The signals that `run` and its supervisor do not die of.

use std::fmt::Display;
use std::future::poll_fn;
use std::io;
use std::ops::BitOr;
use std::task::Poll;

use rustix::process::Pid;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Signals that are passed to the command; before there is one, all but the last end the wait.
const PASSED: [SignalKind; 7] = [
    SignalKind::terminate(),
    SignalKind::interrupt(),
    SignalKind::hangup(),
    SignalKind::quit(),
    SignalKind::user_defined1(),
    SignalKind::user_defined2(),
    SignalKind::window_change(),
];

/// The signals that ask a program to exit.
const TERMINATING: [SignalKind; 4] = [
    SignalKind::terminate(),
    SignalKind::interrupt(),
    SignalKind::hangup(),
    SignalKind::quit(),
];

/// The signals that reach this process, from the moment that this is made.
#[derive(Debug)]
pub(crate) struct Signals {
    passed: Vec<(i32, Signal)>,
    continued: Signal,
}

impl Signals {
    /// Catches what is not ignored.
    pub(crate) fn listen() -> io::Result<Self> {
        let passed = catch(&PASSED)?;
        let sigcont = rustix::process::Signal::CONT.as_raw();
        Ok(Self {
            passed,
            continued: signal(SignalKind::from_raw(sigcont))?,
        })
    }

    /// What arrives next. Cancel safe.
    pub(crate) async fn next(&mut self) -> Caught {
        poll_fn(|cx| {
            // First, so that a command is continued before it gets what came meanwhile.
            if self.continued.poll_recv(cx).is_ready() {
                return Poll::Ready(Caught::Continued);
            }
            for (number, signal) in &mut self.passed {
                if signal.poll_recv(cx).is_ready() {
                    return Poll::Ready(Caught::Passed(*number));
                }
            }
            Poll::Pending
        })
        .await
    }

    /// Returns when this process was stopped and goes on. Cancel safe.
    pub(crate) async fn continued(&mut self) {
        self.continued.recv().await;
    }

    /// The next signal that asks this process to end. Cancel safe.
    pub(crate) async fn end(&mut self) -> i32 {
        let harmless = SignalKind::window_change().as_raw_value();
        loop {
            match self.next().await {
                Caught::Passed(number) if number != harmless => return number,
                Caught::Passed(_) | Caught::Continued => {}
            }
        }
    }
}

/// Whether this signal is one by which people and service managers end a program.
pub(crate) fn asks_to_end(number: i32) -> bool {
    TERMINATING.contains(&SignalKind::from_raw(number))
}

/// What arrived.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Caught {
    /// We were stopped, and go on.
    Continued,
    /// A signal for the command.
    Passed(i32),
}

/// Catches these signals, each with its number.
///
/// What this process was told to ignore, as by nohup(1), stays ignored, also for the command: what
/// is caught would be back at its default there.
pub(crate) fn catch(kinds: &[SignalKind]) -> io::Result<Vec<(i32, Signal)>> {
    let ignored = ignored();
    kinds
        .iter()
        .map(|kind| (kind.as_raw_value(), *kind))
        .filter(|(number, _)| !ignored.contains(SignalSet::of(*number)))
        .map(|(number, kind)| Ok((number, signal(kind)?)))
        .collect()
}

/// The terminating signals that this process does not ignore.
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

    /// The intersection with [`terminating`].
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
