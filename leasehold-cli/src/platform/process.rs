//! The process table.

use std::collections::{HashMap, HashSet};

use rustix::process::Pid;

/// An entry of the process table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Process {
    pub(crate) pid: Pid,
    pub(crate) parent: Option<Pid>,
    pub(crate) group: Option<Pid>,
    /// Whether the process has exited, but has not been reaped.
    pub(crate) dead: bool,
    /// Bit n - 1 is set if the process is known to ignore signal n.
    pub(super) ignored: u64,
    /// The same for the signals that it ignores, blocks or catches.
    pub(super) survived: u64,
    /// When the process started, in milliseconds since boot, or 0 if that is unknown.
    pub(crate) started: u64,
}

impl Process {
    pub(crate) fn new(pid: i32, parent: i32, group: i32, dead: bool) -> Option<Self> {
        // Linux reports the group -1 for a process that is being reaped.
        let [pid, parent, group] = [pid, parent, group].map(|id| Pid::from_raw(id.max(0)));
        Some(Self {
            pid: pid?,
            parent,
            group,
            dead,
            ignored: 0,
            survived: 0,
            started: 0,
        })
    }

    pub(crate) fn survives(&self, signal: i32) -> bool {
        self.survived & (1 << (signal - 1)) != 0
    }

    pub(crate) fn ignores(&self, signal: i32) -> bool {
        self.ignored & (1 << (signal - 1)) != 0
    }
}

/// Returns the processes that match `is_root` or descend from a match.
///
/// Parents precede their children, so that a shell is signalled before it can start its next step.
pub(crate) fn subtrees(all: &[Process], is_root: impl Fn(&Process) -> bool) -> Vec<Process> {
    let mut children = HashMap::<_, Vec<_>>::new();
    for process in all {
        children.entry(process.parent).or_default().push(process);
    }
    let mut pending = Vec::from_iter(all.iter().filter(|process| is_root(process)));
    let roots: HashSet<_> = pending.iter().map(|root| Some(root.pid)).collect();
    pending.retain(|root| !roots.contains(&root.parent));
    let (mut found, mut seen) = (Vec::new(), HashSet::new());
    while let Some(process) = pending.pop() {
        if seen.insert(process.pid) {
            found.push(*process);
            pending.extend(children.remove(&Some(process.pid)).unwrap_or_default());
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn descendants_of_a_zombie_are_found() {
        let all = [(2, 1, true), (3, 2, false), (4, 9, false)]
            .map(|(pid, parent, dead)| Process::new(pid, parent, 1, dead).unwrap());
        assert_eq!(
            subtrees(&all, |process| process.pid == all[0].pid),
            all[..2]
        );
    }
}
