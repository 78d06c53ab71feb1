//! The Redis store, which is the only module that uses the `redis` crate.
//!
//! Each master has one pipelined connection for commands, and a second one for pub/sub once a
//! caller waits. This module opens and supervises both. The `redis` crate only encodes commands and
//! matches replies to them. It never reconnects or resends, which would hide unknown outcomes.
//!
//! A request passes through `request`, `topology`, `connection` and `pipeline`.

mod address;
mod address_map;
mod backoff;
mod cluster;
mod connection;
mod dial;
mod doctor;
mod epoch;
mod error;
mod master;
mod native;
mod node;
mod peers;
mod pipeline;
mod pubsub;
mod replicas;
mod reply;
mod request;
mod scan;
mod script;
mod sentinel;
mod session;
mod settings;
mod slots;
#[cfg_attr(not(feature = "tls"), path = "no_tls.rs")]
mod tls;
mod topology;
mod url;

use std::sync::Arc;

use futures_util::future::BoxFuture;

use super::url::StoreUrl;
use super::{EventHandler, Outcome, RequestOptions};
use crate::error::Result;
use crate::model::{Examined, Name, ServerEpoch, Timestamp};
use crate::op::Operation;

use doctor::Doctor;
pub(crate) use settings::Settings;
pub(crate) use tls::TlsConfig;
use topology::Topology;

/// One client's connections. They close when this and all pending responses are dropped.
#[derive(Debug)]
pub(crate) struct RedisStore {
    topology: Arc<Topology>,
    replicas: u32,
    doctor: Doctor,
}

impl RedisStore {
    pub(crate) async fn connect(
        url: &StoreUrl,
        settings: Settings,
        events: Arc<dyn EventHandler>,
    ) -> Result<Self> {
        let topology = Topology::connect(url, &settings, events).await?;
        if settings.replicas > 0 {
            for session in topology.open_sessions() {
                replicas::probe(&session.connection).await?;
            }
        }
        Ok(Self {
            topology: Arc::new(topology),
            replicas: settings.replicas,
            doctor: Doctor::new(url, &settings)?,
        })
    }

    /// Checks whether the servers at `url` are safe for locks whose names start with `prefix`. This
    /// also works for servers that a client could not use.
    pub(crate) async fn examine_url(
        url: &StoreUrl,
        settings: &Settings,
        prefix: &str,
    ) -> Result<Vec<Examined>> {
        Doctor::new(url, settings)?.examine(prefix).await
    }

    pub(super) async fn examine(&self, prefix: &str) -> Result<Vec<Examined>> {
        self.doctor.examine(prefix).await
    }

    pub(super) fn submit<O: Operation>(
        &self,
        op: O,
        options: RequestOptions,
    ) -> BoxFuture<'static, Outcome<O::Reply>> {
        request::submit(&self.topology, self.replicas, op, options)
    }

    pub(super) fn subscribe(&self, channel: &str) {
        self.topology.subscribe(channel);
    }

    pub(super) fn unsubscribe(&self, channel: &str) {
        self.topology.unsubscribe(channel);
    }

    pub(super) fn is_connected(&self) -> bool {
        !self.topology.open_sessions().is_empty()
    }

    pub(super) fn cached_epoch(&self) -> Option<ServerEpoch> {
        match &*self.topology {
            Topology::Single { node, .. } => node.try_session()?.cached_epoch(),
            Topology::Cluster(_) => None,
        }
    }

    pub(super) async fn epoch(&self, name: &Name, deadline: Timestamp) -> ServerEpoch {
        let slot = self.topology.route(|| Some(name.as_str()));
        match self.topology.session(slot, deadline).await {
            Ok(session) => session.epoch(deadline).await,
            Err(_) => epoch::unknown(),
        }
    }

    pub(super) async fn scan_keys(
        &self,
        pattern: &str,
        deadline: Timestamp,
    ) -> Result<Vec<String>> {
        scan::names(&self.topology, pattern, deadline).await
    }

    pub(super) fn slot(&self, name: &Name) -> u64 {
        self.topology.slot(name)
    }
}
