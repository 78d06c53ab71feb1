//! Decides whether a `redis:` URL that leads to a cluster node stands for one server or for the
//! cluster.
//!
//! A cluster with one shard works as one server, because the address that it announces may be
//! unreachable. Each redirect makes the client decide again.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::Notify;

use super::cluster::{self, Cluster};
use super::node::Node;
use crate::error::Result;
use crate::model::Backoff;
use crate::store::redis::connect::dial::Endpoint;
use crate::store::redis::connect::settings::{Runtimes, Settings};
use crate::store::redis::slots::Role;
use crate::store::{Clock, EventHandler};

/// The minimum time between two decisions.
const RETRY: Backoff = Backoff::exponential(Duration::from_millis(50), Duration::from_secs(5), 2);
/// How often the node's state is read. A replica gets no requests, and so sends no redirects.
const ROLE_INTERVAL: Duration = Duration::from_secs(1);

/// What is behind the URL.
pub(super) enum Found {
    Cluster(Cluster),
    /// The node is the master of every slot.
    OnlyMaster,
    /// The node does not reveal the masters.
    Hidden,
    /// No address that it announces is reachable.
    Unreachable,
}

/// The way from the node of a `redis:` URL to its cluster.
pub(crate) struct ClusterEntry {
    settings: Settings,
    pub(super) runtimes: Runtimes,
    events: Arc<dyn EventHandler>,
    redirected: Notify,
    /// The latest decision found the masters hidden or unreachable.
    is_blocked: AtomicBool,
}

impl ClusterEntry {
    pub(super) fn new(
        settings: &Settings,
        runtimes: Runtimes,
        events: &Arc<dyn EventHandler>,
    ) -> Self {
        Self {
            settings: settings.clone(),
            runtimes,
            events: Arc::clone(events),
            redirected: Notify::new(),
            is_blocked: AtomicBool::new(false),
        }
    }

    /// Starts another decision. Returns `true` if the client may be able to follow the redirect.
    pub(super) fn on_redirect(&self) -> bool {
        self.redirected.notify_one();
        !self.is_blocked.load(Ordering::Relaxed)
    }

    /// Decides again after each redirect and while the node is a replica, until the result is a cluster.
    pub(super) async fn wait_for_cluster(&self, node: &Node) -> Cluster {
        let mut attempts = 0;
        loop {
            tokio::select! {
                biased;
                () = self.redirected.notified() => {}
                () = Clock::Boot.sleep(ROLE_INTERVAL) => if !node.is_replica() { continue },
            }
            if let Ok(Found::Cluster(cluster)) = self.decide(node).await {
                return cluster;
            }
            Clock::Boot.sleep(RETRY.delay(attempts)).await;
            attempts = attempts.saturating_add(1);
        }
    }

    pub(super) async fn decide(&self, node: &Node) -> Result<Found> {
        let seed = Endpoint::clone(&node.endpoint().borrow());
        let found = self.find(seed).await?;
        let is_blocked = matches!(found, Found::Hidden | Found::Unreachable);
        self.is_blocked.store(is_blocked, Ordering::Relaxed);
        Ok(found)
    }

    async fn find(&self, seed: Endpoint) -> Result<Found> {
        let (role, slots) = match cluster::describe(seed.clone()).await {
            Ok(description) => description,
            Err(error) if error.is_retryable() => return Err(error),
            Err(_) => return Ok(Found::Hidden),
        };
        let mut settings = self.settings.clone();
        // A cluster with unassigned slots may still be forming.
        if slots.servers().len() == 1 && slots.is_complete() && slots.migrating.is_empty() {
            if role == Role::Owner {
                return Ok(Found::OnlyMaster);
            }
            // Other clients may use this cluster as one server, and would miss sharded messages.
            settings.sharded_pubsub.get_or_insert(false);
        }
        let events = Arc::clone(&self.events);
        let cluster =
            Cluster::connect(vec![seed], &settings, self.runtimes.clone(), events).await?;
        if cluster.is_unreachable().await {
            return Ok(Found::Unreachable);
        }
        Ok(Found::Cluster(cluster))
    }
}
