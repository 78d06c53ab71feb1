//! The command's processes: its group, and descendants that left the group.

use std::collections::HashSet;
use std::fs;

use rustix::process::{
    Pid, Signal, WaitId, WaitIdOptions, WaitOptions, getpid, kill_process, kill_process_group,
    set_child_subreaper, wait, waitid, waitpid,
};
use tokio::signal::unix::{SignalKind, signal};

/// A process as /proc shows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Process {
    pid: i32,
    parent: i32,
    group: i32,
    dead: bool,
}

impl Process {
    pub(super) fn pid(&self) -> Option<Pid> {
        Pid::from_raw(self.pid)
    }

    pub(super) fn group(&self) -> Option<Pid> {
        // The kernel reports -1 for a process that is being reaped.
        Pid::from_raw(self.group.max(0))
    }

    /// Returns `true` if the process was started with `entry`, a `NAME=value` pair, in its
    /// environment.
    pub(super) fn has_env(&self, entry: &str) -> bool {
        let environ = fs::read(format!("/proc/{}/environ", self.pid)).unwrap_or_default();
        environ
            .split(|&byte| byte == 0)
            .any(|found| found == entry.as_bytes())
    }
}

/// Returns the live descendants of this process, except the monitor.
///
/// This process is a subreaper, so orphans become its children and are included.
pub(super) fn descendants(monitor: Option<Pid>) -> Vec<Pid> {
    live_descendants(getpid().as_raw_nonzero().get(), &process_table())
        .into_iter()
        .filter_map(|process| Pid::from_raw(process.pid))
        .filter(|&pid| Some(pid) != monitor)
        .collect()
}

/// Returns the pid and the process group of each live child of this process.
pub(super) fn children() -> Vec<(Pid, Pid)> {
    let parent = getpid().as_raw_nonzero().get();
    process_table()
        .iter()
        .filter(|process| process.parent == parent && !process.dead)
        .filter_map(|process| process.pid().zip(process.group()))
        .collect()
}

/// Returns the live processes that match `is_root` or descend from a match, except this process.
///
/// Parents precede their children, so that a shell is signalled before it can start its next step.
pub(super) fn subtrees(is_root: impl Fn(&Process) -> bool) -> Vec<Pid> {
    let all = process_table();
    let roots: Vec<_> = all.iter().filter(|process| is_root(process)).collect();
    let mut seen = HashSet::from([getpid()]);
    roots
        .iter()
        .filter(|root| !roots.iter().any(|other| other.pid == root.parent))
        .flat_map(|&&root| std::iter::once(root).chain(live_descendants(root.pid, &all)))
        .filter_map(|process| {
            process
                .pid()
                .filter(|&pid| !process.dead && seen.insert(pid))
        })
        .collect()
}

/// Returns `true` if every descendant has exited and been reaped. Kills the monitor once it is the
/// last.
pub(super) fn all_reaped(monitor: &mut Option<Pid>) -> bool {
    if !descendants(*monitor).is_empty() {
        return false;
    }
    if let Some(monitor) = monitor.take() {
        kill_and_reap(monitor);
    }
    // A scan misses processes that fork and exit during it, or that /proc hides. ECHILD is exact.
    let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
    waitid(WaitId::All, options).is_err()
}

/// Kills `child` and waits for it. Does nothing if it has already been reaped.
pub(super) fn kill_and_reap(child: Pid) {
    if let Ok(None) = waitpid(Some(child), WaitOptions::NOHANG) {
        let _ = kill_process(child, Signal::KILL);
        let _ = waitpid(Some(child), WaitOptions::empty());
    }
}

/// Reaps every child that has exited.
pub(super) fn reap_exited() {
    while let Ok(Some(_)) = wait(WaitOptions::NOHANG) {}
}

/// Sends `signal` to the group, if it is known, and to the descendants that are not in it.
pub(super) fn signal_all(group: Option<Pid>, signal: Signal) {
    if let Some(group) = group {
        signal_group(group, signal);
    }
    let group_id = group.map_or(0, |group| group.as_raw_nonzero().get());
    for process in live_descendants(getpid().as_raw_nonzero().get(), &process_table()) {
        if let Some(pid) = Pid::from_raw(process.pid).filter(|_| process.group != group_id) {
            // The process may have exited since the scan.
            let _ = kill_process(pid, signal);
        }
    }
}

/// Sends `signal` to the group, if it still exists.
pub(super) fn signal_group(group: Pid, signal: Signal) {
    let _ = kill_process_group(group, signal);
}

/// Stops adopting orphans, and reaps those already adopted as they exit.
///
/// This reaps any child, so call it only when no other code waits for a specific pid.
pub(crate) async fn reap_orphans() {
    let _ = set_child_subreaper(None);
    let Ok(mut sigchld) = signal(SignalKind::child()) else {
        return;
    };
    loop {
        reap_exited();
        sigchld.recv().await;
    }
}

fn process_table() -> Vec<Process> {
    let Ok(entries) = fs::read_dir("/proc") else {
        return Vec::new();
    };
    entries
        .filter_map(|entry| {
            let name = entry.ok()?.file_name();
            let pid: i32 = name.to_str()?.parse().ok()?;
            parse_stat(&fs::read(format!("/proc/{pid}/stat")).ok()?)
        })
        .collect()
}

/// Parses `/proc/PID/stat`. The program name may contain spaces and parentheses.
fn parse_stat(stat: &[u8]) -> Option<Process> {
    let stat = String::from_utf8_lossy(stat);
    let (pid, rest) = stat.split_once(' ')?;
    let mut fields = rest[rest.rfind(')')? + 1..].split_ascii_whitespace();
    let state = fields.next()?;
    Some(Process {
        pid: pid.parse().ok()?,
        parent: fields.next()?.parse().ok()?,
        group: fields.next()?.parse().ok()?,
        // A process whose main thread has exited shows as a zombie while its other threads run.
        dead: matches!(state, "Z" | "X") && matches!(fields.nth(14), None | Some("0" | "1")),
    })
}

fn live_descendants(root: i32, all: &[Process]) -> Vec<Process> {
    let mut found: Vec<Process> = Vec::new();
    let mut parents = vec![root];
    while let Some(parent) = parents.pop() {
        for process in all.iter().filter(|process| process.parent == parent) {
            parents.push(process.pid);
            found.push(*process);
        }
    }
    found.retain(|process| !process.dead);
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_name_with_parentheses_is_parsed() {
        let process = parse_stat(b"42 (a) S (b) Z 7 40 1 0").unwrap();
        let (pid, parent, group) = (42, 7, 40);
        let dead = true;
        assert_eq!(
            process,
            Process {
                pid,
                parent,
                group,
                dead
            }
        );
    }

    #[test]
    fn a_zombie_with_running_threads_is_alive() {
        for (threads, dead) in [(1, true), (2, false)] {
            let stat = format!("42 (a) Z 7 40 40 0 -1 4 9 0 0 0 0 0 0 0 20 0 {threads} 0 99");
            assert_eq!(parse_stat(stat.as_bytes()).unwrap().dead, dead);
        }
    }

    #[test]
    fn descendants_of_a_zombie_are_found() {
        let process = |pid, parent, dead| Process {
            pid,
            parent,
            group: 1,
            dead,
        };
        let all = [
            process(2, 1, true),
            process(3, 2, false),
            process(4, 9, false),
        ];
        let descendants: Vec<i32> = live_descendants(1, &all).iter().map(|p| p.pid).collect();
        assert_eq!(descendants, [3]);
    }
}
