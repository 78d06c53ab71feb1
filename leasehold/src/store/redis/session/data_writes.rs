//! Makes a write of data wait for the fresh replicas, by the [rules](crate::model::acknowledgments) of the default.
//!
//! One task per connection sends the queries, which all waiting writes share. No write fails because of a replica.

use std::sync::Arc;

use futures_util::FutureExt;
use tokio::runtime::Handle;
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;

use super::connection::Connection;
use crate::error::{Error, Result};
use crate::model::Timestamp;
use crate::model::acknowledgments::{Acknowledgments, Query, Sample};
use crate::model::roster::{PAUSE_INTERVAL, USUAL_PAUSE};
use crate::store::Clock;
use crate::store::redis::io::lanes::Priority;
use crate::store::redis::reply::{info_fields, links};
use crate::store::redis::resp::{Commands, Value};
use crate::store::redis::wait;
use crate::sync::Mutex;

pub(crate) struct DataWrites {
    state: Arc<State>,
    /// Changes after each query. It closes if the server is no longer known to be the master.
    queried: watch::Receiver<()>,
}

struct State {
    connection: Arc<Connection>,
    acknowledgments: Mutex<Acknowledgments>,
    written: Notify,
}

impl DataWrites {
    pub(super) fn start(
        connection: &Arc<Connection>,
        expects_replicas: bool,
        tasks: &mut JoinSet<()>,
        runtime: &Handle,
    ) -> Self {
        let state = Arc::new(State {
            connection: Arc::clone(connection),
            acknowledgments: Mutex::new(Acknowledgments::new(expects_replicas, Clock::Boot.now())),
            written: Notify::new(),
        });
        let (sender, queried) = watch::channel(());
        tasks.spawn_on(Arc::clone(&state).run(sender).boxed(), runtime);
        Self { state, queried }
    }

    /// Returns `true` if a write need not wait. `has_replicas` is what the client knows from the roster.
    pub(crate) fn skips(&self, has_replicas: Option<bool>, now: Timestamp) -> bool {
        self.state.acknowledgments.lock().skips(has_replicas, now)
    }

    /// Waits briefly until the replicas have the connection's writes. Fails if the master may have lost them.
    pub(crate) async fn wait(&self, deadline: Timestamp) -> Result<()> {
        let (state, now) = (&*self.state, Clock::Boot.now());
        let write = state.acknowledgments.lock().on_write();
        state.written.notify_one();
        // The last quarter of the time is for the rest of the call.
        let limit = now.after(USUAL_PAUSE.min(deadline.since(now) / 4 * 3));
        let mut queried = self.queried.clone();
        let settled = async {
            let is_settled = |(): &()| state.acknowledgments.lock().is_settled(write);
            queried.wait_for(is_settled).await.is_ok()
        };
        if Clock::Boot.timeout_at(limit, settled).await == Some(false) {
            let server = &state.connection.server;
            return Err(Error::unavailable(format!(
                "{server} has closed the connection or become a replica before its replicas acknowledged the write"
            )));
        }
        Ok(())
    }
}

impl State {
    async fn run(self: Arc<Self>, queried: watch::Sender<()>) {
        loop {
            let Some(due) = self.acknowledgments.lock().next_query() else {
                self.written.notified().await;
                continue;
            };
            if Clock::Boot.is_before(due) {
                Clock::Boot.sleep_until(due).await;
            }
            let query = self.acknowledgments.lock().query(Clock::Boot.now());
            let Some(sample) = self.send(query).await else {
                // A server can become a master again, but only a new connection would have this task.
                return self.connection.close();
            };
            self.acknowledgments
                .lock()
                .on_sample(query, &sample, Clock::Boot.now());
            queried.send_replace(());
        }
    }

    /// Returns `None` if the connection has ended, or the server is a replica.
    async fn send(&self, query: Query) -> Option<Sample> {
        let (connection, mut pipeline) = (&self.connection, Commands::default());
        let timeout = PAUSE_INTERVAL / 5;
        if let Some(replicas) = query.awaited {
            pipeline.append(&wait::command(replicas, timeout));
        }
        pipeline.cmd(&["INFO", "replication"]);
        let replies = connection.send_pipeline(&pipeline, Priority::High, Timestamp::NEVER);
        let replies = match query.awaited {
            Some(_) => connection.blocking.during(timeout, replies).await,
            None => replies.await,
        };
        let mut replies = replies.ok()?;
        let mut sample = parse(&replies.pop()?)?;
        // A `WAIT` that the server refuses counts as one that has failed.
        sample.acknowledged = replies
            .pop()
            .map(|it| wait::finish(&connection.handle, it).unwrap_or(0));
        Some(sample)
    }
}

/// Returns `None` for a replica. A server that refuses `INFO` counts as a master without replicas.
fn parse(reply: &Value) -> Option<Sample> {
    let info = info_fields(reply);
    let fresh_offset = |link: &str| {
        let field = |name| link.split(',').find_map(|it| it.strip_prefix(name));
        let number = |name| field(name)?.parse::<u64>().ok();
        // A replica that is loading has no offset, and a tool that reads the stream has no port.
        let is_online = field("state=")? == "online" && number("port=")? > 0;
        let is_fresh = is_online && number("lag=")? < USUAL_PAUSE.as_secs();
        number("offset=").filter(|&offset| is_fresh && offset > 0)
    };
    let offset = info
        .get("master_repl_offset")
        .and_then(|it| it.parse().ok());
    info.get("role")
        .is_none_or(|it| it == "master")
        .then(|| Sample {
            offset: offset.unwrap_or(0),
            replicas: links(&info).filter_map(fresh_offset).collect(),
            acknowledged: None,
        })
}
