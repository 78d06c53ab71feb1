//! A command connection to a master, with the state that lasts as long as it does.

use std::sync::Arc;

use tokio::sync::OnceCell;
use tokio::task::JoinSet;

use super::connection::Connection;
use super::epoch;
use super::peers::Peers;
use super::replicas::Replication;
use crate::error::Result;
use crate::model::{ServerEpoch, Timestamp};

#[derive(Debug)]
pub(super) struct Session {
    pub(super) connection: Arc<Connection>,
    pub(super) replication: Replication,
    /// Shared with the earlier sessions of the same node.
    peers: Arc<Peers>,
    /// A restart closes the connection, so the epoch never changes.
    epoch: OnceCell<ServerEpoch>,
}

impl Session {
    /// Creates a session, whose task is spawned on `tasks`.
    pub(super) fn new(connection: Connection, peers: Arc<Peers>, tasks: &mut JoinSet<()>) -> Self {
        let connection = Arc::new(connection);
        Self {
            replication: Replication::start(&connection, tasks),
            connection,
            peers,
            epoch: OnceCell::new(),
        }
    }

    /// Keeps the server from executing requests that are delayed on connections from `oldest` on.
    pub(super) async fn kill_earlier_connections(
        &self,
        oldest: u64,
        deadline: Timestamp,
    ) -> Result<()> {
        self.peers
            .kill_since(oldest, &self.connection, deadline)
            .await
    }

    pub(super) fn cached_epoch(&self) -> Option<ServerEpoch> {
        self.epoch.get().copied()
    }

    pub(super) async fn epoch(self: Arc<Self>, deadline: Timestamp) -> ServerEpoch {
        if let Some(epoch) = self.cached_epoch() {
            return epoch;
        }
        // In a task, because other callers wait for the cell even if this one is no longer polled.
        let mut task = JoinSet::new();
        task.spawn(async move {
            let query = || epoch::query(&self.connection, deadline);
            self.epoch.get_or_try_init(query).await.copied()
        });
        match task.join_next().await {
            Some(Ok(Ok(epoch))) => epoch,
            _ => epoch::unknown(),
        }
    }
}
