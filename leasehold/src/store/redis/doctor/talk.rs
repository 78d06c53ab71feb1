//! Asking one server, question by question. An error that it replies is an answer.

use std::time::Duration;

use redis::aio::MultiplexedConnection;
use redis::{Cmd, Pipeline, PushInfo, RedisError, Value};
use tokio::sync::mpsc::{self, UnboundedReceiver};
use tokio::task::JoinSet;

use crate::error::{Error, Result};
use crate::store::Clock;
use crate::store::redis::dial::Endpoint;
use crate::store::redis::error;

/// A connection for questions only. Nothing is said of this client on it.
pub(super) struct Talk {
    handle: MultiplexedConnection,
    server: String,
    limit: Duration,
    _pushes: UnboundedReceiver<PushInfo>,
    _driver: JoinSet<()>,
}

impl Talk {
    /// Connects and logs in. Each answer may take as long as `limit`.
    pub(super) async fn begin(server: &Endpoint, limit: Duration) -> Result<Self> {
        let (sender, pushes) = mpsc::unbounded_channel();
        let (connection, ()) = server.dial(Some(sender), async |_, _| Ok(())).await?;
        Ok(Self {
            handle: connection.handle,
            server: server.to_string(),
            limit,
            _pushes: pushes,
            _driver: connection.driver,
        })
    }

    pub(super) async fn ask(&mut self, question: &Cmd) -> Result<Value> {
        let mut handle = self.handle.clone();
        self.answer(handle.send_packed_command(question)).await
    }

    /// Asks several questions in one piece.
    pub(super) async fn send_pipeline(&mut self, questions: &Pipeline) -> Result<Vec<Value>> {
        let mut handle = self.handle.clone();
        let sent = handle.send_packed_commands(questions, 0, questions.len());
        self.answer(sent).await
    }

    async fn answer<T>(&self, sent: impl Future<Output = Result<T, RedisError>>) -> Result<T> {
        let end = Clock::Boot.now().after(self.limit);
        match Clock::Boot.timeout_at(end, sent).await {
            Some(answer) => answer.map_err(|cause| error::broken(&self.server, cause)),
            None => Err(Error::Timeout(self.limit)),
        }
    }
}

/// The command of these words, with `key` for `KEY`.
pub(super) fn command(words: &str, key: &str) -> Cmd {
    let mut command = Cmd::new();
    for word in words.split(' ') {
        command.arg(if word == "KEY" { key } else { word });
    }
    command
}
