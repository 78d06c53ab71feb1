//! The command's processes: its group, and descendants that left the group.

use std::collections::HashSet;

use rustix::io::Errno;
use rustix::process::{
    Pid, Signal, WaitId, WaitIdOptions, WaitOptions, getpgid, getpgrp, getpid, kill_process,
    kill_process_group, test_kill_process_group, wait, waitid, waitpid,
};
use tokio::signal::unix::{SignalKind, signal};

use crate::platform::{Process, platform};

/// The descendants of this process.
///
/// Where this process adopts orphans, each descendant has a chain of parents that leads to it.
/// Elsewhere, an orphan is found only if it is in a group that had a descendant at an earlier scan.
#[derive(Debug)]
pub(super) struct Descendants {
    /// The monitor, until it is reaped. It does not count as a descendant.
    pub(super) monitor: Option<Pid>,
    groups: HashSet<Pid>,
}

impl Descendants {
    /// `group` is the command's process group.
    pub(super) fn new(group: Option<Pid>, monitor: Option<Pid>) -> Self {
        let groups = HashSet::from_iter(group.filter(|_| !platform().adopts_orphans()));
        Self { monitor, groups }
    }

    /// Returns the live descendants. Parents precede their children.
    pub(super) fn scan(&mut self) -> Vec<Process> {
        let (this, Some(table)) = (getpid(), platform().processes()) else {
            return Vec::new();
        };
        let is_known = |group| self.groups.contains(&group);
        let mut found = select_subtrees(&table, |process| {
            process.pid == this || process.group.is_some_and(is_known)
        });
        if !platform().adopts_orphans() {
            // A group of zombies exists until init reaps them, which it may never do.
            for zombie in table.iter().filter(|process| process.dead) {
                self.groups.retain(|&group| Some(group) != zombie.group);
            }
            self.groups
                .extend(found.iter().filter_map(|process| process.group));
            self.groups.remove(&getpgrp());
        }
        found.retain(|process| process.pid != this && Some(process.pid) != self.monitor);
        found
    }

    /// Records the current groups before a signal makes orphans, if those would be missed.
    pub(super) fn track(&mut self) {
        if !platform().adopts_orphans() {
            self.scan();
        }
    }

    /// Forgets the groups that have ended. Call this regularly, because their IDs may be reused.
    pub(super) fn forget_ended_groups(&mut self) {
        self.groups
            .retain(|&group| test_kill_process_group(group) != Err(Errno::SRCH));
    }

    /// Returns the pid and the group of each descendant whose parent is not a descendant.
    pub(super) fn roots(&mut self) -> Vec<(Pid, Pid)> {
        let all = self.scan();
        let pids: HashSet<_> = all.iter().map(|process| Some(process.pid)).collect();
        let roots = all.iter().filter(|process| !pids.contains(&process.parent));
        roots
            .filter_map(|process| Some((process.pid, process.group?)))
            .collect()
    }

    /// Sends `signal` once to every descendant. `group` is the command's, if its ID is still valid.
    pub(super) fn signal(&mut self, group: Option<Pid>, signal: Signal) {
        if signal == Signal::TERM {
            self.track();
        }
        // Signal whole groups first: a scan takes time, and misses processes that are forking.
        let groups = HashSet::<_>::from_iter(self.groups.iter().copied().chain(group));
        for &group in &groups {
            signal_group(group, signal);
        }
        for process in self.scan() {
            if !process.group.is_some_and(|group| groups.contains(&group)) {
                // The process may have exited since the scan.
                let _ = kill_process(process.pid, signal);
            }
        }
    }

    /// Returns `true` if every descendant has exited and been reaped. Kills the monitor once it is
    /// the last.
    pub(super) fn all_reaped(&mut self) -> bool {
        if !self.scan().is_empty() {
            return false;
        }
        self.kill_monitor();
        // A scan misses processes that fork and exit during it, or that are hidden. These do not.
        self.forget_ended_groups();
        self.groups.is_empty() && !has_child(WaitId::All)
    }

    pub(super) fn kill_monitor(&mut self) {
        let Some(monitor) = self.monitor.take() else {
            return;
        };
        kill_and_reap(monitor);
        // It is not a child if the supervisor has died and this process adopts no orphans.
        if getpgid(Some(monitor)).is_ok_and(|group| self.groups.contains(&group)) {
            let _ = kill_process(monitor, Signal::KILL);
        }
    }
}

/// Returns `true` if a child is in `group`, whose ID then cannot have been reused.
pub(super) fn has_child_in(group: Pid) -> bool {
    has_child(WaitId::Pgid(Some(group)))
}

fn has_child(id: WaitId<'_>) -> bool {
    let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
    waitid(id, options).is_ok()
}

/// Returns the live processes that match `is_root` or descend from a match, except this process.
///
/// Parents precede their children, so that a shell is signalled before it can start its next step.
pub(super) fn subtrees(is_root: impl Fn(&Process) -> bool) -> Vec<Process> {
    let mut found = select_subtrees(&platform().processes().unwrap_or_default(), is_root);
    found.retain(|process| process.pid != getpid());
    found
}

fn select_subtrees(all: &[Process], is_root: impl Fn(&Process) -> bool) -> Vec<Process> {
    let roots: Vec<_> = all.iter().filter(|process| is_root(process)).collect();
    let is_topmost = |root: &&Process| !roots.iter().any(|other| Some(other.pid) == root.parent);
    let mut pending: Vec<_> = roots.iter().copied().filter(is_topmost).collect();
    let (mut found, mut seen) = (Vec::new(), HashSet::new());
    while let Some(process) = pending.pop() {
        if seen.insert(process.pid) {
            found.extend((!process.dead).then_some(*process));
            pending.extend(all.iter().filter(|child| child.parent == Some(process.pid)));
        }
    }
    found
}

/// Returns `true` unless the child `pid` has exited, in which case it is reaped.
pub(super) fn is_running(pid: Pid) -> bool {
    matches!(waitpid(Some(pid), WaitOptions::NOHANG), Ok(None))
}

/// Kills `child` and waits for it. Does nothing if it has already been reaped.
pub(super) fn kill_and_reap(child: Pid) {
    if is_running(child) {
        let _ = kill_process(child, Signal::KILL);
        let _ = waitpid(Some(child), WaitOptions::empty());
    }
}

/// Reaps every child that has exited.
pub(super) fn reap_exited() {
    while let Ok(Some(_)) = wait(WaitOptions::NOHANG) {}
}

/// Sends `signal` to the group, if it still exists.
pub(super) fn signal_group(group: Pid, signal: Signal) {
    let _ = kill_process_group(group, signal);
}

/// Stops adopting orphans, and reaps those already adopted as they exit.
///
/// This reaps any child, so no other code can rely on the exit status of one.
pub(crate) async fn reap_orphans() {
    let _ = platform().adopt_orphans(false);
    let Ok(mut sigchld) = signal(SignalKind::child()) else {
        return;
    };
    loop {
        reap_exited();
        sigchld.recv().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn descendants_of_a_zombie_are_found() {
        let process = |pid, parent, dead| Process::new(pid, parent, 1, dead).unwrap();
        let all = [
            process(2, 1, true),
            process(3, 2, false),
            process(4, 9, false),
        ];
        let found = select_subtrees(&all, |process| process.pid == all[0].pid);
        assert_eq!(found, [all[1]]);
    }
}
