//! Checks the lock names on a command line.

use std::ffi::OsString;
use std::os::unix::fs::PermissionsExt;
use std::path::{Component, Path, PathBuf};

use clap::ArgMatches;

use super::redact::redacted;
use crate::input::warn_if_unclean;
use crate::output::{abbreviated, print_stderr};

/// The most locks that `run` accepts.
const MAX_LOCKS: usize = 64;
/// Linux limits one variable to 128 KiB, including its name and terminator.
const MAX_NAME_BYTES: usize = 128 * 1024 - "LEASEHOLD_NAME=\0".len();

/// Commands that run another one. They may be shell builtins, or missing from cron's `PATH`.
const WRAPPERS: &[&str] = &[
    "chronic", "doas", "env", "exec", "ionice", "nice", "nohup", "runuser", "setsid", "su", "sudo",
    "time", "timeout", "xargs",
];

fn names(matches: &ArgMatches) -> impl Iterator<Item = &String> {
    let values = |id| matches.try_get_many::<String>(id).ok().flatten();
    ["name", "names"].into_iter().filter_map(values).flatten()
}

/// Rejects names that `run` or `elect` could not pass to its command.
pub(super) fn check_limits(matches: &ArgMatches) -> Result<(), String> {
    let mut names = Vec::from_iter(names(matches).map(String::as_str));
    if names.len() > MAX_LOCKS {
        let count = names.len();
        return Err(format!(
            "`run` takes at most {MAX_LOCKS} lock names, got {count}"
        ));
    }
    names.sort_unstable();
    names.dedup();
    match names.join("\n").len() {
        ..=MAX_NAME_BYTES => Ok(()),
        bytes => Err(format!(
            "the lock names must fit into the {MAX_NAME_BYTES} bytes of LEASEHOLD_NAME, got \
             {bytes}; use shorter names"
        )),
    }
}

/// Warns of lock names that are valid, but probably not what the user meant.
pub(super) fn warn(subcommand: &str, matches: &ArgMatches) {
    let is_lock = !["semaphore", "latch", "counter"].contains(&subcommand);
    let command = matches.try_get_many::<OsString>("command").ok().flatten();
    let command = Vec::from_iter(command.into_iter().flatten());
    for (position, name) in names(matches).enumerate() {
        let shown = redacted(name);
        warn_if_unclean(name, || format!("the name {shown:?}"));
        if position > 0 && is_program(name) {
            print_stderr(&format!(
                "warning: {shown:?} is used as a lock name; put it after -- to run it, or before \
                 the other names to silence this warning"
            ));
        } else if is_lock && is_ambiguous_path(name, &command) {
            print_stderr(&format!(
                "warning: the lock name {shown:?} is only a string, so another path to the same \
                 file is another lock; use the path that realpath prints, or a name such as \
                 lock:backup"
            ));
        }
    }
}

/// Warns of a line from `consul lock`, whose `-n` takes the number of holders.
pub(super) fn warn_of_count(args: &[OsString], run: &ArgMatches) {
    let options = args.split(|arg| arg == "--").next().unwrap_or_default();
    let follows_flag = |name: &str| {
        options
            .windows(2)
            .any(|pair| pair[0] == "-n" && pair[1] == name)
    };
    let is_number = |name: &str| !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_digit());
    if let Some(number) = names(run).find(|name| is_number(name) && follows_flag(name)) {
        let number = abbreviated(number);
        print_stderr(&format!(
            "warning: \"{number}\" is used as a lock name, because -n means --no-wait; write \
             --permits {number} to allow that many holders, or --no-wait to silence this warning"
        ));
    }
}

fn is_program(name: &str) -> bool {
    let is_executable = |path: PathBuf| {
        path.metadata()
            .is_ok_and(|file| file.is_file() && file.permissions().mode() & 0o111 != 0)
    };
    if name.contains('/') {
        return is_executable(name.into());
    }
    let path = std::env::var_os("PATH").unwrap_or_else(|| "/bin:/usr/bin".into());
    WRAPPERS.contains(&name)
        || std::env::split_paths(&path).any(|dir| is_executable(dir.join(name)))
}

/// Returns `true` if `name` is meant as a path, and is relative or has redundant parts.
fn is_ambiguous_path(name: &str, command: &[&OsString]) -> bool {
    let path = Path::new(name);
    match path.components().next() {
        Some(Component::CurDir | Component::ParentDir) => true,
        Some(Component::RootDir) => {
            name != "/"
                && name
                    .split('/')
                    .skip(1)
                    .any(|part| ["", ".", ".."].contains(&part))
        }
        // A name such as `orders/42` or `backup` is rarely a file.
        _ => (name.contains('/') || command.iter().any(|word| *word == name)) && path.exists(),
    }
}
