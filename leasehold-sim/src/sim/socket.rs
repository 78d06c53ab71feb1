//! The client's end of a simulated TCP connection. Its buffers have no limit.

use std::cell::{Cell, RefCell};
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::mpsc::{self, UnboundedReceiver, UnboundedSender};

use super::Host;

thread_local! {
    static CALLS: RefCell<Vec<(ConnectionId, Call)>> = const { RefCell::new(vec![]) };
    static NEXT_ID: Cell<u64> = const { Cell::new(1) };
}

/// Identifies a connection. Later connections have higher IDs.
pub type ConnectionId = u64;

/// Returns an unused ID.
#[must_use]
pub fn next_id() -> ConnectionId {
    NEXT_ID.replace(NEXT_ID.get() + 1)
}

/// What a client has asked of the network.
#[derive(Debug)]
#[expect(clippy::exhaustive_enums, reason = "the crate is not published")]
pub enum Call {
    /// Opens a connection.
    Connect {
        /// The client's host.
        host: Host,
        /// The server's port.
        port: u16,
        /// Takes an empty message once the server has accepted, and then its data. Dropping it
        /// refuses or closes the connection.
        input: UnboundedSender<Bytes>,
    },
    /// Sends data.
    Write(Bytes),
    /// Closes the connection.
    Close,
}

/// Takes the calls that all clients have made, in their order.
#[must_use]
pub fn take_calls() -> Vec<(ConnectionId, Call)> {
    CALLS.take()
}

pub(crate) struct TcpStream {
    id: ConnectionId,
    input: UnboundedReceiver<Bytes>,
    unread: Bytes,
}

impl TcpStream {
    pub(crate) async fn connect(address: &SocketAddr) -> io::Result<Self> {
        let (sender, input) = mpsc::unbounded_channel();
        let mut stream = Self {
            id: next_id(),
            input,
            unread: Bytes::new(),
        };
        stream.call(Call::Connect {
            host: Host::current(),
            port: address.port(),
            input: sender,
        });
        match stream.input.recv().await {
            Some(_) => Ok(stream),
            None => Err(io::ErrorKind::ConnectionRefused.into()),
        }
    }

    fn call(&self, call: Call) {
        CALLS.with_borrow_mut(|calls| calls.push((self.id, call)));
    }
}

impl Drop for TcpStream {
    fn drop(&mut self) {
        self.call(Call::Close);
    }
}

impl AsyncRead for TcpStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.unread.is_empty() {
            self.unread = ready!(self.input.poll_recv(context)).unwrap_or_default();
        }
        let length = self.unread.len().min(buffer.remaining());
        buffer.put_slice(&self.unread.split_to(length));
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for TcpStream {
    fn poll_write(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.call(Call::Write(Bytes::copy_from_slice(bytes)));
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}
