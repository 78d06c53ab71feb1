//! A connection for queries about a server, on which no lock depends.

use std::time::Duration;

use tokio::task::JoinSet;

use super::dial::Endpoint;
use crate::error::{Error, Result};
use crate::store::Clock;
use crate::store::redis::error;
use crate::store::redis::io::codec::Pushes;
use crate::store::redis::io::dialect::Dialect;
use crate::store::redis::io::handle::Handle;
use crate::store::redis::io::queue::IoResult;
use crate::store::redis::resp::{Commands, Value};

/// A diagnostic connection. It skips the role check and writes no client record, and returns server
/// errors as ordinary replies.
pub(crate) struct ProbeConnection {
    handle: Handle,
    server: String,
    timeout: Duration,
    _tasks: JoinSet<()>,
}

impl ProbeConnection {
    /// Connects and authenticates. `timeout` applies to each later request.
    pub(crate) async fn connect(server: &Endpoint, timeout: Duration) -> Result<Self> {
        let (connection, ()) = server.dial(Pushes::Ignored, async |_, _| Ok(())).await?;
        Ok(Self {
            handle: connection.handle,
            server: server.to_string(),
            timeout,
            _tasks: connection.tasks,
        })
    }

    pub(crate) fn dialect(&self) -> Dialect {
        self.handle.dialect
    }

    pub(crate) async fn send(&mut self, command: &Commands) -> Result<Value> {
        self.await_reply(self.handle.send(command)).await
    }

    pub(crate) async fn send_pipeline(&mut self, pipeline: &Commands) -> Result<Vec<Value>> {
        let request = self.handle.send_pipeline(pipeline);
        self.await_reply(request).await
    }

    async fn await_reply<T>(&self, request: impl Future<Output = IoResult<T>>) -> Result<T> {
        let deadline = Clock::Boot.now().after(self.timeout);
        match Clock::Boot.timeout_at(deadline, request).await {
            Some(reply) => reply.map_err(|cause| error::connection_lost(&self.server, cause)),
            None => Err(Error::Timeout(self.timeout)),
        }
    }
}
