//! Executes the command with the state that `run` inherited.

use std::convert::Infallible;
use std::env;
use std::ffi::{CString, OsStr, OsString};
use std::fs::File;
use std::io::{self, PipeReader, PipeWriter, Read};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use nix::unistd::execve;
use rustix::process::{Pid, getpid, getppid};
use serde::{Deserialize, Serialize};

use super::protocol::{Report, Role, State};
use crate::platform::platform;
use crate::platform::sys::{self, Action};

/// How much of a file is read to distinguish a script from a binary for another architecture.
const TEXT_PROBE_BYTES: u64 = 512;
/// The search path if `PATH` is unset.
const DEFAULT_PATH: &str = "/bin:/usr/bin";

/// What the command starts with.
#[derive(Clone, Deserialize, Serialize)]
pub(super) struct Program {
    /// The files to try, in order.
    paths: Vec<OsString>,
    argv: Vec<CString>,
    environment: Vec<CString>,
    blocked_signals: Vec<i32>,
}

impl Program {
    /// The command gets the signal mask of this thread, and the environment with `changes`.
    pub(super) fn new(
        argv: &[OsString],
        changes: Vec<(&str, Option<OsString>)>,
    ) -> io::Result<Self> {
        let mut variables = Vec::from_iter(env::vars_os());
        for (name, value) in changes {
            variables.retain(|(existing, _)| existing != name);
            variables.extend(value.map(|value| (name.into(), value)));
        }
        let pair = |(name, value): (OsString, OsString)| {
            CString::new([name.as_bytes(), b"=", value.as_bytes()].concat())
        };
        let paths = candidates(argv.first().ok_or(Errno::EINVAL)?);
        let argv = argv.iter().map(|arg| CString::new(arg.as_bytes()));
        Ok(Self {
            paths: paths.into_iter().map(OsString::from).collect(),
            argv: argv.collect::<Result<_, _>>()?,
            environment: variables.into_iter().map(pair).collect::<Result<_, _>>()?,
            blocked_signals: sys::blocked_signals()?,
        })
    }
}

/// Delays the command until every process that has a copy of this has opened it, or has exited.
pub(super) struct Gate(PipeReader, Option<PipeWriter>);

impl Gate {
    pub(super) fn new() -> io::Result<Self> {
        io::pipe().map(|(reader, writer)| Self(reader, Some(writer)))
    }

    pub(super) fn open(&mut self) {
        self.1 = None;
    }
}

/// Forks the process that becomes the command.
pub(super) fn fork(
    program: &Program,
    state: &State,
    reports: &UnixStream,
    gate: &mut Gate,
) -> io::Result<Pid> {
    let supervisor = getpid();
    sys::fork(None, || {
        state.register(Role::Command);
        let Err(error) = launch(program, supervisor, gate);
        Report::ExecFailed(error.raw_os_error().unwrap_or(libc::EINVAL)).send(reports);
    })
}

fn launch(program: &Program, supervisor: Pid, gate: &mut Gate) -> io::Result<Infallible> {
    platform().die_with_parent()?;
    for number in sys::signal_numbers() {
        // flock(1) resets `SIGCHLD` too.
        let ignored = sys::ignored_at_start(number) && number != libc::SIGCHLD;
        sys::set_action(
            number,
            if ignored {
                Action::Ignore
            } else {
                Action::Default
            },
        );
    }
    gate.open();
    gate.0.read_to_end(&mut Vec::new())?;
    // The kernel sends no signal for a supervisor that died before the first call.
    if getppid() != Some(supervisor) {
        sys::kill(getpid().as_raw_pid(), libc::SIGKILL);
    }
    sys::block_only(&program.blocked_signals)?;
    exec(program)
}

/// Like execvp(3), except that the shell gets only a file whose first line is text.
fn exec(program: &Program) -> io::Result<Infallible> {
    let (argv, environment) = (&program.argv, &program.environment);
    let mut failure = Errno::ENOENT;
    for path in &program.paths {
        let file = CString::new(path.as_os_str().as_bytes())?;
        let Err(errno) = execve(&file, argv, environment);
        match errno {
            Errno::ENOEXEC if is_text(path.as_ref()) => {
                let shell = [c"/bin/sh".into(), c"--".into(), file];
                return Ok(execve(
                    c"/bin/sh",
                    &[&shell[..], &argv[1..]].concat(),
                    environment,
                )?);
            }
            Errno::EACCES => failure = errno,
            // The search continues after an entry of `PATH` that is no usable directory.
            Errno::ENOENT
            | Errno::ENOTDIR
            | Errno::ENAMETOOLONG
            | Errno::ESTALE
            | Errno::ENODEV
            | Errno::ETIMEDOUT
                if !argv[0].as_bytes().contains(&b'/') => {}
            _ => return Err(errno.into()),
        }
    }
    Err(failure.into())
}

/// Returns the paths at which to try `program`, in order.
fn candidates(program: &OsStr) -> Vec<PathBuf> {
    if program.is_empty() || program.as_bytes().contains(&b'/') {
        return vec![program.into()];
    }
    env::split_paths(&env::var_os("PATH").unwrap_or_else(|| DEFAULT_PATH.into()))
        .map(|directory| directory.join(program))
        .collect()
}

/// Checks only the first line, because a script may contain an archive.
fn is_text(path: &Path) -> bool {
    head(path).is_some_and(|head| head.into_iter().find(|byte| b"\0\n".contains(byte)) != Some(0))
}

fn head(path: &Path) -> Option<Vec<u8>> {
    let mut head = Vec::new();
    let mut file = File::open(path).ok()?.take(TEXT_PROBE_BYTES);
    file.read_to_end(&mut head).ok().map(|_| head)
}

/// Explains why the command could not be started.
///
/// The kernel reports a missing interpreter as if the script itself were missing.
pub(crate) fn describe_failure(argv: &[OsString], error: &io::Error) -> String {
    let program = argv.first().map(OsString::as_os_str).unwrap_or_default();
    let script = (error.kind() == io::ErrorKind::NotFound)
        .then(|| candidates(program).into_iter().find(|path| path.is_file()))
        .flatten();
    let is_shell_command = argv.len() == 1 && program.to_string_lossy().contains(' ');
    let reason = match script.as_deref().and_then(interpreter) {
        Some(name) if name.ends_with('\r') => {
            "the script has Windows line endings (CRLF); convert them to LF".to_owned()
        }
        Some(name) => format!("its interpreter {name:?} was not found"),
        None if error.kind() == io::ErrorKind::NotFound && is_shell_command => {
            format!("{error}; to run a shell command, use -c")
        }
        None => error.to_string(),
    };
    format!("cannot run {:?}: {reason}", program.to_string_lossy())
}

/// Returns the program that follows `#!` on the first line of `script`.
fn interpreter(script: &Path) -> Option<String> {
    let head = head(script)?;
    let line = String::from_utf8_lossy(head.strip_prefix(b"#!")?);
    let mut words = line
        .trim_start_matches([' ', '\t'])
        .split([' ', '\t', '\n']);
    words.next().map(str::to_owned)
}
