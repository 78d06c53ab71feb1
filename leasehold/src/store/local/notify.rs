//! Release notifications between processes.
//!
//! Each store binds one Unix datagram socket when it first waits. A datagram contains only the name
//! of a channel.

use std::fs;
use std::io;
use std::os::unix::net::UnixDatagram as StdDatagram;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use socket2::{SockAddr, SockRef};
use tokio::net::UnixDatagram;

use super::reserve;
use crate::op::keyspace::Notification;
use crate::platform::files::create_dir;
use crate::sync::Mutex;

/// The size of the receive buffer. Waiters on a channel with a longer name rely on polling.
const MAX_DATAGRAM_LEN: usize = 1 << 16;

/// The address at which a store receives notifications.
#[derive(Debug)]
pub(super) struct WakeReceiver {
    pub(super) name: String,
    path: PathBuf,
    unbound: Mutex<Option<Arc<UnixDatagram>>>,
}

impl WakeReceiver {
    /// Creates an unbound socket, and chooses a unique name in `dir` for it.
    pub(super) fn new(dir: &Path) -> io::Result<(Self, Arc<UnixDatagram>)> {
        // Add a random part, because processes in different containers can have the same PID.
        let random = getrandom::u32().map_err(|error| io::Error::other(error.to_string()))?;
        let name = format!("{}-{random:08x}.sock", std::process::id());
        let socket = Arc::new(reserve::open_unreserved(UnixDatagram::unbound)?);
        let (path, unbound) = (dir.join(&name), Mutex::new(Some(Arc::clone(&socket))));
        Ok((
            Self {
                name,
                path,
                unbound,
            },
            socket,
        ))
    }

    /// Creates the socket file on the first call, if `may_bind`. This needs no new descriptor.
    pub(super) fn bind_once(&self, may_bind: impl FnOnce() -> bool) -> io::Result<()> {
        // A concurrent caller must not return before the file exists.
        let mut unbound = self.unbound.lock();
        match unbound.take() {
            Some(socket) if may_bind() => self.bind(&socket),
            _ => Ok(()),
        }
    }

    /// Returns `true` if the socket file was removed, so that no sender can reach it.
    pub(super) fn is_unlinked(&self) -> bool {
        !self.path.exists()
    }

    /// Binds a new socket under the same name, which the lock files already list.
    pub(super) fn rebind(&self) -> io::Result<UnixDatagram> {
        let socket = reserve::open_unreserved(UnixDatagram::unbound)?;
        self.bind(&socket)?;
        Ok(socket)
    }

    /// Binds under a temporary name first, so that a sweep cannot mistake the socket for a dead
    /// one.
    fn bind(&self, socket: &UnixDatagram) -> io::Result<()> {
        self.path.parent().map_or(Ok(()), create_dir)?;
        let temp_path = self.path.with_extension("new");
        SockRef::from(socket).bind(&SockAddr::unix(&temp_path)?)?;
        fs::rename(&temp_path, &self.path)
    }

    pub(super) fn unlink(&self) {
        if self.unbound.lock().take().is_none() {
            let _ = fs::remove_file(&self.path);
        }
    }
}

/// Receives a notification and returns its channel.
pub(super) async fn recv_channel(
    socket: &UnixDatagram,
    buffer: &mut Vec<u8>,
) -> io::Result<String> {
    // Most short-lived processes receive nothing, and so need no buffer.
    socket.readable().await?;
    buffer.resize(MAX_DATAGRAM_LEN, 0);
    let length = socket.recv(buffer).await?;
    Ok(String::from_utf8_lossy(&buffer[..length]).into_owned())
}

/// Sends notifications to the sockets in a directory.
#[derive(Debug)]
pub(super) struct WakeSender {
    dir: PathBuf,
    socket: StdDatagram,
}

impl WakeSender {
    pub(super) fn new(dir: PathBuf) -> io::Result<Self> {
        let socket = StdDatagram::unbound()?;
        socket.set_nonblocking(true)?;
        Ok(Self { dir, socket })
    }

    /// Sends `notification` to the socket `name`. Returns `false` if the socket is missing or
    /// closed.
    ///
    /// Other errors, such as a full buffer, are ignored: the waiter detects the release by polling.
    pub(super) fn send(&self, name: &str, notification: &Notification) -> bool {
        let channel = notification.channel.as_bytes();
        let sent = self.socket.send_to(channel, self.dir.join(name));
        !sent.is_err_and(|error| is_dead_socket(&error))
    }

    /// Returns `true` if the socket file exists. A dead process's file remains until it is swept.
    pub(super) fn socket_exists(&self, name: &str) -> bool {
        self.dir.join(name).exists()
    }

    /// Removes the sockets of dead processes.
    pub(super) fn sweep(&self) -> io::Result<()> {
        for entry in fs::read_dir(&self.dir)? {
            let path = entry?.path();
            let probe = StdDatagram::unbound()?;
            if probe
                .connect(&path)
                .is_err_and(|error| is_dead_socket(&error))
            {
                let _ = fs::remove_file(path);
            }
        }
        Ok(())
    }
}

fn is_dead_socket(error: &io::Error) -> bool {
    use io::ErrorKind::{ConnectionRefused, NotFound};
    matches!(error.kind(), ConnectionRefused | NotFound)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn sender_reaches_a_socket_until_it_is_closed() {
        let dir = tempfile::tempdir().unwrap();
        let sender = WakeSender::new(dir.path().to_owned()).unwrap();
        let (receiver, socket) = WakeReceiver::new(dir.path()).unwrap();
        assert!(receiver.is_unlinked());
        receiver.bind_once(|| true).unwrap();
        let notification = Notification {
            channel: "channel".to_owned(),
            payload: "0".into(),
        };
        assert!(sender.send(&receiver.name, &notification));
        assert_eq!(recv_channel(&socket, &mut vec![]).await.unwrap(), "channel");
        sender.sweep().unwrap();
        assert!(receiver.path.exists(), "a sweep keeps live sockets");
        drop(socket);
        assert!(!sender.send(&receiver.name, &notification));
        sender.sweep().unwrap();
        assert!(!receiver.path.exists());
    }
}
