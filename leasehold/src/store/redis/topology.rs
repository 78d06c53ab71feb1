//! What a client is connected to: one master at a time, or the masters of a cluster.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::{Notify, watch};

use super::Settings;
use super::cluster::Cluster;
use super::connection::Connection;
use super::error::Redirect;
use super::node::Node;
use super::pubsub::{Kind, PubSub};
use super::sentinel::Watch;
use super::slots;
use super::url::Servers;
use crate::error::{Error, Result};
use crate::model::{Name, Timestamp};
use crate::store::EventHandler;
use crate::store::url::StoreUrl;

/// Dropping it closes all connections.
#[derive(Debug)]
pub(super) enum Topology {
    Master {
        node: Node,
        pubsub: PubSub,
        /// Whether it is a cluster that looks like one server, and wants keys of each slot by
        /// themselves.
        apart: AtomicBool,
        /// Who says which server is the master, if anybody does.
        _sentinels: Option<Watch>,
    },
    Cluster(Cluster),
}

impl Topology {
    pub(super) async fn connect(
        url: &StoreUrl,
        settings: &Settings,
        events: Arc<dyn EventHandler>,
    ) -> Result<Self> {
        let limit = settings.response_timeout;
        let (masters, sentinels) = match Servers::new(url, settings)? {
            Servers::Listed(servers) => {
                let servers = servers.into_iter().map(Arc::new).collect();
                (watch::channel(servers).1, None)
            }
            Servers::Watched(group) => {
                let watch = Watch::start(*group, limit).await?;
                (watch.masters.clone(), Some(watch))
            }
            Servers::Cluster(seeds) => {
                let kind = settings.sharded.map(|on| match on {
                    true => Kind::Sharded,
                    false => Kind::Global,
                });
                let cluster = Cluster::connect(seeds, kind, limit, events).await?;
                return Ok(Self::Cluster(cluster));
            }
        };
        let first = masters.borrow().first().cloned();
        let node = match first.filter(|_| settings.lazy) {
            Some(first) => Node::lazy(first, masters, Arc::clone(&events), Arc::default()),
            None => Node::connect(masters, Arc::clone(&events)).await?,
        };
        // A single master has all channels, so nobody has to hear of any that moved.
        let channels = (Kind::Global, Arc::new(Notify::new()));
        let pubsub = PubSub::start(node.server(), limit, events, channels);
        Ok(Self::Master {
            node,
            pubsub,
            apart: AtomicBool::new(false),
            _sentinels: sentinels,
        })
    }

    /// The slot of a call's keys; all are alike where there are none.
    pub(super) fn slot_of(&self, keys: &[&str]) -> u16 {
        match self {
            Self::Master { .. } => 0,
            Self::Cluster(_) => keys.first().map_or(0, |key| slots::slot_of(key)),
        }
    }

    /// The slot of a lock.
    pub(super) fn slot_of_name(&self, name: &Name) -> u16 {
        match self {
            Self::Master { .. } => 0,
            Self::Cluster(_) => slots::slot_of(name.as_str()),
        }
    }

    /// The connection to the only master, if it is there.
    pub(super) fn master(&self) -> Option<Arc<Connection>> {
        match self {
            Self::Master { node, .. } => node.up(),
            Self::Cluster(_) => None,
        }
    }

    /// The connection for calls on keys of that slot.
    pub(super) async fn line(&self, slot: u16, deadline: Timestamp) -> Result<Arc<Connection>> {
        match self {
            Self::Master { node, .. } => node.line(deadline).await,
            Self::Cluster(cluster) => cluster.line(slot, deadline).await,
        }
    }

    /// The connections to all who have keys.
    pub(super) async fn lines(&self, deadline: Timestamp) -> Result<Vec<Arc<Connection>>> {
        match self {
            Self::Master { node, .. } => Ok(vec![node.line(deadline).await?]),
            Self::Cluster(cluster) => cluster.lines(deadline).await,
        }
    }

    /// The same, but for those that are away.
    pub(super) fn present(&self) -> Vec<Arc<Connection>> {
        match self {
            Self::Master { node, .. } => node.up().into_iter().collect(),
            Self::Cluster(cluster) => cluster.present(),
        }
    }

    /// The connection to whom a server sent us; the error is its word, where there is no other.
    pub(super) async fn redirect(
        &self,
        by: &Connection,
        word: &Redirect,
        refused: Error,
        deadline: Timestamp,
    ) -> Result<Arc<Connection>> {
        match self {
            Self::Master { .. } => Err(refused),
            Self::Cluster(cluster) => cluster.redirect(by, word, deadline).await,
        }
    }

    /// A call had no answer: another server may be the master by now.
    pub(super) fn doubt(&self) {
        if let Self::Cluster(cluster) = self {
            cluster.doubt();
        }
    }

    /// How releases are announced.
    pub(super) fn kind(&self) -> Kind {
        match self {
            Self::Master { .. } => Kind::Global,
            Self::Cluster(cluster) => cluster.kind(),
        }
    }

    /// Keys of equal slot may go in one call.
    pub(super) fn slot(&self, name: &Name) -> u64 {
        match self {
            Self::Master { apart, .. } if !apart.load(Ordering::Relaxed) => 0,
            _ => slots::slot_of(name.as_str()).into(),
        }
    }

    /// The server has refused keys of several slots in one call.
    pub(super) fn keep_apart(&self) {
        if let Self::Master { apart, .. } = self {
            apart.store(true, Ordering::Relaxed);
        }
    }

    pub(super) fn subscribe(&self, channel: &str) {
        match self {
            Self::Master { pubsub, .. } => pubsub.subscribe(channel),
            Self::Cluster(cluster) => cluster.subscribe(channel),
        }
    }

    pub(super) fn unsubscribe(&self, channel: &str) {
        match self {
            Self::Master { pubsub, .. } => pubsub.unsubscribe(channel),
            Self::Cluster(cluster) => cluster.unsubscribe(channel),
        }
    }
}
