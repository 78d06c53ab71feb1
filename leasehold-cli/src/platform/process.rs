//! The process table.

use rustix::process::Pid;

/// An entry of the process table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Process {
    pub(crate) pid: Pid,
    pub(crate) parent: Option<Pid>,
    pub(crate) group: Option<Pid>,
    /// Whether the process has exited, but has not been reaped.
    pub(crate) dead: bool,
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
        })
    }
}
