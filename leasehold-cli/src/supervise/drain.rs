//! Waits for the descendants of a command that exited after a signal.

use std::collections::{HashMap, HashSet};

use libc::{SIGCONT, SIGINT, SIGQUIT, SIGTERM};
use rustix::process::Pid;

use super::clock;
use super::helper::Context;
use super::processes::{Descendants, Group};
use super::protocol::Report;
use crate::platform::{Process, subtrees, sys};
use crate::signals::is_terminating;

/// How long to wait before reporting why `run` has not exited.
const NOTICE_DELAY_MS: u64 = 2_000;

/// Tracks which descendants have been asked to exit.
///
/// Many programs abort their cleanup on a second signal. So a process gets `SIGTERM` only if the
/// original signal missed it, and only once it has no parent that could forward the signal.
#[derive(Default)]
pub(super) struct Drain {
    /// The terminating signals that the descendants in each group have received.
    received: HashMap<Group, HashSet<i32>>,
    terminated: HashSet<Pid>,
    started: bool,
    notice_at: Option<u64>,
}

impl Drain {
    pub(super) fn record(&mut self, group: Group, number: i32) {
        if is_terminating(number) {
            self.received.entry(group).or_default().insert(number);
        }
    }

    pub(super) fn has_signals(&self) -> bool {
        !self.received.is_empty()
    }

    pub(super) fn start(&mut self, descendants: &mut Descendants) {
        (self.started, self.notice_at) = (true, Some(clock::now() + NOTICE_DELAY_MS));
        // A stopped process cannot handle the signal.
        descendants.signal(&[SIGCONT], |group| self.received.contains_key(&group));
        descendants.reap(false);
    }

    /// Sends `SIGTERM` to the new orphans that the original signal missed. Returns `true` if there
    /// is nothing to wait for.
    pub(super) fn poll(&mut self, descendants: &mut Descendants, context: &Context<'_>) -> bool {
        if !self.started || descendants.all_reaped() {
            return true;
        }
        for orphan in descendants.roots() {
            match self.received.get(&orphan.group) {
                None => {
                    descendants.signal(&[SIGTERM, SIGCONT], |group| group == orphan.group);
                    self.record(orphan.group, SIGTERM);
                }
                Some(_) if self.terminated.contains(&orphan.pid) => {}
                Some(received) if is_immune_job(&orphan, received) => {
                    for member in subtrees(&descendants.scan(), |root| root.pid == orphan.pid) {
                        self.terminated.insert(member.pid);
                        sys::kill(member.pid.as_raw_pid(), SIGTERM);
                    }
                }
                Some(_) => {}
            }
            if self.notice_at.take_if(|at| clock::now() >= *at).is_some() {
                context.report(Report::Draining(
                    orphan.pid.as_raw_pid().unsigned_abs().into(),
                ));
            }
        }
        false
    }
}

/// Returns `true` for a script's background job that ignored the signals. A shell starts those with
/// `SIGINT` and `SIGQUIT` ignored.
fn is_immune_job(process: &Process, received: &HashSet<i32>) -> bool {
    let mut required = received.iter().chain(&[SIGINT, SIGQUIT]);
    required.all(|&number| number != SIGTERM && process.ignores(number))
}
