//! Writes commands to a connection, except those that would make the server close it.

use redis::aio::MultiplexedConnection;
use redis::{Arg, Cmd, Pipeline, RedisResult, Value};

/// The commands that a [`Dialect::Minimal`] server receives. Locks need nothing else.
const MINIMAL_COMMANDS: [&str; 8] = [
    "AUTH", "DEL", "EVAL", "EVALSHA", "EXISTS", "HDEL", "PING", "SET",
];

/// The protocol that a server speaks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Dialect {
    Resp3,
    /// The server rejects `HELLO 3`.
    Resp2,
    /// RESP2 through a proxy that closes the connection on an unknown command, as twemproxy does.
    Minimal,
}

/// A handle to a connection's I/O task. A server error is an ordinary reply.
#[derive(Clone, Debug)]
pub(crate) struct Handle {
    connection: MultiplexedConnection,
    pub(crate) dialect: Dialect,
}

impl Handle {
    pub(crate) fn new(connection: MultiplexedConnection, dialect: Dialect) -> Self {
        Self {
            connection,
            dialect,
        }
    }

    pub(crate) async fn send(&mut self, command: &Cmd) -> RedisResult<Value> {
        if self.is_unsupported(command) {
            return unsupported(command);
        }
        self.connection.send_packed_command(command).await
    }

    /// Sends the commands together, and returns one reply for each.
    pub(crate) async fn send_pipeline(&mut self, pipeline: &Pipeline) -> RedisResult<Vec<Value>> {
        if pipeline
            .cmd_iter()
            .any(|command| self.is_unsupported(command))
        {
            return Box::pin(self.send_supported(pipeline)).await;
        }
        (self
            .connection
            .send_packed_commands(pipeline, 0, pipeline.len()))
        .await
    }

    /// Sends the supported commands, and rejects the others in the server's place.
    async fn send_supported(&mut self, pipeline: &Pipeline) -> RedisResult<Vec<Value>> {
        let mut supported = redis::pipe();
        for command in pipeline.cmd_iter() {
            if !self.is_unsupported(command) {
                supported.add_command(command.clone());
            }
        }
        let replies = match supported.len() {
            0 => vec![],
            count => (self.connection.send_packed_commands(&supported, 0, count)).await?,
        };
        let mut replies = replies.into_iter();
        let reply = |command| {
            if self.is_unsupported(command) {
                unsupported(command)
            } else {
                Ok(replies.next().unwrap_or_default())
            }
        };
        pipeline.cmd_iter().map(reply).collect()
    }

    fn is_unsupported(&self, command: &Cmd) -> bool {
        if self.dialect != Dialect::Minimal {
            return false;
        }
        match argument(command, 0) {
            // The proxy routes a script by its first key.
            "EVAL" | "EVALSHA" => argument(command, 2) == "0",
            name => !MINIMAL_COMMANDS.contains(&name),
        }
    }
}

fn argument(command: &Cmd, index: usize) -> &str {
    match command.args_iter().nth(index) {
        Some(Arg::Simple(bytes)) => str::from_utf8(bytes).unwrap_or_default(),
        _ => "",
    }
}

/// Builds the error reply that Redis sends for an unknown command.
fn unsupported(command: &Cmd) -> RedisResult<Value> {
    let name = argument(command, 0);
    let reply = format!("-ERR unknown command '{name}': the proxy does not forward it\r\n");
    redis::parse_redis_value(reply.as_bytes())
}
