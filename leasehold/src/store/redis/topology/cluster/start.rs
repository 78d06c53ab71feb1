//! Connects to a cluster from a `redis-cluster:` or a `redis:` URL.

use std::sync::Arc;

use tokio::sync::watch;
use tokio::task::JoinSet;

use super::choice::Source;
use super::query::{discover, query_node};
use super::refresh::Refresher;
use super::{Cluster, ClusterState, Scheme};
use crate::error::{Error, Result};
use crate::store::redis::connect::dial::Endpoint;
use crate::store::redis::connect::settings::{Runtimes, Settings};
use crate::store::redis::pubsub_mode::PubSubMode;
use crate::store::redis::slots::Slots;
use crate::store::{Clock, EventHandler};
use crate::sync::Mutex;
use crate::telemetry;

/// The hosts of a URL, and what they have reported.
struct Discovered {
    scheme: Scheme,
    seeds: Vec<Endpoint>,
    slots: Slots,
    supported_pubsub: PubSubMode,
}

impl Cluster {
    /// Discovers the cluster from `seeds` and connects to its masters.
    pub(crate) async fn connect(
        seeds: Vec<Endpoint>,
        settings: &Settings,
        runtimes: Runtimes,
        events: Arc<dyn EventHandler>,
    ) -> Result<Self> {
        let (slots, supported_pubsub) = discover(seeds.clone()).await?;
        let discovered = Discovered {
            scheme: Scheme::Cluster,
            seeds,
            slots,
            supported_pubsub,
        };
        Self::start(discovered, settings, runtimes, events).await
    }

    /// Connects to the cluster of `node`, which is one of the `hosts` of a `redis:` URL.
    ///
    /// Returns `None` if the node must be used as a single server: it does not reveal the masters,
    /// is a proxy for the only one, or announces only unreachable addresses.
    pub(crate) async fn of_node(
        node: &Endpoint,
        hosts: &[Arc<Endpoint>],
        settings: &Settings,
        runtimes: Runtimes,
        events: Arc<dyn EventHandler>,
    ) -> Result<Option<Self>> {
        let (mut view, supported_pubsub) = match query_node(node.clone(), Source::Seed).await {
            Ok((view, _)) if view.myself.is_none() && view.slots.is_one_shard() => return Ok(None),
            Ok(reply) => reply,
            Err(error) if error.is_retryable() => return Err(error),
            Err(_) => return Ok(None),
        };
        view.keep_address(&Slots::default());
        let discovered = Discovered {
            scheme: Scheme::Server,
            seeds: hosts.iter().map(|host| Endpoint::clone(host)).collect(),
            slots: view.slots,
            supported_pubsub,
        };
        let cluster = Self::start(discovered, settings, runtimes, events).await?;
        if cluster.is_unreachable().await {
            telemetry::config_warning(
                "the server is a cluster node, but no address that it announces is reachable, so \
                 only the names in its own slots work; map the addresses with `map_addresses`",
            );
            return Ok(None);
        }
        Ok(Some(cluster))
    }

    async fn start(
        discovered: Discovered,
        settings: &Settings,
        runtimes: Runtimes,
        events: Arc<dyn EventHandler>,
    ) -> Result<Self> {
        let Some(first) = discovered.seeds.first() else {
            return Err(Error::config("the URL does not specify a server"));
        };
        let membership = Arc::default();
        let shared = Arc::new(ClusterState {
            scheme: discovered.scheme,
            template: first.in_cluster(&membership),
            seeds: discovered.seeds,
            membership,
            runtimes,
            sharded_pubsub: settings.sharded_pubsub,
            supported_pubsub: discovered.supported_pubsub,
            events,
            routes: watch::Sender::default(),
            channels: Mutex::default(),
            stale: Arc::default(),
        });
        shared.update_slots(|known| *known = discovered.slots, None)?;
        let routes = shared.routes();
        let all = async {
            for server in routes.servers.values() {
                server.node.first_attempt().await;
            }
        };
        // An unresponsive master must not block startup.
        if !settings.lazy {
            let deadline = Clock::Boot.now().after(settings.response_timeout);
            Clock::Boot.timeout_at(deadline, all).await;
        }
        let mut tasks = JoinSet::new();
        let refresher = Refresher::new(Arc::clone(&shared));
        tasks.spawn_on(refresher.run(), &shared.runtimes.supervisor);
        Ok(Self {
            shared,
            _refresher: tasks,
        })
    }

    /// Returns `true` if there are masters, and the first attempt to connect to each one fails.
    async fn is_unreachable(&self) -> bool {
        let routes = self.shared.routes();
        if routes.servers.is_empty() || !self.open_sessions().is_empty() {
            return false;
        }
        for master in routes.servers.values() {
            master.node.first_attempt().await;
            if !master.node.is_down() {
                return false;
            }
        }
        true
    }
}
