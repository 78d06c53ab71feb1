//! Waits for the descendants of a command that exited after a signal.

use std::collections::HashMap;
use std::time::Duration;

use libc::SIGCONT;

use super::clock::{self, Timestamp};
use super::deliveries::MIN_AGE;
use super::helper::Context;
use super::processes::{Descendants, Group};
use super::protocol::Report;
use crate::platform::Process;
use crate::signals::is_terminating;

/// How long to wait before reporting why `run` has not exited.
const NOTICE_DELAY: Duration = Duration::from_secs(2);
/// How long an orphan that a signal handler may have started can run before it gets `SIGTERM`.
pub(crate) const CLEANUP_TIME: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct Drain {
    /// The groups that have received a terminating signal, and when first.
    signalled: HashMap<Group, Timestamp>,
    started_at: Option<Timestamp>,
    notice_at: Option<Timestamp>,
    /// The user has been told why the orphans are terminated.
    is_explained: bool,
}

impl Drain {
    pub(super) fn record(&mut self, group: Group, number: i32) {
        if is_terminating(number) {
            self.signalled.entry(group).or_insert_with(clock::now);
        }
    }

    pub(super) fn has_signals(&self) -> bool {
        !self.signalled.is_empty()
    }

    pub(super) fn has_started(&self) -> bool {
        self.started_at.is_some()
    }

    pub(super) fn start(&mut self, descendants: &mut Descendants) {
        let now = clock::now();
        (self.started_at, self.notice_at) = (Some(now), Some(now + NOTICE_DELAY));
        // A stopped process cannot handle the signal.
        descendants.signal(&[SIGCONT], |group| self.signalled.contains_key(&group));
        descendants.reap(false);
    }

    /// Sends `SIGTERM` to the new orphans that the original signal missed. Returns `true` if there
    /// is nothing to wait for.
    pub(super) fn poll(&mut self, descendants: &mut Descendants, context: &Context<'_>) -> bool {
        let Some(started_at) = self.started_at.filter(|_| !descendants.all_reaped()) else {
            return true;
        };
        let may_be_cleanup = |orphan: &Process| {
            let started = Timestamp::start_of(orphan);
            let signalled_at = self.signalled.get(&orphan.group);
            signalled_at.is_some_and(|&at| at < started + MIN_AGE)
                && clock::now() < started.min(started_at) + CLEANUP_TIME
        };
        let orphans = descendants.terminate_missed(may_be_cleanup);
        if let Some(pid) = orphans.terminated
            && !std::mem::replace(&mut self.is_explained, true)
        {
            context.report(Report::OrphanTerminated(pid));
        }
        if let Some(pid) = orphans.any
            && self.notice_at.take_if(|at| clock::now() >= *at).is_some()
        {
            context.report(Report::Draining(pid));
        }
        false
    }
}
