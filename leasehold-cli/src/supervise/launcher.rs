//! The launcher: a fork of the supervisor that becomes the command once the monitor is in place.

use std::convert::Infallible;
use std::env;
use std::ffi::{CString, OsStr, OsString};
use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use nix::errno::Errno;
use nix::sys::signal::SigSet;
use nix::unistd::{dup2_stdin, dup2_stdout, execve};
use rustix::process::{Pid, Signal, getpid, getppid};

use super::fork::fork;
use crate::platform::platform;

/// How much of a file is read to distinguish a script from a binary for another architecture.
const TEXT_PROBE_BYTES: u64 = 512;
/// The search path if `PATH` is unset.
const DEFAULT_PATH: &str = "/bin:/usr/bin";

/// What the command starts with.
pub(super) struct Program {
    pub(super) argv: Vec<CString>,
    pub(super) environment: Vec<CString>,
    pub(super) stdin: OwnedFd,
    pub(super) stdout: OwnedFd,
    pub(super) signal_mask: SigSet,
}

/// The leader of a new process group, waiting to become the command. It exits if this is dropped.
pub(super) struct Launcher {
    pub(super) pid: Pid,
    socket: UnixStream,
}

impl Launcher {
    pub(super) fn fork(program: Program) -> io::Result<Self> {
        let (socket, mut theirs) = UnixStream::pair()?;
        let supervisor = getpid();
        if let Some(pid) = fork(c"hold-launcher", None)? {
            return Ok(Self { pid, socket });
        }
        drop(socket);
        let Err(error) = launch(program, supervisor, &theirs);
        let errno = error.raw_os_error().unwrap_or(Errno::EINVAL as i32);
        // If the supervisor has exited, `run` reports that instead.
        let _ = theirs.write_all(&errno.to_ne_bytes());
        std::process::exit(1)
    }

    /// Tells the launcher to execute the command, and waits for the result.
    pub(super) fn exec(mut self) -> io::Result<()> {
        self.socket.write_all(&[0])?;
        let mut errno = [0; 4];
        match self.socket.read_exact(&mut errno) {
            Ok(()) => Err(io::Error::from_raw_os_error(i32::from_ne_bytes(errno))),
            // Either exec closed the socket, or the launcher died and its wait status says why.
            Err(_) => Ok(()),
        }
    }
}

fn launch(program: Program, supervisor: Pid, mut socket: &UnixStream) -> io::Result<Infallible> {
    platform().die_with_parent()?;
    // The kernel sends no signal if the supervisor died before that call.
    if getppid() != Some(supervisor) {
        return Err(Errno::ESRCH.into());
    }
    dup2_stdin(program.stdin)?;
    dup2_stdout(program.stdout)?;
    // Rust ignores SIGPIPE, and the parent of `run` may ignore SIGCHLD. The command must inherit
    // neither, and exec resets a handler to the default.
    for signal in [Signal::PIPE, Signal::CHILD] {
        signal_hook::flag::register(signal.as_raw(), Arc::default())?;
    }
    socket.read_exact(&mut [0])?;
    program.signal_mask.thread_set_mask()?;
    exec(&program.argv, &program.environment)
}

/// Like execvp(3), except that it never passes a binary file to the shell.
fn exec(argv: &[CString], environment: &[CString]) -> io::Result<Infallible> {
    let (program, arguments) = argv.split_first().ok_or(Errno::EINVAL)?;
    let mut failure = Errno::ENOENT;
    for path in candidates(OsStr::from_bytes(program.as_bytes())) {
        let file = CString::new(path.as_os_str().as_bytes())?;
        let Err(errno) = execve(&file, argv, environment);
        match errno {
            Errno::ENOEXEC if is_text(&path) => {
                let shell = [c"/bin/sh".into(), c"--".into(), file];
                return Ok(execve(
                    c"/bin/sh",
                    &[&shell[..], arguments].concat(),
                    environment,
                )?);
            }
            Errno::EACCES => failure = errno,
            Errno::ENOENT | Errno::ENOTDIR | Errno::ESTALE | Errno::ENODEV | Errno::ETIMEDOUT => {
                if failure != Errno::EACCES {
                    failure = errno;
                }
            }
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

fn is_text(path: &Path) -> bool {
    head(path).is_some_and(|head| !head.contains(&0))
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
    let reason = match script.as_deref().and_then(interpreter) {
        Some(name) if name.ends_with('\r') => {
            "the script has Windows line endings (CRLF); convert them to LF".to_owned()
        }
        Some(name) => format!("its interpreter {name:?} was not found"),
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
