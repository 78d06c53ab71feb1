//! Waits for the descendants of a command that exited after a signal.

use std::collections::HashSet;

use rustix::process::{Pid, Signal, kill_process};

use super::clock;
use super::processes::{signal_group, subtrees};
use crate::signals::SignalSet;

/// How long to wait before reporting why `run` has not exited.
const NOTICE_DELAY_MS: u64 = 2_000;

/// Tracks which descendants have been sent `SIGTERM`.
///
/// Many programs abort their cleanup on a second signal. So a process gets `SIGTERM` only if the
/// original signal missed it, and only once it has no parent that could forward the signal.
pub(super) struct Drain {
    /// The command's process group.
    group: Pid,
    /// The terminating signals that this group received.
    received: SignalSet,
    terminated_groups: HashSet<Pid>,
    terminated_processes: HashSet<Pid>,
    notice_at: Option<u64>,
}

impl Drain {
    pub(super) fn new(group: Pid, received: SignalSet) -> Self {
        Self {
            group,
            received,
            terminated_groups: HashSet::new(),
            terminated_processes: HashSet::new(),
            notice_at: Some(clock::now() + NOTICE_DELAY_MS),
        }
    }

    /// Sends `SIGTERM` to the new `orphans`, pairs of a pid and a group, that the original signal
    /// missed.
    pub(super) fn terminate_orphans(&mut self, orphans: Vec<(Pid, Pid)>) {
        for (pid, group) in orphans {
            if group != self.group || self.received.is_empty() {
                if self.terminated_groups.insert(group) {
                    signal_group(group, Signal::TERM);
                    signal_group(group, Signal::CONT);
                }
            } else if !self.terminated_processes.contains(&pid) && self.is_immune_job(pid) {
                for member in subtrees(|process| process.pid == pid) {
                    self.terminated_processes.insert(member.pid);
                    let _ = kill_process(member.pid, Signal::TERM);
                }
            }
        }
    }

    /// Returns `true` if `pid` is a script's background job that ignored the signal. A shell starts
    /// those with `SIGINT` and `SIGQUIT` ignored.
    fn is_immune_job(&self, pid: Pid) -> bool {
        let required = self.received | Signal::INT.into() | Signal::QUIT.into();
        !self.received.contains(Signal::TERM.into())
            && SignalSet::ignored_by(pid).contains(required)
    }

    /// Returns true once, when the wait has become long enough to report.
    pub(super) fn take_notice(&mut self) -> bool {
        self.notice_at.take_if(|at| clock::now() >= *at).is_some()
    }
}
