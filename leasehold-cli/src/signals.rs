//! Signal handling for the subcommands and the supervisor.

use std::future::poll_fn;
use std::io;
use std::ops::BitOr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};
use std::task::Poll;

use rustix::process::{Pid, getpid};
use signal_hook::flag::register_conditional_shutdown;
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::platform::platform;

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

/// The forwarded signals that this process inherited as ignored.
static IGNORED: LazyLock<SignalSet> = LazyLock::new(|| {
    SignalSet(platform().ignored_signals(&FORWARDED.map(|kind| kind.as_raw_value())))
});

/// Whether a terminating signal ends PID 1 at once. [`Signals::listen`] clears it.
static EXITS_ON_SIGNAL: LazyLock<Arc<AtomicBool>> = LazyLock::new(|| Arc::new(true.into()));

/// Returns `true` if this process is PID 1, as in a container.
pub(crate) fn is_init() -> bool {
    getpid().is_init()
}

/// As PID 1, exits with 128+N on a terminating signal, until [`Signals::listen`] takes over.
///
/// The kernel discards a signal for PID 1 unless the process has a handler for it.
pub(crate) fn emulate_defaults_if_init() {
    if is_init() {
        for number in terminating() {
            // This fails only for a signal that cannot be caught.
            let _ = register_conditional_shutdown(number, 128 + number, EXITS_ON_SIGNAL.clone());
        }
    }
}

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
        EXITS_ON_SIGNAL.store(false, Ordering::SeqCst);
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
    kinds
        .iter()
        .map(|kind| (kind.as_raw_value(), *kind))
        .filter(|(number, _)| !IGNORED.contains(SignalSet::of(*number)))
        .map(|(number, kind)| Ok((number, signal(kind)?)))
        .collect()
}

/// Returns the terminating signals that this process does not ignore.
pub(crate) fn terminating() -> impl Iterator<Item = i32> {
    let numbers = TERMINATING.iter().map(SignalKind::as_raw_value);
    numbers.filter(|&number| !IGNORED.contains(SignalSet::of(number)))
}

/// A signal mask: bit n - 1 stands for signal n.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SignalSet(u64);

impl SignalSet {
    pub(crate) fn ignored_by(pid: Pid) -> Self {
        Self(platform().signals_ignored_by(pid))
    }

    pub(crate) fn pending_for(pid: Pid) -> Self {
        Self(platform().signals_pending_for(pid))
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
