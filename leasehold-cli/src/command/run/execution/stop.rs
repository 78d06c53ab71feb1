//! Decides whether a signal that arrived while CMD ran asks `leasehold` itself to stop.
//!
//! `run` shares CMD's process group, so it also receives the signals that are meant for CMD alone.

use std::collections::HashSet;

use libc::{SIGHUP, SIGINT, SIGQUIT};
use rustix::process::Pid;

use super::state::HoldState;
use crate::exit::Exit;
use crate::locking::cleanup::Stop;
use crate::platform::sys::Received;
use crate::signals::is_terminating;

#[derive(Default)]
pub(super) struct StopRequests {
    /// Each signal, its sender, and whether the lock was already lost.
    received: HashSet<(i32, u64, bool)>,
    /// The senders that belong to the job.
    pub(super) own: HashSet<u64>,
    /// The senders of signals to the group that could not be identified.
    pub(super) anonymous: HashSet<u64>,
}

impl StopRequests {
    pub(super) fn record(&mut self, signal: Received, hold: HoldState) {
        if is_terminating(signal.number) {
            let sender = Pid::as_raw(signal.sender).unsigned_abs().into();
            self.received
                .insert((signal.number, sender, !hold.is_usable()));
        }
    }

    /// Returns `true` if a termination signal has arrived that the job is not known to have sent.
    pub(super) fn any_from_outside(&self) -> bool {
        (self.received.iter()).any(|(_, sender, _)| !self.own.contains(sender))
    }

    /// Returns `true` if every signal may have been a request to reload.
    pub(super) fn are_all_hangups(&self) -> bool {
        self.received.iter().all(|(number, ..)| *number == SIGHUP)
    }

    /// Decides whether any signal was a request to stop, once the command has ended with `exit`.
    pub(super) fn decide(&self, exit: Exit, lost: bool) -> Stop {
        let is_requested = self.received.iter().any(|&(number, sender, after_loss)| {
            // A daemon that is still running takes SIGHUP as a request to reload.
            let is_reload = number == SIGHUP && lost && !after_loss;
            let may_be_for_command = self.anonymous.contains(&sender)
                && match sender {
                    0 => matches!(number, SIGINT | SIGQUIT) && !after_loss,
                    // If in doubt, keep a minimum hold, but do not start the command again.
                    _ => !lost,
                };
            let is_handled = may_be_for_command && exit.code() != Exit::Signal(number).code();
            !(is_reload || is_handled || self.own.contains(&sender))
        });
        if is_requested {
            Stop::Requested
        } else {
            Stop::NotRequested
        }
    }
}
