//! The [`Platform`] trait and its POSIX implementation.

use std::ffi::CStr;
use std::io::{self, Read};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use rustix::process::{Pid, Resource, Rlimit, setrlimit};
use rustix::time::ClockId;

use super::process::Process;

/// Prints each of its arguments that is an ignored signal. A shell cannot trap a signal that was
/// ignored when it started.
const PRINT_IGNORED: &str = r#"for n; do
    ignored=$n; trap ignored= "$n"; kill "-$n" $$; echo $ignored
done"#;

/// In the signal masks of this trait, bit n - 1 stands for signal n.
pub(crate) trait Platform {
    /// Returns a clock that processes share, and that advances during system suspend.
    fn clock(&self) -> ClockId {
        ClockId::Monotonic
    }

    /// Returns a path that executes this binary.
    fn executable(&self) -> io::Result<PathBuf> {
        std::env::current_exe()
    }

    /// Sets the name that ps(1) shows, if possible.
    fn set_process_name(&self, _name: &CStr) {}

    /// Prevents a core dump of this process.
    fn disable_core_dump(&self) {
        let (current, maximum) = (Some(0), Some(0));
        let _ = setrlimit(Resource::Core, Rlimit { current, maximum });
    }

    /// Returns `true` if [`Self::adopt_orphans`] has an effect.
    fn adopts_orphans(&self) -> bool {
        false
    }

    /// Sets whether descendants whose parent exits become children of this process.
    fn adopt_orphans(&self, _enabled: bool) -> io::Result<()> {
        Ok(())
    }

    /// Makes the kernel kill this process when its parent exits, if possible.
    fn die_with_parent(&self) -> io::Result<()> {
        Ok(())
    }

    /// Returns the process table, or `None` if it is unavailable.
    fn processes(&self) -> Option<Vec<Process>> {
        processes()
    }

    /// Returns `true` if `pid` is known to have started with `entry`, a `NAME=value` pair, in its
    /// environment.
    fn has_env(&self, _pid: Pid, _entry: &CStr) -> bool {
        false
    }

    /// Returns a mask that shows which of the `candidates` this process ignores.
    fn ignored_signals(&self, candidates: &[i32]) -> u64 {
        ignored_signals(candidates)
    }

    /// Returns the mask of the signals that `pid` is known to ignore.
    fn signals_ignored_by(&self, _pid: Pid) -> u64 {
        0
    }

    /// Returns the mask of the signals that are known to be pending for `pid`.
    fn signals_pending_for(&self, _pid: Pid) -> u64 {
        0
    }
}

pub(super) struct Portable;

impl Platform for Portable {}

/// Reads the process table from ps(1).
fn processes() -> Option<Vec<Process>> {
    let mut ps = Command::new("/bin/ps");
    ps.args(["-A", "-opid=", "-oppid=", "-opgid=", "-ostat="]);
    let (ps_pid, table) = output(&mut ps).filter(|(_, table)| !table.is_empty())?;
    let parse = |line: &str| {
        let mut fields = line.split_ascii_whitespace();
        let mut number = || fields.next()?.parse::<i32>().ok();
        let (pid, parent, group) = (number()?, number()?, number()?);
        let dead = fields.next()?.starts_with('Z') || pid.cast_unsigned() == ps_pid;
        Process::new(pid, parent, group, dead)
    };
    Some(table.lines().filter_map(parse).collect())
}

/// Asks a shell which signals it inherited as ignored. sigaction(2) would need `unsafe`.
fn ignored_signals(candidates: &[i32]) -> u64 {
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", PRINT_IGNORED, "sh"]);
    shell.args(candidates.iter().map(ToString::to_string));
    let (_, ignored) = output(&mut shell).unwrap_or_default();
    let numbers = ignored.lines().filter_map(|line| line.parse::<u8>().ok());
    numbers.fold(0, |mask, number| mask | 1 << (number - 1))
}

/// Runs a utility, and returns its pid and its output.
fn output(command: &mut Command) -> Option<(u32, String)> {
    // Its own group keeps it from the signals that are sent to ours.
    command.env_clear().process_group(0);
    command.stdin(Stdio::null()).stderr(Stdio::null());
    let mut child = command.stdout(Stdio::piped()).spawn().ok()?;
    let mut text = String::new();
    let read = child.stdout.take()?.read_to_string(&mut text);
    // This fails if a task that reaps every child was first.
    let _ = child.wait();
    read.ok().map(|_| (child.id(), text))
}
