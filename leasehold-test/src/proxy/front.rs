//! A proxy that imitates a service by refusing, rewriting or answering requests itself.
//!
//! Unlike [`Proxy`](super::Proxy), it injects no faults, and it supports RESP2 subscribers.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

use bytes::BytesMut;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use super::resp;
use crate::Port;

/// A request from a client: the command name, followed by its arguments.
#[derive(Debug)]
pub struct Request(pub Vec<String>);

impl Request {
    /// Returns `true` if the request starts with one of `commands`, such as `CLIENT KILL`.
    #[must_use]
    pub fn is_any(&self, commands: &[&str]) -> bool {
        commands.iter().any(|command| {
            let mut args = self.0.iter();
            let mut words = command.split(' ');
            words.all(|word| {
                args.next()
                    .is_some_and(|arg| arg.eq_ignore_ascii_case(word))
            })
        })
    }

    /// Returns the command name.
    #[must_use]
    pub fn name(&self) -> &str {
        self.0.first().map_or("", String::as_str)
    }

    /// Returns the source of the script that `EVAL` or `SCRIPT LOAD` sends.
    #[must_use]
    pub fn script(&self) -> Option<&str> {
        let position = if self.is_any(&["EVAL"]) { 1 } else { 2 };
        let has_script = self.is_any(&["EVAL", "SCRIPT LOAD"]);
        let script = self.0.get(position).filter(|_| has_script);
        script.map(String::as_str)
    }

    /// Returns the keys that `EVAL` or `EVALSHA` declares, or `None` for other commands.
    #[must_use]
    pub fn script_keys(&self) -> Option<&[String]> {
        let count = self.0.get(2).filter(|_| self.is_any(&["EVAL", "EVALSHA"]));
        self.0.get(3..3 + count?.parse::<usize>().ok()?)
    }

    /// Returns the number of replies on success. A subscription is confirmed once per channel.
    fn replies(&self) -> usize {
        if self.name().to_ascii_uppercase().ends_with("SUBSCRIBE") {
            return (self.0.len() - 1).max(1);
        }
        1
    }
}

/// What a [`Front`] does with a request.
#[derive(Debug)]
pub enum Handling {
    /// Sends it to the server.
    Forward,
    /// Sends this command to the server instead.
    Rewrite(Vec<String>),
    /// Replies with this RESP frame. The server does not see the request.
    Reply(String),
}

impl Handling {
    /// Replies with an error.
    #[must_use]
    pub fn refuse(message: &str) -> Self {
        Self::Reply(format!("-{message}\r\n"))
    }
}

/// A proxy that applies a rule to every request. Dropping it closes every connection.
#[derive(Debug)]
pub struct Front {
    port: Port,
    _accepting: JoinSet<()>,
}

impl Front {
    /// Starts a front for the server on the given loopback port.
    ///
    /// # Panics
    ///
    /// If no port can be bound.
    pub async fn start(
        target: u16,
        rule: impl Fn(&Request) -> Handling + Send + Sync + 'static,
    ) -> Self {
        Self::start_async(target, move |request| std::future::ready(rule(&request))).await
    }

    /// Starts a front whose rule can wait. Meanwhile, that connection forwards nothing in either
    /// direction.
    ///
    /// # Panics
    ///
    /// If no port can be bound.
    pub async fn start_async<F>(
        target: u16,
        rule: impl Fn(Request) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Handling> + Send + 'static,
    {
        let rule = Arc::new(rule);
        Self::start_with(move |client| serve(client.stream, target, Arc::clone(&rule))).await
    }

    /// Starts a front that calls `serve` for each client, and connects to no server itself.
    ///
    /// # Panics
    ///
    /// If no port can be bound.
    pub async fn start_with<F>(serve: impl Fn(Connection) -> F + Send + 'static) -> Self
    where
        F: Future<Output = io::Result<()>> + Send + 'static,
    {
        let port = Port::reserve();
        let listener = TcpListener::bind(("127.0.0.1", port.number())).await;
        let listener = listener.expect("failed to bind a port");
        let mut accepting = JoinSet::new();
        accepting.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                connections.spawn(serve(Connection::new(client)));
            }
        });
        Self {
            port,
            _accepting: accepting,
        }
    }

    /// Returns the port that clients connect to.
    #[must_use]
    pub fn port(&self) -> u16 {
        self.port.number()
    }

    /// Returns the URL that clients connect to.
    #[must_use]
    pub fn url(&self) -> String {
        format!("redis://127.0.0.1:{}/", self.port())
    }
}

/// A connection to a client or a server that carries one request at a time.
#[derive(Debug)]
pub struct Connection {
    stream: TcpStream,
    received: BytesMut,
}

impl Connection {
    fn new(stream: TcpStream) -> Self {
        let _ = stream.set_nodelay(true);
        let received = BytesMut::new();
        Self { stream, received }
    }

    /// Connects to the server on the given loopback port.
    ///
    /// # Errors
    ///
    /// If the server refuses the connection.
    pub async fn open(port: u16) -> io::Result<Self> {
        Ok(Self::new(TcpStream::connect(("127.0.0.1", port)).await?))
    }

