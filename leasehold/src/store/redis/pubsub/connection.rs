//! The I/O of a pub/sub connection.
//!
//! RESP2 servers send a message as an array, and so does Kvrocks in RESP3. Only its content tells
//! it from a reply, so this connection passes on every frame, and the session matches them.

use std::future::poll_fn;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

use crate::error::{Error, Result};
use crate::store::Clock;
use crate::store::credentials::Credentials;
use crate::store::redis::connect::dial::Endpoint;
use crate::store::redis::connect::negotiation::hello;
use crate::store::redis::connect::reauth;
use crate::store::redis::error::LoginError;
use crate::store::redis::io::dialect::Dialect;
use crate::store::redis::reply::string;
use crate::store::redis::resp::{Commands, Decoder, Value, cmd};

/// A frame from the server.
#[derive(PartialEq, Debug)]
pub(super) enum Frame {
    /// A message was published on this channel.
    Message(String),
    Subscribed(String),
    Unsubscribed(String),
    /// Any other reply.
    Reply(Value),
}

impl Frame {
    fn parse(value: Value) -> Option<Self> {
        let (kind, subject) = match &value {
            Value::Push(items) | Value::Array(items) => {
                (items.first().map(string).unwrap_or_default(), items.get(1))
            }
            _ => return Some(Self::Reply(value)),
        };
        let subject = subject.map(string).unwrap_or_default();
        Some(match kind.as_str() {
            "message" | "smessage" => Self::Message(subject),
            "subscribe" | "ssubscribe" => Self::Subscribed(subject),
            "unsubscribe" | "sunsubscribe" => Self::Unsubscribed(subject),
            _ if matches!(value, Value::Push(_)) => return None,
            _ => Self::Reply(value),
        })
    }
}

/// An `AUTH` that the connection's owner must send, and the channel for its reply.
pub(super) type AuthRequest = (Commands, oneshot::Sender<Value>);

/// An authenticated connection. Dropping it closes the socket.
pub(super) struct PubSubConnection {
    outgoing: mpsc::UnboundedSender<Vec<u8>>,
    /// Closed when the socket is.
    pub(super) frames: mpsc::UnboundedReceiver<Frame>,
    pub(super) auth_requests: mpsc::UnboundedReceiver<AuthRequest>,
    tasks: JoinSet<()>,
}

impl PubSubConnection {
    /// Connects to `server`, whose command connection has found it to speak `dialect`.
    pub(super) async fn open(server: &Endpoint, dialect: Dialect) -> Result<Self> {
        let deadline = Clock::Boot.now().after(server.connect_timeout);
        let credentials = server.credentials(deadline).await?;
        let (auth_sender, auth_requests) = mpsc::unbounded_channel();
        let setup = async {
            let mut connection = Self::start(server.connect(deadline).await?, auth_requests);
            (connection.login(server, dialect, credentials.as_ref())).await?;
            Ok::<_, Error>(connection)
        };
        let connection = Clock::Boot.timeout_at(deadline, setup).await;
        let mut connection =
            connection.ok_or_else(|| timed_out(server, server.connect_timeout))??;
        // A RESP2 subscriber may not send `AUTH`. It reconnects once the server has closed it.
        if dialect == Dialect::Resp3 {
            let send = move |auth| {
                let (sender, reply) = oneshot::channel();
                let _ = auth_sender.send((auth, sender));
                async { reply.await.ok() }
            };
            (connection.tasks).spawn(server.reauthentication(credentials).run(send));
        }
        Ok(connection)
    }

    fn start(
        stream: impl AsyncRead + AsyncWrite + Send + 'static,
        auth_requests: mpsc::UnboundedReceiver<AuthRequest>,
    ) -> Self {
        let (mut reader, mut writer) = tokio::io::split(stream);
        let (outgoing, mut to_write) = mpsc::unbounded_channel::<Vec<u8>>();
        let (sender, frames) = mpsc::unbounded_channel();
        let mut decoder = Decoder::default();
        let read = poll_fn(move |context| {
            decoder.poll_read(context, &mut reader, |value| {
                if let Some(frame) = Frame::parse(value) {
                    let _ = sender.send(frame);
                }
                Ok(())
            })
        });
        let write = async move {
            let mut batch = vec![];
            while to_write.recv_many(&mut batch, usize::MAX).await > 0 {
                writer.write_all(&batch.concat()).await?;
                writer.flush().await?;
                batch.clear();
            }
            io::Result::Ok(())
        };
        let mut tasks = JoinSet::new();
        tasks.spawn(async move {
            tokio::select! {
                _ = read => {}
                _ = write => {}
            }
        });
        Self {
            outgoing,
            frames,
            auth_requests,
            tasks,
        }
    }

    /// Queues a command. If the socket has failed, `frames` reports that.
    pub(super) fn send(&self, command: &Commands) {
        let _ = self.outgoing.send(command.as_bytes().to_vec());
    }

    /// Authenticates, and names the connection for `CLIENT LIST` if the server allows it.
    async fn login(
        &mut self,
        server: &Endpoint,
        dialect: Dialect,
        credentials: Option<&Credentials>,
    ) -> Result<()> {
        let login = match dialect {
            Dialect::Resp3 => Some(hello(credentials)),
            Dialect::Resp2 | Dialect::Minimal => credentials.map(reauth::auth),
        };
        login.iter().for_each(|login| self.send(login));
        self.send(&cmd(&["CLIENT", "SETNAME", &server.name]));
        let failed = |cause| server.login_failed(cause, credentials);
        let closed = || failed(LoginError::Io(Arc::new(io::ErrorKind::BrokenPipe.into())));
        if login.is_some() {
            match self.frames.recv().await {
                Some(Frame::Reply(Value::ServerError(rejection))) => {
                    return Err(failed(LoginError::Rejected(rejection)));
                }
                Some(_) => {}
                None => return Err(closed()),
            }
        }
        let named = self.frames.recv().await;
        named.ok_or_else(closed)?;
        server.login_succeeded(credentials);
        Ok(())
    }
}

fn timed_out(server: &Endpoint, timeout: Duration) -> Error {
    Error::unavailable(format!("cannot connect to {server} within {timeout:?}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pushes_and_arrays_are_the_same_frames() {
        for marker in ['>', '*'] {
            let parse = |kind: &str| {
                let text = format!("{marker}3\r\n${}\r\n{kind}\r\n$1\r\nc\r\n:1", kind.len());
                Frame::parse(crate::store::redis::resp::parse(&text))
            };
            for prefix in ["", "s"] {
                let parse = |kind: &str| parse(&format!("{prefix}{kind}")).unwrap();
                assert_eq!(parse("message"), Frame::Message("c".to_owned()));
                assert_eq!(parse("subscribe"), Frame::Subscribed("c".to_owned()));
                assert_eq!(parse("unsubscribe"), Frame::Unsubscribed("c".to_owned()));
            }
            // An unknown push is no reply to any request.
            assert_eq!(parse("MOVING").is_none(), marker == '>');
        }
    }
}
