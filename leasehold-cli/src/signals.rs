//! Signal handling for the subcommands.

use std::io;
use std::sync::Arc;

use libc::{
    SIGBUS, SIGCHLD, SIGCONT, SIGFPE, SIGHUP, SIGILL, SIGINT, SIGPIPE, SIGQUIT, SIGSEGV, SIGTERM,
    SIGTSTP, SIGTTIN, SIGTTOU, SIGURG, SIGUSR1, SIGUSR2, SIGWINCH,
};
use rustix::process::getpid;
use signal_hook::flag::register_conditional_shutdown;
use tokio::io::AsyncReadExt;
use tokio::net::UnixStream;

use crate::platform::open_terminal;
use crate::platform::sys::{self, Action, Received};

/// The signals that request termination.
const TERMINATING: [i32; 4] = [SIGTERM, SIGINT, SIGHUP, SIGQUIT];
/// The signals with which a terminal suspends a job.
pub(crate) const SUSPENDING: [i32; 3] = [SIGTSTP, SIGTTIN, SIGTTOU];

/// Returns `true` if this process is PID 1, as in a container.
pub(crate) fn is_init() -> bool {
    getpid().is_init()
}

/// As PID 1, exits with 128+N on a terminating signal, until [`Signals::listen`] takes over.
///
/// The kernel discards a signal for PID 1 unless the process has a handler for it.
pub(crate) fn emulate_defaults_if_init() {
    if is_init() {
        for number in TERMINATING
            .into_iter()
            .filter(|&number| is_forwarded(number))
        {
            // This fails only for a signal that cannot be caught.
            let _ = register_conditional_shutdown(number, 128 + number, Arc::new(true.into()));
        }
    }
}

/// Returns `true` for `SIGWINCH`, and for the signals that would end this process.
pub(crate) fn is_forwarded(number: i32) -> bool {
    match number {
        // These report a fault of this process.
        SIGBUS | SIGFPE | SIGILL | SIGSEGV | SIGPIPE => false,
        SIGCHLD | SIGCONT | SIGURG => false,
        #[cfg(target_vendor = "apple")]
        libc::SIGINFO | libc::SIGIO => false,
        _ => !SUSPENDING.contains(&number) && !sys::ignored_at_start(number),
    }
}

/// Returns `true` for `SIGTERM`, `SIGINT`, `SIGHUP` and `SIGQUIT`.
pub(crate) fn is_terminating(number: i32) -> bool {
    TERMINATING.contains(&number)
}

/// Returns `true` if this process has caught a terminating signal.
pub(crate) fn has_caught_terminating() -> bool {
    TERMINATING.into_iter().any(sys::was_reported)
}

/// Receives the signals that are delivered to this process after [`Signals::listen`], in order.
#[derive(Debug)]
pub(crate) struct Signals {
    socket: UnixStream,
    /// The signals that do not cancel a wait.
    harmless: Vec<i32>,
}

impl Signals {
    /// Installs handlers for the forwarded signals and `SIGCONT`. A process calls this once.
    pub(crate) fn listen() -> io::Result<Self> {
        let socket = UnixStream::from_std(sys::signal_socket()?)?;
        let forwarded = sys::signal_numbers().filter(|&number| is_forwarded(number));
        for number in forwarded.chain([SIGCONT]) {
            sys::set_action(number, Action::Report);
        }
        let harmless = vec![SIGWINCH];
        Ok(Self { socket, harmless })
    }

    /// Keeps the signals that ask a service to reload from cancelling a wait. In a terminal,
    /// `SIGHUP` is a hangup instead.
    pub(crate) fn wait_through_reloads(&mut self) {
        self.harmless.extend([SIGUSR1, SIGUSR2]);
        self.harmless
            .extend(open_terminal().is_err().then_some(SIGHUP));
    }

    /// Waits for the next signal. Cancel safe.
    pub(crate) async fn next(&mut self) -> Caught {
        match self.receive().await.number {
            SIGCONT => Caught::Continued,
            number => Caught::Forward(number),
        }
    }

    /// Like [`Self::next`], but also returns the sender.
    pub(crate) async fn receive(&mut self) -> Received {
        let mut bytes = [0; _];
        match self.socket.read(&mut bytes).await {
            Ok(1..) => Received::decode(bytes),
            // The runtime is shutting down.
            _ => std::future::pending().await,
        }
    }

    /// Returns a signal that has arrived, even if the runtime has not noticed it yet.
    pub(crate) fn try_receive(&self) -> Option<Received> {
        let mut bytes = [0; _];
        rustix::io::read(&self.socket, &mut bytes).ok()?;
        Some(Received::decode(bytes))
    }

    /// Returns the number of a signal that has arrived and would have canceled a wait.
    pub(crate) fn try_interrupted(&self) -> Option<i32> {
        let mut numbers = std::iter::from_fn(|| self.try_receive()).map(|signal| signal.number);
        numbers.find(|number| *number != SIGCONT && !self.harmless.contains(number))
    }

    /// Waits for a signal that cancels a wait, and returns its number. Cancel safe.
    pub(crate) async fn interrupted(&mut self) -> i32 {
        loop {
            match self.next().await {
                Caught::Forward(number) if !self.harmless.contains(&number) => return number,
                Caught::Forward(_) | Caught::Continued => {}
            }
        }
    }
}

/// A signal that this process received.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Caught {
    /// `SIGCONT`.
    Continued,
    /// A signal to forward to the command.
    Forward(i32),
}