    /// Returns `true` unless the server has closed this idle connection.
    #[must_use]
    pub fn is_open(&self) -> bool {
        let read = self.stream.try_read(&mut [0]);
        read.is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
    }

    /// Sends a request to the server, and returns the RESP frame of its reply.
    ///
    /// # Errors
    ///
    /// If the connection closes, or the reply is not UTF-8.
    pub async fn call(&mut self, request: &Request) -> io::Result<String> {
        let packed = redis::Cmd::new().arg(&request.0).get_packed_command();
        self.stream.write_all(&packed).await?;
        String::from_utf8(self.next_frame().await?).map_err(io::Error::other)
    }

    /// Receives the client's next request.
    ///
    /// # Errors
    ///
    /// If the connection closes.
    pub async fn next_request(&mut self) -> io::Result<Request> {
        Ok(Request(resp::args(&self.next_frame().await?)))
    }

    /// Sends a RESP frame to the client.
    ///
    /// # Errors
    ///
    /// If the connection closes.
    pub async fn reply(&mut self, frame: &str) -> io::Result<()> {
        self.stream.write_all(frame.as_bytes()).await
    }

    async fn next_frame(&mut self) -> io::Result<Vec<u8>> {
        loop {
            if let Some(frame) = resp::take_frame(&mut self.received) {
                return Ok(frame);
            }
            if self.stream.read_buf(&mut self.received).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
    }
}

/// Serves one client until either side closes its connection.
async fn serve<F: Future<Output = Handling>>(
    mut client: TcpStream,
    target: u16,
    rule: Arc<impl Fn(Request) -> F>,
) -> io::Result<()> {
    let mut server = TcpStream::connect(("127.0.0.1", target)).await?;
    server.set_nodelay(true)?;
    let (mut requests, mut replies) = (BytesMut::new(), BytesMut::new());
    let mut exchange = Exchange::default();
    loop {
        let read = tokio::select! {
            read = client.read_buf(&mut requests) => read?,
            read = server.read_buf(&mut replies) => read?,
        };
        if read == 0 {
            return Ok(());
        }
        while let Some(frame) = resp::take_frame(&mut requests) {
            exchange.on_request(frame, &*rule).await;
        }
        while let Some(frame) = resp::take_frame(&mut replies) {
            exchange.on_reply(&frame);
        }
        let (to_server, to_client) = (&mut exchange.to_server, &mut exchange.to_client);
        server.write_all(&std::mem::take(to_server)).await?;
        client.write_all(&std::mem::take(to_client)).await?;
    }
}

/// The state of one connection. It keeps the front's own replies in order with the server's.
#[derive(Default)]
struct Exchange {
    pending: VecDeque<Pending>,
    to_server: Vec<u8>,
    to_client: Vec<u8>,
}

/// A request whose reply the client has not received.
enum Pending {
    /// The server has yet to send this many replies.
    Forwarded(usize),
    /// The front's own reply, which is sent after the replies to earlier requests.
    Answered(String),
}

impl Exchange {
    async fn on_request<F: Future<Output = Handling>>(
        &mut self,
        frame: Vec<u8>,
        rule: &impl Fn(Request) -> F,
    ) {
        let request = Request(resp::args(&frame));
        let replies = request.replies();
        let frame = match rule(request).await {
            Handling::Forward => frame,
            Handling::Rewrite(args) => redis::Cmd::new().arg(args).get_packed_command(),
            Handling::Reply(reply) => {
                self.pending.push_back(Pending::Answered(reply));
                return self.send_own_replies();
            }
        };
        self.to_server.extend(frame);
        self.pending.push_back(Pending::Forwarded(replies));
    }

    fn on_reply(&mut self, frame: &[u8]) {
        self.to_client.extend(frame);
        if resp::is_message(frame) || resp::is_resp2_message(frame) {
            return;
        }
        match self.pending.front_mut() {
            Some(Pending::Forwarded(left)) if *left > 1 && !frame.starts_with(b"-") => *left -= 1,
            _ => drop(self.pending.pop_front()),
        }
        self.send_own_replies();
    }

    fn send_own_replies(&mut self) {
        while let Some(Pending::Answered(reply)) = self.pending.front() {
            self.to_client.extend(reply.as_bytes());
            self.pending.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_refusal_follows_the_replies_to_earlier_requests() {
        let rule = async |request: Request| match request.name() {
            "ROLE" => Handling::refuse("ERR no"),
            _ => Handling::Forward,
        };
        let mut exchange = Exchange::default();
        for args in [&["SUBSCRIBE", "a", "b"][..], &["ROLE"], &["PING"]] {
            let frame = redis::Cmd::new().arg(args).get_packed_command();
            exchange.on_request(frame, &rule).await;
        }
        let confirmation = "*3\r\n$9\r\nsubscribe\r\n$1\r\na\r\n:1\r\n";
        let message = "*3\r\n$7\r\nmessage\r\n$1\r\na\r\n$1\r\n0\r\n";
        for frame in [confirmation, message, confirmation, "+PONG\r\n"] {
            exchange.on_reply(frame.as_bytes());
        }
        let expected = format!("{confirmation}{message}{confirmation}-ERR no\r\n+PONG\r\n");
        assert_eq!(String::from_utf8_lossy(&exchange.to_client), expected);
    }
}
