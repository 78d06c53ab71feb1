//! The client's settings that concern its Redis connections.

use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::Handle;

use super::size_warnings::SizeWarnings;
use crate::model::ClientId;
use crate::model::grace::marker_key;
use crate::model::roster::Evidence;
use crate::store::SharedClientInfo;
use crate::store::credentials::Login;
use crate::store::redis::io::alarm::CloseSignal;
use crate::store::redis::io::unknown_errors::UnknownErrors;
use crate::store::redis::tls::TlsConfig;

#[derive(Clone, Debug)]
pub(crate) struct Settings {
    /// Limits DNS resolution, connecting and the handshake together.
    pub(crate) connect_timeout: Duration,
    pub(crate) response_timeout: Duration,
    /// How many replicas must acknowledge a grant.
    pub(crate) replicas: u32,
    pub(crate) failover_grace: Option<GraceSettings>,
    /// `None` if the user has turned the default protection off.
    pub(crate) roster: Option<RosterSettings>,
    /// The prefix of the client's lock names.
    pub(crate) prefix: String,
    pub(crate) default_ttl: Duration,
    pub(crate) login: Login,
    /// Empty unless the sentinels have their own credentials.
    pub(crate) sentinel_login: Login,
    pub(crate) tls: TlsConfig,
    /// Pairs of an address that a server announces, and the address at which it is reachable.
    pub(crate) address_map: Vec<(String, String)>,
    /// Whether a cluster uses sharded pub/sub. `None` means that the client detects it.
    pub(crate) sharded_pubsub: Option<bool>,
    /// Whether to create the client without waiting for a connection.
    pub(crate) lazy: bool,
    /// The runtime of the renewal thread, if the client uses it.
    pub(crate) renewal_runtime: Option<Handle>,
    /// The name for `CLIENT SETNAME`.
    pub(crate) connection_name: String,
    pub(crate) client_info: Arc<SharedClientInfo>,
    pub(crate) closed: CloseSignal,
    pub(crate) unknown_errors: UnknownErrors,
}

#[derive(Clone, Debug)]
pub(crate) struct GraceSettings {
    pub(crate) longest_lease: Duration,
    /// The prefix of the client's lock names.
    pub(crate) prefix: String,
    /// How many replicas must acknowledge a grant.
    pub(crate) replicas: u32,
    pub(crate) size_warnings: Arc<SizeWarnings>,
}

/// The settings with which a client tells the current master from a replaced one.
#[derive(Clone, Default)]
pub(crate) struct FailoverSettings {
    /// How many replicas must acknowledge a grant.
    pub(crate) replicas: u32,
    /// The client waits for replicas, and also has a failover grace.
    pub(crate) has_both: bool,
    /// A running client leaves a master that its replicas have left. In a host list, that needs the grace.
    pub(crate) follows_acknowledgments: bool,
    /// The marker of the clients with this prefix and a failover grace.
    pub(crate) marker: String,
}

impl FailoverSettings {
    pub(crate) fn new(settings: &Settings, is_host_list: bool) -> Self {
        let has_both = settings.replicas > 0 && settings.failover_grace.is_some();
        Self {
            replicas: settings.replicas,
            has_both,
            follows_acknowledgments: has_both || (settings.replicas > 0 && !is_host_list),
            marker: marker_key(&settings.prefix),
        }
    }
}

/// Where the tasks of a client's connections run, and what tells their callers of a `close`.
#[derive(Clone, Debug)]
pub(crate) struct Runtimes {
    /// For the tasks that callers wait for, which then need no thread switch.
    pub(crate) client: Handle,
    /// For the tasks that follow the topology and keep connections open: the renewal thread's, if
    /// the client uses it.
    pub(crate) supervisor: Handle,
    pub(crate) closed: CloseSignal,
}

impl Runtimes {
    /// Must be called on the client's runtime.
    pub(crate) fn new(settings: &Settings) -> Self {
        let (client, renewal) = (Handle::current(), settings.renewal_runtime.clone());
        let supervisor = renewal.unwrap_or_else(|| client.clone());
        Self {
            client,
            supervisor,
            closed: Arc::clone(&settings.closed),
        }
    }

    pub(crate) fn has_renewal_thread(&self) -> bool {
        self.client.id() != self.supervisor.id()
    }
}

#[derive(Clone, Debug)]
pub(crate) struct RosterSettings {
    pub(crate) client: ClientId,
    /// The prefix of the client's lock names.
    pub(crate) prefix: String,
    /// The name of the client's connections while it is idle.
    pub(crate) connection_name: String,
    pub(crate) key_tracking: bool,
    pub(crate) evidence: Evidence,
    pub(crate) replicas: u32,
}
