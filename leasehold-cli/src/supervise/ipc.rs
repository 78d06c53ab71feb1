//! The socket between `run` and its supervisor. It carries the assignment once, then lines in both
//! directions.

use std::ffi::CString;
use std::fmt::Display;
use std::io::{self, IoSlice, IoSliceMut, Read, Write};
use std::mem::MaybeUninit;
use std::os::fd::{BorrowedFd, OwnedFd};
use std::os::unix::net::UnixStream;

use rustix::io::{FdFlags, fcntl_setfd};
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, recvmsg, sendmsg,
};
use tokio::io::{AsyncBufReadExt, BufReader, Lines};

use crate::config::MAX_LOCKS;

/// The lines from the peer. The stream ends when the peer exits.
pub(super) type Receiver = Lines<BufReader<tokio::net::UnixStream>>;

/// The write half of the socket.
#[derive(Debug)]
pub(super) struct Sender(UnixStream);

impl Sender {
    /// Sends a line without blocking. Returns `false` if the peer has exited or the buffer is full.
    pub(super) fn send(&self, line: impl Display) -> bool {
        let line = format!("{line}\n");
        matches!((&self.0).write(line.as_bytes()), Ok(sent) if sent == line.len())
    }
}

/// Splits the socket into its read and write halves.
pub(super) fn split(socket: UnixStream) -> io::Result<(Receiver, Sender)> {
    socket.set_nonblocking(true)?;
    let sender = Sender(socket.try_clone()?);
    let receiver = BufReader::new(tokio::net::UnixStream::from_std(socket)?).lines();
    Ok((receiver, sender))
}

/// Standard input and output, both ends of the liveness pipe, and the hold files.
const MAX_FDS: usize = 4 + MAX_LOCKS;

/// Sends file descriptors. Must be the first message.
pub(super) fn send_fds(socket: &UnixStream, descriptors: &[BorrowedFd<'_>]) -> io::Result<()> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(MAX_FDS))];
    let mut control = SendAncillaryBuffer::new(&mut space);
    if !control.push(SendAncillaryMessage::ScmRights(descriptors)) {
        return Err(io::Error::other("too many descriptors"));
    }
    sendmsg(
        socket,
        &[IoSlice::new(b"\n")],
        &mut control,
        SendFlags::empty(),
    )?;
    Ok(())
}

/// Receives the file descriptors from [`send_fds`].
pub(super) fn receive_fds(socket: &UnixStream) -> io::Result<Vec<OwnedFd>> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(MAX_FDS))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    let mut byte = [0];
    let iov = &mut [IoSliceMut::new(&mut byte)];
    recvmsg(socket, iov, &mut control, RecvFlags::empty())?;
    let descriptors = control.drain().flat_map(|message| match message {
        RecvAncillaryMessage::ScmRights(descriptors) => descriptors.collect(),
        _ => Vec::new(),
    });
    // macOS has no `MSG_CMSG_CLOEXEC`.
    let close_on_exec = |fd: OwnedFd| Ok(fcntl_setfd(&fd, FdFlags::CLOEXEC).map(|()| fd)?);
    descriptors.map(close_on_exec).collect()
}

/// Sends the total length, then each string and a NUL. Blocks while the socket's buffer is full.
pub(super) fn send_strings(mut socket: &UnixStream, strings: &[CString]) -> io::Result<()> {
    let bytes = Vec::from_iter(strings.iter().map(CString::as_bytes_with_nul)).concat();
    socket.write_all(&[&bytes.len().to_ne_bytes(), &bytes[..]].concat())
}

/// Receives the strings from [`send_strings`].
pub(super) fn receive_strings(mut socket: &UnixStream) -> io::Result<Vec<CString>> {
    let mut length = [0; size_of::<usize>()];
    socket.read_exact(&mut length)?;
    let mut bytes = vec![0; usize::from_ne_bytes(length)];
    socket.read_exact(&mut bytes)?;
    let strings = bytes.split_inclusive(|&byte| byte == 0);
    let strings = strings.map(|string| CString::from_vec_with_nul(string.to_vec()));
    strings.collect::<Result<_, _>>().map_err(io::Error::other)
}
