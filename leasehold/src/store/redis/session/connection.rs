//! One command connection, on which callers wait for replies until their own deadlines.
//!
//! No caller's timeout closes it. It ends when:
//!
//! - its stream fails, or the server is silent for too long (`io::silence`);
//! - the server rejects its login, cannot parse a request, or is no longer the master (`request`,
//!   `session::demotion`, `topology::node`);
//! - it is the renewal connection, and its proof fails or the main one is replaced;
//! - it is the only one, and stays silent with an overdue renewal although a new one works
//!   (`topology::renewal`).

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use super::blocking::Blocking;
use crate::error::{Error, Result};
use crate::model::Timestamp;
use crate::store::Clock;
use crate::store::redis::connect::capabilities::Capabilities;
use crate::store::redis::error;
use crate::store::redis::io::alarm::{Alarm, Round};
use crate::store::redis::io::codec::Reply;
use crate::store::redis::io::handle::{Handle, PendingReply};
use crate::store::redis::io::lanes::Priority;
use crate::store::redis::io::silence::Unresponsive;
use crate::store::redis::resp::{Commands, Value};
use crate::telemetry;

/// The next connection ID. IDs are unique in the process, and higher for later connections.
static NEXT_ID: AtomicU64 = AtomicU64::new(1);

/// A connection that is shared by all callers. It never reconnects or resends.
pub(crate) struct Connection {
    pub(crate) id: u64,
    pub(crate) server: Arc<str>,
    pub(crate) opened_at: Timestamp,
    pub(crate) capabilities: Capabilities,
    response_timeout: Duration,
    pub(crate) handle: Handle,
    pub(crate) blocking: Blocking,
    alarm: Arc<Alarm>,
}

impl Connection {
    pub(crate) fn new(
        server: &str,
        capabilities: Capabilities,
        response_timeout: Duration,
        handle: Handle,
        alarm: Arc<Alarm>,
    ) -> Self {
        Self {
            id: NEXT_ID.fetch_add(1, Ordering::Relaxed),
            server: server.into(),
            opened_at: Clock::Boot.now(),
            capabilities,
            response_timeout,
            handle,
            blocking: Blocking::default(),
            alarm,
        }
    }

    pub(crate) fn response_timeout(&self) -> Duration {
        self.response_timeout
    }

    pub(crate) fn is_open(&self) -> bool {
        self.handle.driver.is_running()
    }

    /// Waits until the connection has ended, and logs if the server was unresponsive.
    pub(crate) async fn closed(&self) {
        self.handle.driver.stopped().await;
        if self.handle.was_unresponsive() {
            telemetry::unresponsive(&self.server);
        }
    }

    /// Closes the connection. Pending requests fail.
    pub(crate) fn close(&self) {
        self.handle.driver.stop();
    }

    /// Sends commands and waits for the reply to the last one, which may be a server error.
    pub(crate) async fn send(
        &self,
        commands: &Commands,
        priority: Priority,
        deadline: Timestamp,
    ) -> Result<Value> {
        let mut replies = self.send_pipeline(commands, priority, deadline).await?;
        Ok(replies.pop().unwrap_or_default())
    }

    /// Sends commands that no other request may separate, and waits for their replies.
    pub(crate) async fn send_pipeline(
        &self,
        commands: &Commands,
        priority: Priority,
        deadline: Timestamp,
    ) -> Result<Vec<Value>> {
        let now = Clock::Boot.now();
        if now >= deadline && now >= self.blocking.extend(now, deadline) {
            return Err(self.timeout(Duration::ZERO));
        }
        let mut pending = self.handle.submit(commands, priority);
        let reply = self.receive(&mut pending, now, deadline).await?;
        Ok(reply.values.into_vec())
    }

    /// Waits for a reply without a timer. Returns `None` once the caller must continue with
    /// [`receive`](Self::receive), because the alarm does not serve it or the connection has ended.
    pub(crate) fn poll_reply(
        &self,
        pending: &mut PendingReply,
        deadline: Timestamp,
        round: &mut Round,
        context: &Context<'_>,
    ) -> Poll<Option<Reply>> {
        match pending.poll(context) {
            Poll::Ready(reply) => Poll::Ready(reply.ok()),
            Poll::Pending if self.alarm.wakes_by(deadline, round) => Poll::Pending,
            Poll::Pending => Poll::Ready(None),
        }
    }

    /// Waits for a reply until `deadline`, or until the connection ends. After an error, the server
    /// may have executed the request. An earlier `WAIT` [extends](Blocking::extend) the deadline.
    ///
    /// The timer runs on the caller's runtime, so a call times out even if the client's is blocked.
    pub(crate) async fn receive(
        &self,
        pending: &mut PendingReply,
        queued_at: Timestamp,
        deadline: Timestamp,
    ) -> Result<Reply> {
        let reply = tokio::select! {
            biased;
            reply = self.handle.receive(pending) => reply,
            () = self.blocking.expiry(queued_at, deadline) => {
                return Err(self.timeout(deadline.since(queued_at)));
            }
        };
        reply.map_err(|cause| {
            // The task may still be ending, and a retry must not find the connection open.
            self.close();
            match Unresponsive::find(&cause) {
                Some(Unresponsive(silence)) => self.timeout(*silence),
                None => error::connection_lost(&self.server, cause),
            }
        })
    }

    /// Returns the error for a reply that has not arrived within `duration`.
    pub(crate) fn timeout(&self, duration: Duration) -> Error {
        Error::timeout(duration).at(Some(&self.server))
    }

    /// Awaits `request`, but fails once nothing has been received for one response timeout.
    pub(crate) async fn promptly<T>(&self, request: impl Future<Output = Result<T>>) -> Result<T> {
        let timeout = self.response_timeout;
        tokio::select! {
            biased;
            reply = request => reply,
            () = self.handle.silence.lasts(timeout) => Err(self.timeout(timeout)),
        }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.close();
    }
}
