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
    received: HashSet<(i32, Option<Pid>, bool)>,
    /// The senders that belong to the job.
    pub(super) own: HashSet<Pid>,
    /// The senders of signals to the group that could not be identified.
    pub(super) anonymous: HashSet<Option<Pid>>,
}

impl StopRequests {
    pub(super) fn record(&mut self, signal: Received, hold: HoldState) {
        if is_terminating(signal.number) {
            self.received
                .insert((signal.number, signal.sender, !hold.is_usable()));
        }
    }

    /// Returns `true` if a termination signal has arrived that the job is not known to have sent.
    pub(super) fn any_from_outside(&self) -> bool {
        self.received
            .iter()
            .any(|&(_, sender, _)| !self.is_own(sender))
    }

    fn is_own(&self, sender: Option<Pid>) -> bool {
        sender.is_some_and(|pid| self.own.contains(&pid))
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
                    None => matches!(number, SIGINT | SIGQUIT) && !after_loss,
                    // If in doubt, keep a minimum hold, but do not start the command again.
                    Some(_) => !lost,
                };
            let is_handled = may_be_for_command && exit.code() != Exit::Signal(number).code();
            !(is_reload || is_handled || self.is_own(sender))
        });
        if is_requested {
            Stop::Requested
        } else {
            Stop::NotRequested
        }
    }
}
