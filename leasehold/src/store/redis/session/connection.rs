//! One command connection: sends requests, enforces their timeouts and detects a stalled server.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::Notify;

use crate::error::{Error, Result};
use crate::model::Timestamp;
use crate::store::Clock;
use crate::store::redis::connect::capabilities::Capabilities;
use crate::store::redis::error;
use crate::store::redis::io::driver::Standby;
use crate::store::redis::io::handle::{Handle, PendingReply};
use crate::store::redis::io::queue::{IoResult, Priority, Reply};
use crate::store::redis::io::tick::TICK;
use crate::store::redis::resp::{Commands, Value};
use crate::sync::Mutex;
use crate::telemetry;

/// A connection is closed after this many response timeouts without any reply.
const MAX_TIMEOUTS: u32 = 2;
/// A reply that takes longer than this may never come, because the server may have failed.
const SLOW_REPLY: Duration = Duration::from_millis(250);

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
    /// A caller has received a reply since the last timeout.
    has_replied: AtomicBool,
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
        handle: Handle,
        on_slow_reply: Arc<Notify>,
    ) -> Self {
        let now = Clock::Boot.now();
        Self {
            id: NEXT_ID.fetch_add(1, Ordering::Relaxed),
            server: server.into(),
            opened_at: now,
            capabilities,
            response_timeout,
            handle,
            has_replied: AtomicBool::new(false),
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
        self.handle.driver.is_running()
    }

    pub(crate) async fn closed(&self) {
        self.handle.driver.stopped().await;
    }

    /// Closes the connection. Pending requests fail, and the node's supervisor reconnects.
    pub(crate) fn close(&self) {
        self.handle.driver.stop();
    }

    /// Makes the current runtime take over the I/O if the client's runtime is blocked.
    pub(crate) fn stand_by(&self) -> Option<Standby> {
        self.handle.driver.stand_by()
    }

    /// Sends commands and waits for the reply to the last one, which may be a server error.
    pub(crate) async fn send(&self, commands: &Commands, deadline: Timestamp) -> Result<Value> {
        let mut replies = self.send_pipeline(commands, deadline).await?;
        Ok(replies.pop().unwrap_or_default())
    }

    /// Sends commands that no other request may separate, and waits for their replies.
    pub(crate) async fn send_pipeline(
        &self,
        commands: &Commands,
        deadline: Timestamp,
    ) -> Result<Vec<Value>> {
        self.send_with_priority(commands, Priority::Normal, deadline)
            .await
    }

    pub(crate) async fn send_with_priority(
        &self,
        commands: &Commands,
        priority: Priority,
        deadline: Timestamp,
    ) -> Result<Vec<Value>> {
        // The reply that this follows may have been late, and a renewal must not outlast its lease.
        if !Clock::Boot.is_before(deadline) {
            return Err(Error::Timeout(Duration::ZERO));
        }
        let mut pending = self.handle.submit(commands, priority);
        Ok(self
            .receive(&mut pending, deadline)
            .await?
            .values
            .into_vec())
    }

    /// Waits for a reply until `deadline`, but no longer than the response timeout. After an error,
    /// the server may have executed the request.
    ///
    /// The timers run on the caller's runtime, so a call times out even if the client's is blocked.
    pub(crate) async fn receive(
        &self,
        pending: &mut PendingReply,
        deadline: Timestamp,
    ) -> Result<Reply> {
        let started = Clock::Boot.now();
        if self.response_timeout >= TICK
            && deadline >= started.after(TICK)
            && let Some(reply) = pending.receive_until_tick().await.transpose()
        {
            return self.on_reply(reply);
        }
        Box::pin(self.receive_with_timer(pending, started, deadline)).await
    }

    /// The response timeout does not run while a backlog moves. Otherwise a queued request would
    /// lose its place each time, and might never be sent.
    async fn receive_with_timer(
        &self,
        pending: &mut PendingReply,
        started: Timestamp,
        mut deadline: Timestamp,
    ) -> Result<Reply> {
        let mut timeout = self.response_timeout;
        // An urgent request has passed the queue, and its retry would follow as many written
        // requests. A backlog therefore postpones its deadline too.
        if pending.priority == Priority::Urgent {
            timeout = timeout.min(deadline.since(started));
            deadline = Timestamp::NEVER;
        }
        let limit = |since: Timestamp| deadline.min(since.after(timeout));
        let (mut silent_since, mut next_check) = (started, started);
        loop {
            next_check = next_check.after(SLOW_REPLY).min(limit(silent_since));
            if let Some(reply) = Clock::Boot.timeout_at(next_check, pending.receive()).await {
                return self.on_reply(reply);
            }
            silent_since = started.max(self.handle.backlog_moved_at().unwrap_or(started));
            if next_check >= limit(silent_since) {
                self.record_timeout(silent_since);
                return Err(Error::Timeout(next_check.since(started)));
            }
            self.on_slow_reply.notify_one();
        }
    }

    fn on_reply(&self, reply: IoResult<Reply>) -> Result<Reply> {
        // Reading first keeps concurrent callers from contending for the flag.
        if !self.has_replied.load(Ordering::Relaxed) {
            self.has_replied.store(true, Ordering::Relaxed);
        }
        reply.map_err(|cause| {
            self.close();
            error::connection_lost(&self.server, cause)
        })
    }

    fn record_timeout(&self, started: Timestamp) {
        let now = Clock::Boot.now();
        let mut stall = self.stall.lock();
        if self.has_replied.swap(false, Ordering::Relaxed) {
            stall.total = Duration::ZERO;
        }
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
