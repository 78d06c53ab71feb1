//! One connection for commands, and what is sent over it.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use redis::aio::MultiplexedConnection;
use redis::{RedisError, Value};
use tokio::sync::{Notify, OnceCell, mpsc};
use tokio::task::{AbortHandle, JoinSet};

use super::courier::Parcel;
use super::peers::Peers;
use super::replicas::Pending;
use super::{error, origin};
use crate::error::{Error, Result};
use crate::model::{ServerEpoch, Timestamp};
use crate::store::{Clock, observe};
use crate::sync::{Mutex, MutexGuard};

/// So many silences in a row, and the connection is replaced.
const SILENCES: u32 = 2;
/// An answer that takes longer may never come: others may know of another master.
const LATE: Duration = Duration::from_millis(250);

/// One connection for commands. Later lines have higher numbers.
#[derive(Debug)]
pub(super) struct Connection {
    pub(super) number: u64,
    pub(super) server: Arc<str>,
    handle: MultiplexedConnection,
    driver: AbortHandle,
    ended: AtomicBool,
    silences: Mutex<Silences>,
    /// Hears when an answer is late, and again while it is.
    doubt: Arc<Notify>,
    /// Shared with the earlier connections to the same node.
    pub(super) peers: Arc<Peers>,
    /// The queue of the task that sends `WAIT`.
    pub(super) replication: mpsc::UnboundedSender<Pending>,
    made: Timestamp,
    origin: OnceCell<ServerEpoch>,
    /// What the connection's courier takes along.
    parcels: mpsc::UnboundedSender<Parcel>,
}

/// Commands that stayed without an answer since the last answer.
#[derive(Debug)]
struct Silences {
    /// How long requests were out without an answer, all together.
    time: Duration,
    /// Until when that is counted: no time counts twice.
    last: Timestamp,
}

impl Connection {
    pub(super) fn new(
        number: u64,
        server: &str,
        handle: MultiplexedConnection,
        driver: AbortHandle,
        doubt: Arc<Notify>,
        peers: Arc<Peers>,
        (parcels, replication): (
            mpsc::UnboundedSender<Parcel>,
            mpsc::UnboundedSender<Pending>,
        ),
    ) -> Self {
        let made = Clock::Boot.now();
        Self {
            number,
            server: server.into(),
            handle,
            driver,
            ended: AtomicBool::new(false),
            silences: Mutex::new(Silences {
                time: Duration::ZERO,
                last: made,
            }),
            peers,
            doubt,
            replication,
            made,
            origin: OnceCell::new(),
            parcels,
        }
    }

    pub(super) fn is_usable(&self) -> bool {
        !self.ended.load(Ordering::Acquire) && !self.driver.is_finished()
    }

    /// Ends the connection: commands in flight fail, and the supervisor dials again.
    pub(super) fn end(&self) {
        self.ended.store(true, Ordering::Release);
        self.driver.abort();
    }

    /// Sends one command. An error of the server is a reply here.
    pub(super) async fn send(
        &self,
        command: &redis::Cmd,
        deadline: Timestamp,
        limit: Duration,
    ) -> Result<Value> {
        let mut handle = self.handle.clone();
        let sent = pin!(handle.send_packed_command(command));
        self.exchange(sent, deadline, limit).await
    }

    /// Sends several commands in one piece.
    pub(super) async fn send_pipeline(
        &self,
        commands: &redis::Pipeline,
        deadline: Timestamp,
        limit: Duration,
    ) -> Result<Vec<Value>> {
        let mut handle = self.handle.clone();
        // Boxed, so that a call which is sent alone has no room for it.
        let sent = Box::pin(handle.send_packed_commands(commands, 0, commands.len()));
        self.exchange(sent, deadline, limit).await
    }

    /// Hands over what is sent as soon as that can be done, and not waited for.
    pub(super) fn post(&self, parcel: Parcel) {
        // What comes when the connection has ended stays unheard.
        let _ = self.parcels.send(parcel);
    }

    /// The same as [`origin`](Self::origin), if the server has said it.
    pub(super) fn known_epoch(&self) -> Option<ServerEpoch> {
        self.origin.get().copied()
    }

    /// Where the memory of the server begins, by what it says itself. A server that restarts ends
    /// the connection, so it is asked once.
    pub(super) async fn origin(
        self: Arc<Self>,
        deadline: Timestamp,
        limit: Duration,
    ) -> ServerEpoch {
        if let Some(origin) = self.known_epoch() {
            return origin;
        }
        // In a task, because other callers wait for the cell even if this one is no longer polled.
        let mut task = JoinSet::new();
        task.spawn(async move {
            let ask = || origin::ask(&self, self.made, deadline, limit);
            self.origin.get_or_try_init(ask).await.copied()
        });
        match task.join_next().await {
            Some(Ok(Ok(origin))) => origin,
            _ => origin::unknown(),
        }
    }

    /// Waits for a reply until `until`, but no longer than `limit`. After an error the command
    /// may have run.
    async fn exchange<T>(
        &self,
        sent: impl Future<Output = Result<T, RedisError>>,
        deadline: Timestamp,
        limit: Duration,
    ) -> Result<T> {
        let begun = Clock::Boot.now();
        let end = begun.after(limit).min(deadline);
        let answer = self.answer(sent, begun, end).await;
        let Some(sent) = answer else {
            self.silent_since(begun, limit);
            return Err(Error::Timeout(end.since(begun)));
        };
        let reply = sent.map_err(|cause| {
            self.end();
            error::broken(&self.server, cause)
        })?;
        self.silences().time = Duration::ZERO;
        Ok(reply)
    }

    /// Waits until `end`, and says whenever that takes long.
    async fn answer<T>(
        &self,
        sent: impl Future<Output = T>,
        now: Timestamp,
        end: Timestamp,
    ) -> Option<T> {
        let mut sent = pin!(sent);
        let mut late = now.after(LATE);
        loop {
            tokio::select! {
                biased;
                sent = &mut sent => return Some(sent),
                () = Clock::Boot.sleep_until(late.min(end)) => {}
            }
            if late >= end {
                return None;
            }
            self.doubt.notify_one();
            late = late.after(LATE);
        }
    }

    fn silent_since(&self, begun: Timestamp, limit: Duration) {
        let now = Clock::Boot.now();
        let mut silences = self.silences();
        let counted = silences.last;
        // At most one limit, for a process that stood still itself.
        silences.time += now.since(begun.max(counted)).min(limit);
        silences.last = now;
        if silences.time >= limit * SILENCES {
            drop(silences);
            observe::silent(&self.server);
            self.end();
        }
    }

    fn silences(&self) -> MutexGuard<'_, Silences> {
        self.silences.lock()
    }
}
