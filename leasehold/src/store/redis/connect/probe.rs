//! A connection for queries about servers: by the doctor, to a sentinel, or for a slot map.

use std::fmt::Display;
use std::time::Duration;

use super::address_choice::AddressChoice;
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

    /// Returns `server` in a form that leads only to the address of this connection.
    pub(crate) fn pin(&self, server: &Endpoint) -> Endpoint {
        let address = self.connection.address;
        server.choosing(address.map_or(AddressChoice::All, AddressChoice::Only))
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
        let timeout = || Error::timeout(self.timeout).at(Some(&self.server.as_str().into()));
        replies.ok_or_else(timeout)?.map_err(lost)
    }
}

/// Runs `query` at each address of `server` that accepts the login, until its result `is_ready`.
///
/// A name can also lead to servers that are still starting. If none is ready, this returns the first
/// successful result, or else the first error.
pub(crate) async fn query_any<T, F: Future<Output = Result<T>>>(
    server: &Endpoint,
    pushes: Pushes,
    query: impl Fn(ProbeConnection) -> F,
    is_ready: impl Fn(&T) -> bool,
) -> Result<T> {
    let (mut remaining, mut asked) = (server.clone(), vec![]);
    let mut best: Option<Result<T>> = None;
    loop {
        let connection = match ProbeConnection::connect(&remaining, pushes.clone()).await {
            Ok(connection) => connection,
            Err(error) => return best.unwrap_or(Err(error)),
        };
        let address = connection.connection.address;
        let result = query(connection).await;
        let Some(address) = address.filter(|_| !result.as_ref().is_ok_and(&is_ready)) else {
            return result;
        };
        if best
            .as_ref()
            .is_none_or(|best| best.is_err() && result.is_ok())
        {
            best = Some(result);
        }
        asked.push(address);
        remaining = server.choosing(AddressChoice::Except(asked.clone()));
    }
}

/// Converts a query's error for callers that wait for the topology, and so have sent nothing.
pub(crate) fn discovery_failed(server: impl Display, error: Error) -> Error {
    match error {
        Error::Timeout(timeout) => {
            let time = timeout.duration();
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
