//! Queries that POSIX offers only through its utilities.

use std::io::Read;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

use super::Process;

/// Prints each of its arguments that is an ignored signal. A shell cannot trap a signal that was
/// ignored when it started.
const PRINT_IGNORED: &str = r#"for n; do
    ignored=$n; trap ignored= "$n"; kill "-$n" $$; echo $ignored
done"#;

/// Reads the process table from ps(1).
pub(super) fn processes() -> Option<Vec<Process>> {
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
pub(super) fn ignored_signals(candidates: &[i32]) -> u64 {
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
