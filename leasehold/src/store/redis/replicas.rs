//! Waits until replicas have the state that a reply was based on.
//!
//! `WAIT` only covers its connection's last write, and a script may reply without writing, as a
//! retried acquire does. So each request is followed by a no-op write to one of its keys.
//!
//! `WAIT` blocks its connection, so all pending requests share one. A task of the connection sends
//! it: no caller depends on another caller's future being polled.

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use redis::{Cmd, Value};
use tokio::sync::{mpsc, watch};

use super::connection::Connection;
use super::{error, script};
use crate::error::{Error, Refusal, Result};
use crate::model::Timestamp;
use crate::store::Clock;

const SCRIPT: &str = include_str!("replicas.lua");
static HASH: LazyLock<String> = LazyLock::new(|| redis::Script::new(SCRIPT).get_hash().to_owned());

/// Builds the no-op write for a request with these keys.
pub(super) fn noop_write(keys: &[&str]) -> Cmd {
    let mut write = redis::cmd("EVALSHA");
    write.arg(HASH.as_str()).arg(keys.len()).arg(keys);
    write
}

/// What a caller waits for. `replicas` and `response_timeout` are the same for the whole client.
#[derive(Debug)]
pub(super) struct Request {
    pub(super) write: Cmd,
    /// The node is importing the slot, so the write must follow `ASKING`.
    pub(super) asking: bool,
    pub(super) replicas: u32,
    pub(super) response_timeout: Duration,
    pub(super) deadline: Timestamp,
}

/// A request that the connection's task has taken over.
#[derive(Debug)]
pub(super) struct Pending {
    request: Request,
    written: bool,
    /// The result of the latest `WAIT` after the write. Closed when the caller gives up.
    acknowledged: watch::Sender<Result<Option<u64>>>,
}

impl Request {
    /// Returns once enough replicas have everything that the master did before this call.
    pub(super) async fn confirm(self, line: &Connection) -> Result<()> {
        let (wanted, deadline) = (u64::from(self.replicas), self.deadline);
        let (acknowledged, mut progress) = watch::channel(Ok(None));
        // If the connection has ended, this drops the sender, which ends the loop below.
        let _ = line.replication.send(Pending {
            request: self,
            written: false,
            acknowledged,
        });
        let finished = async { while progress.changed().await.is_ok() {} };
        let _ = Clock::Boot.timeout_at(deadline, finished).await;
        let count = match progress.borrow().clone()? {
            Some(count) if count >= wanted => return Ok(()),
            Some(count) => format!("only {count} of {wanted}"),
            None => format!("fewer than {wanted}"),
        };
        let end = match line.is_usable() {
            true => "in time; check that they are online, or raise `response_timeout` if they lag",
            false => "before the connection was lost",
        };
        let server = &line.server;
        Err(Error::unavailable(format!(
            "{count} replicas of {server} acknowledged the write {end}"
        )))
    }
}

impl Pending {
    fn is_active(&self) -> bool {
        let wanted = Some(u64::from(self.request.replicas));
        matches!(*self.acknowledged.borrow(), Ok(count) if count < wanted)
            && !self.acknowledged.is_closed()
            && Clock::Boot.is_before(self.request.deadline)
    }

    fn report(&self, result: Result<u64>) {
        let _ = self.acknowledged.send(result.map(Some));
    }
}

/// Serves the requests of one connection for as long as it lasts.
pub(super) async fn run(line: Arc<Connection>, mut requests: mpsc::UnboundedReceiver<Pending>) {
    let (mut pending, mut loaded) = (vec![], false);
    while let Some(first) = requests.recv().await {
        pending.push(first);
        while !pending.is_empty() {
            // Lets the callers whose replies arrived together share the next `WAIT`.
            tokio::task::yield_now().await;
            pending.extend(std::iter::from_fn(|| requests.try_recv().ok()));
            if let Err(error) = write_and_wait(&line, &mut pending, &mut loaded).await {
                pending
                    .iter()
                    .for_each(|one| one.report(Err(error.clone())));
            }
            pending.retain(Pending::is_active);
        }
    }
}

/// Sends the outstanding writes and one `WAIT` in a pipeline, and reports the results.
async fn write_and_wait(
    line: &Connection,
    pending: &mut [Pending],
    loaded: &mut bool,
) -> Result<()> {
    let requests = pending.iter().map(|one| &one.request);
    let Some(latest) = requests.max_by_key(|request| request.deadline) else {
        return Ok(());
    };
    let mut pipeline = redis::pipe();
    let was_loaded = std::mem::replace(loaded, true);
    if !was_loaded {
        pipeline.cmd("SCRIPT").arg("LOAD").arg(SCRIPT);
    }
    let mut positions = vec![];
    for Pending { request, .. } in pending.iter().filter(|one| !one.written) {
        if request.asking {
            pipeline.cmd("ASKING");
        }
        positions.push(pipeline.len());
        pipeline.add_command(request.write.clone());
    }
    // Other commands advance the offset that the next `WAIT` requires, so a single one must cover
    // the replicas' lag. The remaining quarter is for the requests that are queued behind it.
    let limit = latest.response_timeout;
    let timeout = latest.deadline.since(Clock::Boot.now()).min(limit / 4 * 3);
    // A timeout of 0 would block for ever.
    pipeline.add_command(wait(latest.replicas, timeout.as_millis() + 1));
    let mut replies = line
        .send_pipeline(&pipeline, Timestamp::NEVER, limit)
        .await?;
    let count = read(replies.pop().unwrap_or_default())?;
    for (one, position) in pending.iter_mut().filter(|one| !one.written).zip(positions) {
        match replies.get(position).unwrap_or(&Value::Nil) {
            Value::Int(1) => one.written = true,
            reply if was_loaded && script::is_missing(reply) => *loaded = false,
            reply => one.report(Err(write_failed(line, reply))),
        }
    }
    for one in pending.iter().filter(|one| one.written) {
        one.report(Ok(count));
    }
    Ok(())
}

fn write_failed(line: &Connection, reply: &Value) -> Error {
    let reason = match reply {
        Value::ServerError(refused) => error::words(refused),
        _ => "the ACL user needs HSET and HDEL".to_owned(),
    };
    Error::unavailable(format!(
        "{} rejected the write that precedes WAIT: {reason}",
        line.server
    ))
}

/// Finds out whether a server can be asked for its replicas.
pub(super) async fn probe(line: &Connection, deadline: Timestamp, limit: Duration) -> Result<()> {
    match read(line.send(&wait(0, 0), deadline, limit).await?) {
        Ok(_) => Ok(()),
        Err(Error::Refused(Refusal::ScriptsDisabled(_))) => Err(Error::config(
            "`replicas` requires the WAIT command, which is disabled or unsupported on the server",
        )),
        Err(error) => Err(error),
    }
}

fn wait(replicas: u32, millis: u128) -> Cmd {
    let mut wait = redis::cmd("WAIT");
    wait.arg(replicas).arg(millis.to_string());
    wait
}

fn read(reply: Value) -> Result<u64> {
    match reply {
        Value::Int(have) => Ok(have.unsigned_abs()),
        Value::ServerError(refused) => Err(error::classify(&refused, "").error),
        other => Err(Error::protocol(format!("WAIT returned {other:?}"))),
    }
}
