//! Waits for the descendants of a command that exited after a signal.

use libc::SIGCONT;

use super::clock;
use super::helper::Context;
use super::processes::{Descendants, Group};
use super::protocol::Report;
use crate::signals::is_terminating;

/// How long to wait before reporting why `run` has not exited.
const NOTICE_DELAY_MS: u64 = 2_000;

#[derive(Default)]
pub(super) struct Drain {
    /// The groups that have received a terminating signal.
    signalled: Vec<Group>,
    started: bool,
    notice_at: Option<u64>,
}

impl Drain {
    pub(super) fn record(&mut self, group: Group, number: i32) {
        if is_terminating(number) && !self.signalled.contains(&group) {
            self.signalled.push(group);
        }
    }

    pub(super) fn has_signals(&self) -> bool {
        !self.signalled.is_empty()
    }

    pub(super) fn has_started(&self) -> bool {
        self.started
    }

    pub(super) fn start(&mut self, descendants: &mut Descendants) {
        (self.started, self.notice_at) = (true, Some(clock::now() + NOTICE_DELAY_MS));
        // A stopped process cannot handle the signal.
        descendants.signal(&[SIGCONT], |group| self.signalled.contains(&group));
        descendants.reap(false);
    }

    /// Sends `SIGTERM` to the new orphans that the original signal missed. Returns `true` if there
    /// is nothing to wait for.
    pub(super) fn poll(&mut self, descendants: &mut Descendants, context: &Context<'_>) -> bool {
        if !self.started || descendants.all_reaped() {
            return true;
        }
        if let Some(orphan) = descendants.terminate_missed().first()
            && self.notice_at.take_if(|at| clock::now() >= *at).is_some()
        {
            context.report(Report::Draining(
                orphan.pid.as_raw_pid().unsigned_abs().into(),
            ));
        }
        false
    }
}
