//! A connection for queries about servers: by the doctor, to a sentinel, or for a slot map.

use std::fmt::Display;
use std::time::Duration;

use super::attempt::NO_HANDSHAKE;
use super::dial::Endpoint;
use super::negotiation::RawConnection;
use crate::error::{Error, Result};
use crate::store::Clock;
use crate::store::redis::error;
use crate::store::redis::io::codec::Pushes;
use crate::store::redis::io::dialect::Dialect;
use crate::store::redis::resp::{Commands, Value};

/// Unlike a session, it skips the role check and writes no client record.
pub(crate) struct ProbeConnection {
    connection: RawConnection,
    pub(crate) server: String,
    timeout: Duration,
}

impl ProbeConnection {
    pub(crate) async fn connect(server: &Endpoint, pushes: Pushes) -> Result<Self> {
        let (connection, ()) = server.dial(pushes, NO_HANDSHAKE).await?;
        Ok(Self {
            connection,
            server: server.to_string(),
            timeout: server.response_timeout,
        })
    }

    pub(crate) fn dialect(&self) -> Dialect {
        self.connection.handle.dialect
    }

    pub(crate) async fn send(&self, command: &Commands) -> Result<Value> {
        Ok(self.send_pipeline(command).await?.pop().unwrap_or_default())
    }

    /// Returns the replies, including the server's errors, if they arrive within the response
    /// timeout.
    pub(crate) async fn send_pipeline(&self, pipeline: &Commands) -> Result<Vec<Value>> {
        let replies = self.connection.handle.send_pipeline(pipeline);
        let deadline = Clock::Boot.now().after(self.timeout);
        let replies = Clock::Boot.timeout_at(deadline, replies).await;
        let lost = |cause| error::connection_lost(&self.server, cause);
        replies.ok_or(Error::Timeout(self.timeout))?.map_err(lost)
    }
}

/// Converts a query's error for callers that wait for the topology, and so have sent nothing.
pub(crate) fn discovery_failed(server: impl Display, error: Error) -> Error {
    match error {
        Error::Timeout(time) => {
            Error::unavailable(format!("{server} did not reply within {time:?}"))
        }
        Error::Unavailable {
            message,
            outcome_unknown: true,
            ..
        } => Error::unavailable(message),
        other => other,
    }
}
