//! Waits until replicas have the state that a reply was based on.
//!
//! `WAIT` only covers its connection's last write, and a script may reply without writing, as a
//! retried acquire does. Such a request is followed by a no-op write to one of its keys.
//!
//! `WAIT` blocks its connection, so all pending requests share one. A task of the connection sends
//! it: no caller depends on another caller's future being polled. A request that has written skips
//! that task if an [early `WAIT`](crate::store::redis::io::early_wait) has succeeded after it.
//! Otherwise its no-op is optional, and only serves to time the shared `WAIT`.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use super::connection::Connection;
use super::demotion;
use super::wait_progress::WaitProgress;
use crate::error::{Error, Refusal, Result, UnavailableKind};
use crate::model::Timestamp;
use crate::op::KeyList;
use crate::store::redis::error;
use crate::store::redis::io::codec::Request;
use crate::store::redis::io::early_wait::Wait;
use crate::store::redis::io::lanes::Priority;
use crate::store::redis::resp::{Commands, Value};
use crate::store::redis::script;
use crate::store::redis::script::ScriptMode;
use crate::store::redis::wait;
use crate::store::{Clock, RequestOptions};

/// The queue of the task that sends `WAIT` on one connection.
pub(crate) struct Replication {
    connection: Arc<Connection>,
    waiters: mpsc::UnboundedSender<Waiter>,
}

/// The no-op write that follows a request.
pub(crate) struct NoOp<'a> {
    pub(crate) keys: KeyList<'a>,
    /// The write ends the tracking of its key, so this follows it, ahead of `WAIT`.
    pub(crate) tracking_read: Option<Commands>,
    pub(crate) is_asking: bool,
    /// The request itself has written.
    pub(crate) is_optional: bool,
}

/// A caller that waits for replicas.
struct Waiter {
    write: Commands,
    /// The node is importing the slot, so the write must follow `ASKING`.
    is_asking: bool,
    is_optional: bool,
    is_written: bool,
    /// The same for all callers of a client.
    replicas: u32,
    /// The server waits for the replicas until this time.
    deadline: Timestamp,
    /// The result of the latest `WAIT` after the write. Closed when the caller gives up.
    acknowledged: watch::Sender<Result<Option<u64>>>,
}

impl Replication {
    pub(super) fn start(
        connection: &Arc<Connection>,
        progress: &WaitProgress,
        tasks: &mut JoinSet<()>,
        runtime: &Handle,
    ) -> Self {
        let (waiters, receiver) = mpsc::unbounded_channel();
        let task = run(Arc::clone(connection), receiver, progress.clone());
        tasks.spawn_on(task.boxed(), runtime);
        let connection = Arc::clone(connection);
        Self {
            connection,
            waiters,
        }
    }

    /// Waits until `replicas` replicas have everything that the master has done so far.
    /// `on_shortfall` gets the error for each `WAIT` that ends with too few acknowledgments.
    pub(crate) async fn wait(
        &self,
        no_op: NoOp<'_>,
        replicas: u32,
        options: &RequestOptions,
        on_shortfall: impl Fn(Error),
    ) -> Result<()> {
        let scripts = self.connection.capabilities.scripts;
        let mut write = Commands::default();
        wait::no_op().call(scripts, &no_op.keys, &mut write);
        write.append(&no_op.tracking_read.unwrap_or_default());
        // After a late reply, the replicas get half of the time that is left. The other half is for
        // the round trip.
        let halfway = Clock::Boot.now().halfway_to(options.reply_deadline());
        let deadline = options.deadline.max(halfway);
        let (acknowledged, mut progress) = watch::channel(Ok(None));
        // If the connection has ended, this drops the sender, which ends the loop below.
        let _ = self.waiters.send(Waiter {
            write,
            is_asking: no_op.is_asking,
            is_optional: no_op.is_optional,
            is_written: false,
            replicas,
            deadline,
            acknowledged,
        });
        let finished = async {
            while progress.changed().await.is_ok() {
                let latest = progress.borrow().clone();
                if let Ok(count) = latest
                    && let Err(error) = self.check_count(count, replicas)
                {
                    on_shortfall(error);
                }
            }
        };
        Clock::Boot
            .timeout_at(options.reply_deadline(), finished)
            .await;
        let count = progress.borrow().clone()?;
        self.check_count(count, replicas)
    }

    /// `count` is `None` if no `WAIT` has ended.
    fn check_count(&self, count: Option<u64>, replicas: u32) -> Result<()> {
        let count = match count {
            Some(count) if count >= u64::from(replicas) => return Ok(()),
            Some(count) => format!("only {count} of {replicas}"),
            None => format!("fewer than {replicas}"),
        };
        let when = if self.connection.is_open() {
            "in time; check that they are online, or raise `response_timeout` if they lag"
        } else {
            "before the connection was lost"
        };
        let server = &self.connection.server;
        Err(Error::unavailable(format!(
            "{count} replicas of {server} acknowledged the write {when}"
        )))
    }
}

impl Waiter {
    fn is_waiting(&self) -> bool {
        let is_too_few = |count| count < u64::from(self.replicas);
        matches!(*self.acknowledged.borrow(), Ok(count) if count.is_none_or(is_too_few))
            && !self.acknowledged.is_closed()
            && Clock::Boot.is_before(self.deadline)
    }

