//! A socket that any runtime can poll.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::runtime::{Handle, Id};

/// A tokio socket, whose readiness only the runtime that registered it reports.
pub(crate) trait Registered: AsyncRead + AsyncWrite + Unpin + Sized {
    /// Moves the registration to the current runtime.
    fn register_again(self) -> io::Result<Self>;
}

impl Registered for TcpStream {
    fn register_again(self) -> io::Result<Self> {
        Self::from_std(self.into_std()?)
    }
}

/// A socket that is registered with the runtime that polled it last.
pub(crate) struct Socket<S> {
    /// `None` if a registration has failed.
    stream: Option<S>,
    runtime: Id,
}

impl<S: Registered> Socket<S> {
    /// Wraps a socket of the current runtime.
    pub(crate) fn new(stream: S) -> Self {
        Self {
            stream: Some(stream),
            runtime: Handle::current().id(),
        }
    }

    fn stream(&mut self) -> io::Result<Pin<&mut S>> {
        let current = Handle::current().id();
        if std::mem::replace(&mut self.runtime, current) != current {
            self.stream = self.stream.take().map(S::register_again).transpose()?;
        }
        let stream = self.stream.as_mut().ok_or(io::ErrorKind::NotConnected)?;
        Ok(Pin::new(stream))
    }
}

impl<S: Registered> AsyncRead for Socket<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.stream()?.poll_read(context, buffer)
    }
}

impl<S: Registered> AsyncWrite for Socket<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.stream()?.poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.stream()?.poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.as_ref().is_some_and(S::is_write_vectored)
    }

    /// A socket buffers nothing.
    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.stream()?.poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::net::TcpListener;

    use tokio::io::AsyncReadExt;
    use tokio::runtime::Builder;

    use super::*;

    #[test]
    fn a_socket_outlives_the_runtime_that_opened_it() {
        let new_runtime = || Builder::new_current_thread().enable_io().build().unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let connect = async { Socket::new(TcpStream::connect(address).await.unwrap()) };
        let mut socket = new_runtime().block_on(connect);
        let (mut server, _) = listener.accept().unwrap();
        server.write_all(&[7]).unwrap();
        assert_eq!(new_runtime().block_on(socket.read_u8()).unwrap(), 7);
    }
}
