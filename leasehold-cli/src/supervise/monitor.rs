//! The monitor: an idle member of the command's process group that blocks all signals.
//!
//! Its pending signals show what the group has received. That is the only evidence of a Ctrl-C that
//! the command trapped, because the terminal signals the foreground group alone.
//!
//! It also kills the command's descendants when both `run` and the supervisor have died. It detects
//! that by reading from a pipe whose only writers are those two.

use std::ffi::CString;
use std::io;
use std::os::fd::OwnedFd;
use std::time::Duration;

use nix::unistd::dup2_stdin;
use rustix::process::{Signal, getpgrp, kill_current_process_group, kill_process};

use super::clock;
use super::kill_schedule::KILL_TIMEOUT_MS;
use super::processes::subtrees;
use crate::platform::{Process, platform};

/// The environment variable that contains the command's hold ID.
pub(crate) const HOLD_VARIABLE: &str = "LEASEHOLD_HOLD";

/// Returns the entry of the command's `environment` that identifies its descendants.
pub(super) fn marker(environment: &[CString]) -> Option<CString> {
    let is_hold = |entry: &&CString| {
        let rest = entry.as_bytes().strip_prefix(HOLD_VARIABLE.as_bytes());
        matches!(rest, Some([b'=', _, ..]))
    };
    environment.iter().find(is_hold).cloned()
}

/// The monitor's entry point. Normally the supervisor kills it while it is still reading.
#[expect(clippy::disallowed_methods, reason = "this process has no runtime")]
pub(super) fn main(liveness_pipe: OwnedFd, marker: Option<CString>) -> io::Result<()> {
    // This also closes the socket to `run`, which must see its end when the supervisor dies.
    dup2_stdin(liveness_pipe)?;
    io::copy(&mut io::stdin(), &mut io::sink())?;

    // The lease may be about to expire, so there is no grace period. The group comes first, because
    // reading another process's environment can block.
    let in_group = |process: &Process| process.group == Some(getpgrp());
    kill_subtrees(in_group);
    // Orphans now belong to init. Only the inherited hold id identifies those outside the group.
    let is_marked = |pid| {
        marker
            .as_ref()
            .is_some_and(|entry| platform().has_env(pid, entry))
    };
    let in_job = |process: &Process| in_group(process) || is_marked(process.pid);
    let deadline = clock::now() + KILL_TIMEOUT_MS;
    while kill_subtrees(in_job) > 0 && clock::now() < deadline {
        std::thread::sleep(Duration::from_millis(10));
    }
    // Unlike a scan, this cannot miss a process that is forking.
    Ok(kill_current_process_group(Signal::KILL)?)
}

/// Kills the matching processes and their descendants, and returns how many it signalled.
fn kill_subtrees(is_root: impl Fn(&Process) -> bool) -> usize {
    subtrees(is_root)
        .into_iter()
        .filter(|process| kill_process(process.pid, Signal::KILL).is_ok())
        .count()
}
