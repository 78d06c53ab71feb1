//! One command connection: sends requests, enforces their timeouts and detects a stalled server.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use redis::{Cmd, Pipeline, Value};
use tokio::sync::Notify;

use crate::error::{Error, Result};
use crate::model::Timestamp;
use crate::store::Clock;
use crate::store::redis::connect::capabilities::Capabilities;
use crate::store::redis::error;
use crate::store::redis::io::driver::Standby;
use crate::store::redis::io::pipeline::{Commands, PendingReply, RequestQueue};
use crate::sync::Mutex;
use crate::telemetry;
use crate::threads::is_renewal_thread;

/// A connection is closed after this many response timeouts without any reply.
const MAX_TIMEOUTS: u32 = 2;
/// A reply that takes longer than this may never come, because the server may have failed.
const SLOW_REPLY: Duration = Duration::from_millis(250);

/// The next connection ID. IDs are unique in the process, and higher for later connections.
static NEXT_ID: AtomicU64 = AtomicU64::new(1);

/// A connection that is shared by all callers. It never reconnects or resends.
#[derive(Debug)]
pub(crate) struct Connection {
    pub(crate) id: u64,
    pub(crate) server: Arc<str>,
    pub(crate) opened_at: Timestamp,
    pub(crate) capabilities: Capabilities,
    response_timeout: Duration,
    queue: RequestQueue,
    stall: Mutex<StallTracker>,
    /// Notified periodically while a reply is slow, so that a cluster client looks for a failover.
    on_slow_reply: Arc<Notify>,
}

/// Measures how long requests have gone unanswered since the last reply.
#[derive(Debug)]
struct StallTracker {
    total: Duration,
    /// The end of the last measured interval, so that concurrent timeouts count once.
    counted_until: Timestamp,
}

impl Connection {
    pub(crate) fn new(
        server: &str,
        capabilities: Capabilities,
        response_timeout: Duration,
        queue: RequestQueue,
        on_slow_reply: Arc<Notify>,
    ) -> Self {
        let now = Clock::Boot.now();
        Self {
            id: NEXT_ID.fetch_add(1, Ordering::Relaxed),
            server: server.into(),
            opened_at: now,
            capabilities,
            response_timeout,
            queue,
            stall: Mutex::new(StallTracker {
                total: Duration::ZERO,
                counted_until: now,
            }),
            on_slow_reply,
        }
    }

    pub(crate) fn response_timeout(&self) -> Duration {
        self.response_timeout
    }

    pub(crate) fn is_open(&self) -> bool {
        self.queue.driver.is_running()
    }

    pub(crate) async fn closed(&self) {
        self.queue.driver.stopped().await;
    }

    /// Closes the connection. Pending requests fail, and the node's supervisor reconnects.
    pub(crate) fn close(&self) {
        self.queue.driver.stop();
    }

    /// Makes the current runtime take over the I/O if the client's runtime is blocked.
    pub(crate) fn stand_by(&self) -> Option<Standby> {
        self.queue.driver.stand_by()
    }

    /// Queues a request before returning. Pass the result to [`Connection::receive`].
    pub(crate) fn submit(&self, commands: Commands) -> PendingReply<Value> {
        self.queue.submit(commands)
    }

    /// Queues a request whose reply is discarded.
    pub(crate) fn submit_detached(&self, commands: Commands) {
        self.queue.submit_detached(commands);
    }

    /// Sends a command and waits for its reply, which may be a server error.
    pub(crate) async fn send(&self, command: Cmd, deadline: Timestamp) -> Result<Value> {
        self.receive(self.submit(Commands::One(command)), deadline)
            .await
    }

    /// Sends commands that no other request may separate, and waits for their replies.
    pub(crate) async fn send_pipeline(
        &self,
        commands: Pipeline,
        deadline: Timestamp,
    ) -> Result<Vec<Value>> {
        // The reply that this follows may have been late, and a renewal must not outlast its lease.
        if !Clock::Boot.is_before(deadline) {
            return Err(Error::Timeout(Duration::ZERO));
        }
        let replies = self.queue.submit_pipeline(commands);
        self.receive(replies, deadline).await
    }

    /// Waits for a reply until `deadline`, but no longer than the response timeout. After an error,
    /// the server may have executed the request.
    ///
    /// The response timeout does not run while a backlog moves. Otherwise a queued request, such as
    /// a release, would lose its place each time, and might never be sent. On the renewal thread,
    /// a backlog also postpones `deadline`.
    ///
    /// The timer runs on the caller's runtime, so a call times out even if the client's is blocked.
    pub(crate) async fn receive<T>(
        &self,
        mut reply: PendingReply<T>,
        deadline: Timestamp,
    ) -> Result<T> {
        let started = Clock::Boot.now();
        // A renewal has passed the queue, and its retry would follow as many written requests.
        let (timeout, deadline) = if is_renewal_thread() {
            (
                self.response_timeout.min(deadline.since(started)),
                Timestamp::NEVER,
            )
        } else {
            (self.response_timeout, deadline)
        };
        let limit = |since: Timestamp| deadline.min(since.after(timeout));
        let (mut silent_since, mut next_check) = (started, started);
        let reply = loop {
            next_check = next_check.after(SLOW_REPLY).min(limit(silent_since));
            if let Some(reply) = Clock::Boot.timeout_at(next_check, reply.receive()).await {
                break reply;
            }
            silent_since = started.max(self.queue.backlog_moved_at());
            if next_check >= limit(silent_since) {
                self.record_timeout(silent_since);
                return Err(Error::Timeout(next_check.since(started)));
            }
            self.on_slow_reply.notify_one();
        };
        let reply = reply.map_err(|cause| {
            self.close();
            error::connection_lost(&self.server, cause)
        })?;
        self.stall.lock().total = Duration::ZERO;
        Ok(reply)
    }

    fn record_timeout(&self, started: Timestamp) {
        let now = Clock::Boot.now();
        let mut stall = self.stall.lock();
        // If this process was paused, the wait exceeds the timeout through no fault of the server.
        let waited = now.since(started.max(stall.counted_until));
        stall.total += waited.min(self.response_timeout);
        stall.counted_until = now;
        if stall.total >= self.response_timeout * MAX_TIMEOUTS {
            drop(stall);
            telemetry::unresponsive(&self.server);
            self.close();
        }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.close();
    }
}
