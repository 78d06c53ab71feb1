//! Starts the command with a parent-death signal, and resolves it as a shell would.
//!
//! A process can only set its own parent-death signal, and running code between fork and exec needs
//! `unsafe`. So the supervisor starts this binary as a launcher, which sets the signal and then
//! replaces itself with the command.

use std::convert::Infallible;
use std::env;
use std::ffi::{CString, OsStr, OsString};
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Seek, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use nix::errno::Errno;
use nix::unistd::{dup2_stdin, execv};
use rustix::fs::{MemfdFlags, memfd_create};
use rustix::net::sockopt::socket_peercred;
use rustix::process::{Pid, Signal, getppid, set_parent_process_death_signal};

use super::ipc;
use super::role::Role;

/// How much of a file is read to distinguish a script from a binary for another architecture.
const TEXT_PROBE_BYTES: u64 = 512;
/// The search path if `PATH` is unset.
const DEFAULT_PATH: &str = "/bin:/usr/bin";

/// Writes the command line to an anonymous file for the launcher.
///
/// If it were among the supervisor's arguments, `pkill -f CMD` would select the supervisor too.
pub(super) fn argv_file(argv: &[OsString]) -> io::Result<File> {
    let mut file = File::from(memfd_create("argv", MemfdFlags::CLOEXEC)?);
    for argument in argv {
        file.write_all(CString::new(argument.as_bytes())?.as_bytes_with_nul())?;
    }
    file.rewind()?;
    Ok(file)
}

/// The leader of a new process group, waiting to become the command. It exits if this is dropped.
pub(super) struct Launcher {
    pub(super) pid: Pid,
    socket: UnixStream,
}

impl Launcher {
    /// Call this on the main thread: the parent-death signal fires when the calling thread exits.
    pub(super) fn spawn(stdout: OwnedFd) -> io::Result<Self> {
        let (socket, theirs) = UnixStream::pair()?;
        let child = Role::Launcher
            .command()
            .stdin(OwnedFd::from(theirs))
            .stdout(stdout)
            .process_group(0)
            .spawn()?;
        let pid = Pid::from_child(&child);
        Ok(Self { pid, socket })
    }

    /// Tells the launcher to execute the command in `argv_file`, and waits for the result.
    pub(super) fn exec(mut self, argv_file: OwnedFd, stdin: OwnedFd) -> io::Result<()> {
        ipc::send_fds(&self.socket, &[argv_file.as_fd(), stdin.as_fd()])?;
        let mut errno = [0; 4];
        match self.socket.read_exact(&mut errno) {
            Ok(()) => Err(io::Error::from_raw_os_error(i32::from_ne_bytes(errno))),
            // Either exec closed the socket, or the launcher died and its wait status says why.
            Err(_) => Ok(()),
        }
    }
}

/// The launcher's entry point. Returns only if the command could not be started.
pub(super) fn main() -> io::Result<()> {
    let mut socket = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    let Err(error) = launch(&socket);
    let errno = error.raw_os_error().unwrap_or(Errno::EINVAL as i32);
    // If the supervisor has exited, `run` reports that instead.
    let _ = socket.write_all(&errno.to_ne_bytes());
    Ok(())
}

fn launch(socket: &UnixStream) -> io::Result<Infallible> {
    set_parent_process_death_signal(Some(Signal::KILL))?;
    // The kernel sends no signal if the supervisor died before that call.
    if getppid() != Some(socket_peercred(socket)?.pid) {
        return Err(Errno::ESRCH.into());
    }
    let [argv_file, stdin] =
        <[OwnedFd; 2]>::try_from(ipc::receive_fds(socket)?).map_err(|_| Errno::EBADF)?;
    let mut argv = Vec::new();
    for argument in BufReader::new(File::from(argv_file)).split(0) {
        argv.push(CString::new(argument?)?);
    }
    dup2_stdin(stdin)?;
    // Rust ignores SIGPIPE, which the command would inherit. Exec resets a handler to the default.
    signal_hook::flag::register(Signal::PIPE.as_raw(), Arc::new(AtomicBool::new(false)))?;
    exec(&argv)
}

/// Like execvp(3), except that it never passes a binary file to the shell.
fn exec(argv: &[CString]) -> io::Result<Infallible> {
    let (program, arguments) = argv.split_first().ok_or(Errno::EINVAL)?;
    let mut failure = Errno::ENOENT;
    for path in candidates(OsStr::from_bytes(program.as_bytes())) {
        let file = CString::new(path.as_os_str().as_bytes())?;
        let Err(errno) = execv(&file, argv);
        match errno {
            Errno::ENOEXEC if is_text(&path) => {
                let shell = [c"/bin/sh".into(), c"--".into(), file];
                return Ok(execv(c"/bin/sh", &[&shell[..], arguments].concat())?);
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
    let mut head = Vec::new();
    let read = File::open(path).and_then(|file| file.take(TEXT_PROBE_BYTES).read_to_end(&mut head));
    read.is_ok() && !head.contains(&0)
}
