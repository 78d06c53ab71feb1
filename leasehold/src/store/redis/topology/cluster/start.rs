//! Connects to a cluster from a `redis-cluster:` or a `redis:` URL.

use std::sync::Arc;

use futures_util::FutureExt;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::choice::Source;
use super::query::{discover, query_node};
use super::refresh::Refresher;
use super::{Cluster, ClusterState, Layout, Scheme};
use crate::error::{Error, Result};
use crate::store::Clock;
use crate::store::redis::address::Address;
use crate::store::redis::connect::dial::Endpoint;
use crate::store::redis::connect::membership::{Expected, Membership};
use crate::store::redis::connect::settings::Settings;
use crate::store::redis::pubsub_mode::PubSubMode;
use crate::store::redis::session::state::SessionContext;
use crate::store::redis::slots::Slots;
use crate::store::redis::topology::node::Node;
use crate::sync::Mutex;
use crate::telemetry;

/// The hosts of a URL, and what they have reported.
struct Discovered {
    scheme: Scheme,
    seeds: Vec<Endpoint>,
    slots: Slots,
    /// The connection to the only master, and the address that it announces.
    at_url: Option<(Arc<Node>, Address)>,
    supported_pubsub: PubSubMode,
}

impl Cluster {
    /// Discovers the cluster from `seeds` and connects to its masters.
    pub(crate) async fn connect(
        seeds: Vec<Endpoint>,
        settings: &Settings,
        context: SessionContext,
    ) -> Result<Self> {
        let (slots, supported_pubsub) = discover(seeds.clone()).await?;
        let discovered = Discovered {
            scheme: Scheme::Cluster,
            seeds,
            slots,
            at_url: None,
            supported_pubsub,
        };
        Self::start(discovered, settings, context).await
    }

    /// Connects to the cluster of `node`, which is one of the `hosts` of a `redis:` URL.
    ///
    /// Returns `None` if the node must be used as a single server: it does not reveal the masters,
    /// is a proxy for the only one, or announces only unreachable addresses.
    pub(crate) async fn of_node(
        node: &Arc<Node>,
        hosts: &watch::Sender<Vec<Arc<Endpoint>>>,
        settings: &Settings,
        context: SessionContext,
    ) -> Result<Option<Self>> {
        let endpoint = Endpoint::clone(&node.endpoint().borrow());
        let (view, supported_pubsub) = match query_node(endpoint, Source::Seed).await {
            Ok((view, _)) if view.myself.is_none() && view.slots.is_one_shard() => return Ok(None),
            Ok(reply) => reply,
            Err(error) if error.is_retryable() => return Err(error),
            Err(_) => return Ok(None),
        };
        let only_master = view.slots.server(0).filter(|_| view.slots.is_one_shard());
        let at_url = only_master.map(|address| (Arc::clone(node), address.clone()));
        let discovered = Discovered {
            scheme: Scheme::Server,
            seeds: hosts
                .borrow()
                .iter()
                .map(|host| Endpoint::clone(host))
                .collect(),
            slots: view.slots,
            at_url,
            supported_pubsub,
        };
        let cluster = Self::start(discovered, settings, context).await?;
        if cluster.shared.url_node.is_none() && cluster.is_unreachable().await {
            telemetry::config_warning(
                "the server is a cluster node, but no address that it announces is reachable, so \
                 only the names in its own slots work; map the addresses with `map_addresses`",
            );
            return Ok(None);
        }
        let expected = Expected::NoReplacedMasterOf(Arc::clone(&cluster.shared.membership));
        let checked = |host: &Endpoint| Arc::new(host.expecting(expected.clone()));
        hosts.send_replace(cluster.shared.seeds.iter().map(checked).collect());
        Ok(Some(cluster))
    }

    async fn start(
        discovered: Discovered,
        settings: &Settings,
        context: SessionContext,
    ) -> Result<Self> {
        let Some(first) = discovered.seeds.first() else {
            return Err(Error::invalid(
                &["url"],
                "the URL does not specify a server",
            ));
        };
        let membership = Arc::new(Membership::new(Arc::clone(&context.on_trouble)));
        let (url_node, node_at_url) = discovered.at_url.unzip();
        let shared = Arc::new(ClusterState {
            scheme: discovered.scheme,
            template: first.expecting(Expected::NodeOf(Arc::clone(&membership))),
            seeds: discovered.seeds,
            membership,
            url_node,
            runtimes: context.runtimes,
            failover_grace: settings.failover_grace.clone(),
            roster: settings.roster.clone(),
            sharded_pubsub: settings.sharded_pubsub,
            supported_pubsub: discovered.supported_pubsub,
            events: context.events,
            routes: watch::Sender::default(),
            channels: Mutex::default(),
            stale: context.on_trouble,
            refreshed_at: Mutex::default(),
        });
        let first = Layout {
            pubsub_mode: shared.pubsub_mode_for(&discovered.slots),
            slots: discovered.slots,
            node_at_url,
        };
        shared.update_layout(|layout| *layout = first, None)?;
        let mut refresher = Refresher::new(Arc::clone(&shared));
        // The URL's connection may have reached another address of its name than the query did.
        if shared.url_node.is_some() || shared.routes().layout.slots.may_hide_takeover() {
            refresher.refresh().await;
        }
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
        // The seed may be a master that has missed the end of a migration.
        if shared.membership.is_behind() {
            refresher.refresh().await;
        }
        let mut tasks = JoinSet::new();
        tasks.spawn_on(refresher.run().boxed(), &shared.runtimes.supervisor);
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