    fn report(&self, result: Result<u64>) {
        let _ = self.acknowledged.send(result.map(Some));
    }
}

async fn run(
    connection: Arc<Connection>,
    mut receiver: mpsc::UnboundedReceiver<Waiter>,
    progress: WaitProgress,
) {
    let (mut waiters, mut is_loaded) = (vec![], false);
    while let Some(first) = receiver.recv().await {
        waiters.push(first);
        while !waiters.is_empty() {
            // Lets the callers whose replies arrived together share the next `WAIT`.
            tokio::task::yield_now().await;
            waiters.extend(std::iter::from_fn(|| receiver.try_recv().ok()));
            let result = write_and_wait(&connection, &mut waiters, &mut is_loaded, &progress);
            if let Err(error) = result.await {
                for waiter in &waiters {
                    waiter.report(Err(error.clone()));
                }
            }
            waiters.retain(Waiter::is_waiting);
        }
    }
}

/// Sends the outstanding writes and one `WAIT` in a pipeline, and reports the results.
async fn write_and_wait(
    connection: &Connection,
    waiters: &mut [Waiter],
    is_loaded: &mut bool,
    progress: &WaitProgress,
) -> Result<()> {
    let Some(latest) = waiters.iter().max_by_key(|waiter| waiter.deadline) else {
        return Ok(());
    };
    let (replicas, deadline) = (latest.replicas, latest.deadline);
    let mut pipeline = Commands::default();
    let was_loaded = std::mem::replace(is_loaded, true);
    if !was_loaded && connection.capabilities.scripts == ScriptMode::Hash {
        pipeline.append(&wait::no_op().load());
    }
    let mut positions = vec![];
    for waiter in waiters.iter_mut().filter(|waiter| !waiter.is_written) {
        // The first write is always sent, because only a `WAIT` directly behind a write shows
        // whether an early one would be prompt.
        if waiter.is_optional && !positions.is_empty() {
            waiter.is_written = true;
            continue;
        }
        if waiter.is_asking {
            pipeline.cmd(&["ASKING"]);
        }
        positions.push(pipeline.count());
        pipeline.append(&waiter.write);
    }
    // Other commands advance the offset that the next `WAIT` requires, so a single one must cover
    // the replicas' lag.
    let max_timeout = wait::max_timeout(connection.response_timeout());
    let timeout = deadline.since(Clock::Boot.now()).min(max_timeout);
    pipeline.append(&wait::command(replicas, timeout));
    // A renewal may need the next `WAIT`, which cannot start before this one has ended.
    let priority = Priority::Urgent;
    let request = Request {
        wait: Wait::Shared(replicas),
        ..Request::new(pipeline)
    };
    progress.on_start(connection.response_timeout());
    let mut pending = connection.handle.submit_request(request, priority, false);
    let reply = connection.receive(&mut pending, Clock::Boot.now(), Timestamp::NEVER);
    let mut replies = reply.await?.values;
    let count = wait::finish(&connection.handle, replies.pop().unwrap_or_default());
    if let Err(Error::Protocol(_)) = count {
        // A server that has become a replica rejects or interrupts `WAIT`.
        demotion::verify(connection, priority, Timestamp::NEVER).await?;
    }
    let count = count?;
    progress.on_end(count >= u64::from(replicas));
    let unwritten = waiters.iter_mut().filter(|waiter| !waiter.is_written);
    for (waiter, position) in unwritten.zip(positions) {
        match replies.get(position).unwrap_or(&Value::Nil) {
            Value::Int(1) => waiter.is_written = true,
            reply if was_loaded && script::is_missing(reply) => {
                *is_loaded = false;
                waiter.is_written = waiter.is_optional;
            }
            _ if waiter.is_optional => waiter.is_written = true,
            reply => waiter.report(Err(write_failed(connection, reply))),
        }
    }
    for waiter in waiters.iter().filter(|waiter| waiter.is_written) {
        waiter.report(Ok(count));
    }
    Ok(())
}

fn write_failed(connection: &Connection, reply: &Value) -> Error {
    let reason = match reply {
        Value::ServerError(error) => error::server_message(error),
        _ => "the ACL user needs HSET and HDEL".to_owned(),
    };
    Error::unavailable_as(
        UnavailableKind::Keys,
        format!(
            "{} rejected the write that precedes WAIT: {reason}",
            connection.server
        ),
    )
    .into_unknown_outcome()
}

/// Checks that the server supports `WAIT`. If it is demoted or disconnected meanwhile, the first request
/// checks that instead.
pub(crate) async fn probe(connection: &Connection) -> Result<()> {
    // Kvrocks rejects a count of 0.
    let request = wait::command(1, Duration::ZERO);
    let (priority, deadline) = (Priority::Normal, Timestamp::NEVER);
    let reply = connection.send(&request, priority, deadline).await?;
    match wait::finish(&connection.handle, reply) {
        Ok(_) => return Ok(()),
        Err(Error::Refused(Refusal::ScriptsDisabled(_))) => {}
        // A server that has become a replica rejects or interrupts `WAIT`.
        Err(Error::Protocol(_)) => {
            let role = demotion::verify(connection, priority, deadline).await;
            if role.is_err() {
                return Ok(());
            }
        }
        Err(error) => return Err(error),
    }
    Err(Error::invalid(
        &["replicas"],
        "`replicas` requires the WAIT command, which the server does not support",
    ))
}
