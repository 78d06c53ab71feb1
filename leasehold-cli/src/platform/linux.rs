//! Linux: prctl(2) and `/proc`.

use std::ffi::CStr;
use std::fmt::Display;
use std::path::PathBuf;
use std::{fs, io};

use rustix::process::{
    DumpableBehavior, Pid, Signal, getpid, set_child_subreaper, set_dumpable_behavior,
    set_parent_process_death_signal,
};
use rustix::time::ClockId;

use super::portable::Platform;
use super::process::Process;

pub(super) struct Linux;

impl Platform for Linux {
    fn clock(&self) -> ClockId {
        ClockId::Boottime
    }

    fn executable(&self) -> io::Result<PathBuf> {
        // Avoid the binary's path: the file may have been replaced during the wait for the lock.
        Ok("/proc/self/exe".into())
    }

    fn set_process_name(&self, name: &CStr) {
        let _ = rustix::thread::set_name(name);
    }

    fn disable_core_dump(&self) {
        let _ = set_dumpable_behavior(DumpableBehavior::NotDumpable);
    }

    fn adopts_orphans(&self) -> bool {
        true
    }

    fn adopt_orphans(&self, enabled: bool) -> io::Result<()> {
        Ok(set_child_subreaper(enabled.then(getpid))?)
    }

    fn die_with_parent(&self) -> io::Result<()> {
        Ok(set_parent_process_death_signal(Some(Signal::KILL))?)
    }

    fn processes(&self) -> Option<Vec<Process>> {
        let entries = proc_is_ours().then(|| fs::read_dir("/proc").ok())??;
        let read = |entry: io::Result<fs::DirEntry>| {
            let pid: i32 = entry.ok()?.file_name().to_str()?.parse().ok()?;
            parse_stat(&fs::read(format!("/proc/{pid}/stat")).ok()?)
        };
        Some(entries.filter_map(read).collect())
    }

    fn has_env(&self, pid: Pid, entry: &CStr) -> bool {
        let environ = fs::read(format!("/proc/{pid}/environ")).unwrap_or_default();
        let mut entries = environ.split(|&byte| byte == 0);
        entries.any(|found| found == entry.to_bytes())
    }

    fn ignored_signals(&self, _: &[i32]) -> u64 {
        signal_mask("self", "SigIgn:")
    }

    fn signals_ignored_by(&self, pid: Pid) -> u64 {
        signal_mask(pid, "SigIgn:")
    }

    fn signals_pending_for(&self, pid: Pid) -> u64 {
        if proc_is_ours() {
            signal_mask(pid, "ShdPnd:")
        } else {
            0
        }
    }
}

/// Returns `false` if `/proc` belongs to another PID namespace, as after `unshare --pid` without
/// `--mount-proc`. Its pids then refer to other processes than ours.
fn proc_is_ours() -> bool {
    fs::read_link("/proc/self").is_ok_and(|pid| pid.as_os_str() == getpid().to_string().as_str())
}

/// Returns 0 if the process is gone.
fn signal_mask(process: impl Display, label: &str) -> u64 {
    let status = fs::read(format!("/proc/{process}/status")).unwrap_or_default();
    String::from_utf8_lossy(&status)
        .lines()
        .find_map(|line| line.strip_prefix(label))
        .and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok())
        .unwrap_or(0)
}

/// Parses `/proc/PID/stat`. The program name may contain spaces and parentheses.
fn parse_stat(stat: &[u8]) -> Option<Process> {
    let stat = String::from_utf8_lossy(stat);
    let (pid, rest) = stat.split_once(' ')?;
    let mut fields = rest[rest.rfind(')')? + 1..].split_ascii_whitespace();
    let state = fields.next()?;
    let (parent, group) = (fields.next()?.parse().ok()?, fields.next()?.parse().ok()?);
    // A process whose main thread has exited shows as a zombie while its other threads run.
    let dead = matches!(state, "Z" | "X") && matches!(fields.nth(14), None | Some("0" | "1"));
    Process::new(pid.parse().ok()?, parent, group, dead)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_name_with_parentheses_is_parsed() {
        let process = parse_stat(b"42 (a) S (b) Z 7 40 1 0").unwrap();
        assert_eq!(Some(process), Process::new(42, 7, 40, true));
    }

    #[test]
    fn a_zombie_with_running_threads_is_alive() {
        for (threads, dead) in [(1, true), (2, false)] {
            let stat = format!("42 (a) Z 7 40 40 0 -1 4 9 0 0 0 0 0 0 0 20 0 {threads} 0 99");
            assert_eq!(parse_stat(stat.as_bytes()).unwrap().dead, dead);
        }
    }
}
