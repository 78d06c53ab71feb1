//! The first message from `run` to the supervisor: the command, its lease and its descriptors.
//!
//! The supervisor starts while `run` acquires the lock, so none of this can be inherited. And if
//! the command line were among its arguments, `pkill -f CMD` would select the supervisor too.

use std::ffi::CString;
use std::io::{self, Read, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;

use rustix::process::Pid;

use super::ipc;

pub(super) struct Assignment {
    pub(super) settings: Settings,
    pub(super) argv: Vec<CString>,
    /// The command's `NAME=value` pairs.
    pub(super) environment: Vec<CString>,
    pub(super) stdin: OwnedFd,
    pub(super) stdout: OwnedFd,
    pub(super) liveness_reader: OwnedFd,
    pub(super) liveness_writer: OwnedFd,
    pub(super) holds: Vec<OwnedFd>,
}

#[derive(Clone, Copy)]
pub(super) struct Settings {
    /// When the lease expires, in milliseconds since boot.
    pub(super) deadline: u64,
    /// Milliseconds between TERM and KILL.
    pub(super) grace: u64,
    /// The process group of `run`, if there is a terminal.
    pub(super) terminal_of: Option<Pid>,
    /// Whether the command gets the terminal's foreground at once.
    pub(super) foreground: bool,
    /// Whether the command inherits the hold files.
    pub(super) inherit_holds: bool,
}

impl Assignment {
    pub(super) fn send(self, mut socket: &UnixStream) -> io::Result<()> {
        let fixed = [
            &self.stdin,
            &self.stdout,
            &self.liveness_reader,
            &self.liveness_writer,
        ];
        let descriptors = fixed.into_iter().chain(&self.holds).map(AsFd::as_fd);
        ipc::send_fds(socket, &Vec::from_iter(descriptors))?;
        let numbers = [
            self.settings.deadline,
            self.settings.grace,
            Pid::as_raw(self.settings.terminal_of).unsigned_abs().into(),
            self.settings.foreground.into(),
            self.settings.inherit_holds.into(),
            self.holds.len() as u64,
        ];
        socket.write_all(numbers.map(u64::to_ne_bytes).as_flattened())?;
        ipc::send_strings(socket, &self.argv)?;
        ipc::send_strings(socket, &self.environment)
    }

    /// Waits for the assignment. Returns `None` if `run` exits without sending one.
    pub(super) fn receive(mut socket: &UnixStream) -> io::Result<Option<Self>> {
        let mut fixed = ipc::receive_fds(socket)?;
        let mut numbers = [[0; 8]; 6];
        match socket.read_exact(numbers.as_flattened_mut()) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
            result => result?,
        }
        let [
            deadline,
            grace,
            terminal_of,
            foreground,
            inherit_holds,
            hold_count,
        ] = numbers.map(u64::from_ne_bytes);
        // The kernel drops the descriptors that exceed this process's limit.
        let holds = fixed.split_off(fixed.len().min(4));
        let fixed = <[OwnedFd; 4]>::try_from(fixed).ok();
        let [stdin, stdout, liveness_reader, liveness_writer] = fixed
            .filter(|_| holds.len() as u64 == hold_count)
            .ok_or_else(|| io::Error::other("it received too few file descriptors"))?;
        Ok(Some(Self {
            settings: Settings {
                deadline,
                grace,
                terminal_of: terminal_of.try_into().ok().and_then(Pid::from_raw),
                foreground: foreground != 0,
                inherit_holds: inherit_holds != 0,
            },
            argv: ipc::receive_strings(socket)?,
            environment: ipc::receive_strings(socket)?,
            stdin,
            stdout,
            liveness_reader,
            liveness_writer,
            holds,
        }))
    }
}
