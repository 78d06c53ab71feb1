//! Finds, signals and reaps the command's processes.

use std::collections::HashSet;

use libc::{SIGCONT, SIGKILL};
use rustix::process::{Pid, WaitId, WaitIdOptions, WaitOptions, WaitStatus, getpid, wait, waitid};
use tokio::signal::unix::{SignalKind, signal};

use super::clock;
use super::protocol::{Role, State};
use crate::platform::{Process, platform, subtrees, sys};

/// How often to scan if neither adoption nor a process group identifies orphans.
const SCAN_INTERVAL_MS: u64 = 500;
/// How many pids after that of an exited process are checked for a child that replaced it.
const SUCCESSORS: i32 = 64;

/// A process group. `None` is one whose leader is outside this PID namespace.
pub(super) type Group = Option<Pid>;

pub(super) fn group_of(pid: Pid) -> Group {
    let group = nix::unistd::getpgid(Some(nix::unistd::Pid::from_raw(pid.as_raw_pid())));
    Pid::from_raw(group.ok()?.as_raw())
}

/// The descendants of this process.
///
/// Where this process adopts orphans, each descendant has a chain of parents that leads to it.
/// Elsewhere, an orphan is found only if an earlier scan found it or the leader of its group.
#[derive(Debug, Default)]
pub(super) struct Descendants {
    /// The command, while it is a child of this process.
    pub(super) command: Option<Pid>,
    /// The group that was created for the command. Any other may contain unrelated processes.
    own_group: Option<Pid>,
    /// The IDs of the processes and groups that belong to the job, if orphans are not adopted.
    known: HashSet<Pid>,
    next_scan: Option<u64>,
}

impl Descendants {
    pub(super) fn new(state: &State) -> Self {
        let next_scan = (!platform().adopts_orphans() && !state.own_group).then_some(0);
        Self {
            next_scan,
            ..Self::default()
        }
    }

    /// Adds the command and its group, in case they have no parent in the job.
    pub(super) fn add_job(&mut self, state: &State) {
        if !platform().adopts_orphans() {
            self.own_group = state.pid(Role::Supervisor).filter(|_| state.own_group);
            self.known.extend(state.pid(Role::Command));
            self.known.extend(self.own_group);
        }
    }

    /// Returns the live descendants. Parents precede their children.
    pub(super) fn scan(&mut self) -> Vec<Process> {
        let (this, Some(table)) = (getpid(), platform().processes()) else {
            return Vec::new();
        };
        let known = |id: Option<Pid>| id.filter(|id| self.known.contains(id));
        let mut found = subtrees(&table, |process| {
            process.pid == this
                || known(Some(process.pid))
                    .or_else(|| known(process.group))
                    .is_some()
        });
        found.retain(|process| process.pid != this && !process.dead);
        if !platform().adopts_orphans() {
            let ids = |process: &Process| [Some(process.pid), known(process.group)];
            self.known = found.iter().flat_map(ids).flatten().collect();
        }
        found
    }

    /// Updates the known processes. Call this regularly, because their IDs may be reused.
    pub(super) fn refresh(&mut self) {
        let exists = |id: &Pid| sys::kill(id.as_raw_pid(), 0) || sys::kill(-id.as_raw_pid(), 0);
        self.known.retain(exists);
        self.own_group = self.own_group.filter(exists);
        if self.next_scan.is_some_and(|at| clock::now() >= at) {
            self.scan();
            self.next_scan = Some(clock::now() + SCAN_INTERVAL_MS);
        }
    }

    /// Returns the descendants whose parent is not a descendant.
    pub(super) fn roots(&mut self) -> Vec<Process> {
        let mut all = self.scan();
        let pids: HashSet<_> = all.iter().map(|process| Some(process.pid)).collect();
        all.retain(|process| !pids.contains(&process.parent));
        all
    }

    /// Sends the signals to every descendant whose group is `selected`.
    pub(super) fn signal(&mut self, numbers: &[i32], selected: impl Fn(Group) -> bool) {
        let others = self
            .scan()
            .into_iter()
            .map(|found| (found.pid, found.group));
        let others = others.filter(|&(pid, _)| Some(pid) != self.command);
        // The process table may hide the command.
        let command = self.command.map(|pid| (pid, group_of(pid)));
        let whole = self.own_group.filter(|&group| selected(Some(group)));
        let mut targets = Vec::from_iter(whole.map(|group| -group.as_raw_pid()));
        for (pid, group) in command.into_iter().chain(others) {
            if selected(group) && (whole.is_none() || group != whole) {
                targets.push(pid.as_raw_pid());
            }
        }
        for &number in numbers {
            for &target in &targets {
                sys::kill(target, number);
            }
        }
    }

    /// Reaps the children that have exited, and returns the command's status if it is among them.
    ///
    /// A process that keeps forking and exiting is gone before a scan ends. `kill_successors` finds
    /// it by its pid instead, which closely follows that of its parent.
    pub(super) fn reap(&mut self, kill_successors: bool) -> Option<WaitStatus> {
        let mut result = None;
        while let Ok(Some((pid, status))) = wait(WaitOptions::NOHANG) {
            if self.command.take_if(|command| *command == pid).is_some() {
                result = Some(status);
            }
            let offsets = (1..=SUCCESSORS).take_while(|_| kill_successors);
            for next in offsets.filter_map(|offset| Pid::from_raw(pid.as_raw_pid() + offset)) {
                if has_child(WaitId::Pid(next)) {
                    sys::kill(next.as_raw_pid(), SIGKILL);
                }
            }
        }
        result
    }

    /// Returns `true` if every descendant has exited, even one that a scan would miss.
    pub(super) fn all_reaped(&mut self) -> bool {
        if !self.known.is_empty() {
            self.scan();
        }
        self.known.is_empty() && !has_child(WaitId::All)
    }
}

fn has_child(id: WaitId<'_>) -> bool {
    let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
    waitid(id, options).is_ok()
}

/// Does nothing unless `pid` is a child of this process.
pub(super) fn resume_if_stopped(pid: Pid) {
    if let Ok(Some(_)) = waitid(
        WaitId::Pid(pid),
        WaitIdOptions::STOPPED | WaitIdOptions::NOHANG,
    ) {
        sys::kill(pid.as_raw_pid(), SIGCONT);
    }
}

/// Reaps every child as it exits, so no other code can rely on the exit status of one.
pub(crate) async fn reap_orphans() {
    let Ok(mut sigchld) = signal(SignalKind::child()) else {
        return;
    };
    loop {
        while let Ok(Some(_)) = wait(WaitOptions::NOHANG) {}
        sigchld.recv().await;
    }
}
