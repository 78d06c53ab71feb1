//! The TLS connector.

mod certificate;
mod config;
mod describe;
mod pem;
mod provider;
mod reload;
mod verify;

use std::net::IpAddr;
use std::sync::Arc;

use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::ClientConfig;
use tokio_rustls::rustls::client::Resumption;
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::rustls::sign::SingleCertAndKey;

use super::error;
use crate::error::{Error, Result};
use crate::platform::Socket;
use config::Loaded;
use verify::Verifier;

pub(crate) use config::TlsConfig;
pub(super) use describe::classify;

/// The TLS connector for one server.
#[derive(Clone)]
pub(super) struct Tls {
    /// The name to send with SNI. rustls omits the extension for an IP address.
    name: ServerName<'static>,
    /// Other names that the server's certificate may be valid for instead.
    alternatives: Vec<ServerName<'static>>,
    loaded: Arc<Loaded>,
}

impl Tls {
    /// Creates a connector for `host`, a DNS name or IP address in the URL.
    pub(super) fn new(host: &str, config: &TlsConfig) -> Result<Self> {
        // A lazy client would otherwise report a missing provider only at its first call.
        provider::provider()?;
        let loaded = config.loaded()?;
        let name = match &loaded.server_name {
            Some(name) => name.clone(),
            None => ServerName::try_from(host.to_owned()).map_err(|_| {
                Error::invalid(
                    &["url"],
                    "the host in the URL is not a valid TLS server name",
                )
            })?,
        };
        Ok(Self {
            name,
            alternatives: Vec::new(),
            loaded,
        })
    }

    pub(super) fn verifies_server(&self) -> bool {
        self.loaded.trust.is_some()
    }

    /// Returns a connector for a host that a sentinel or cluster node has announced.
    pub(super) fn for_host(&self, host: &str) -> Result<Self> {
        let announced = ServerName::try_from(host.to_owned());
        let (name, alternatives) = match (&self.loaded.server_name, announced) {
            (Some(name), announced) => (name.clone(), Vec::from_iter(announced)),
            // Managed clusters announce IP addresses, but have one certificate for their DNS name.
            (None, Ok(name)) if host.parse::<IpAddr>().is_ok() => {
                (name, self.loaded.url_hosts.clone())
            }
            (None, Ok(name)) => (name, Vec::new()),
            (None, Err(_)) => {
                return Err(Error::protocol(format!(
                    "the advertised host {host:?} is not a valid TLS server name"
                )));
            }
        };
        Ok(Self {
            name,
            alternatives,
            loaded: Arc::clone(&self.loaded),
        })
    }

    pub(super) async fn connect(
        &self,
        stream: Socket<TcpStream>,
        server: &str,
    ) -> Result<TlsStream<Socket<TcpStream>>> {
        let connector = TlsConnector::from(Arc::new(self.client_config().await?));
        let result = connector.connect(self.name.clone(), stream).await;
        result.map_err(|cause| {
            classify(&cause, server).unwrap_or_else(|| error::unreachable(server, cause))
        })
    }

    /// Returns the configuration for one connection, with the current certificates.
    async fn client_config(&self) -> Result<ClientConfig> {
        let provider = provider::provider()?;
        let trust = match &self.loaded.trust {
            Some(trust) => Some(trust.current().await),
            None => None,
        };
        let verifier = Verifier {
            trust,
            alternatives: self.alternatives.clone(),
            algorithms: provider.signature_verification_algorithms,
        };
        let builder = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(|error| Error::config(format!("cannot initialize TLS: {error}")))?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        let mut config = match &self.loaded.identity {
            Some(identity) => {
                let resolver = SingleCertAndKey::from(identity.current().await);
                builder.with_client_cert_resolver(Arc::new(resolver))
            }
            None => builder.with_no_client_auth(),
        };
        // A resumed session exchanges no certificates, so it would hide a changed or expired one.
        config.resumption = Resumption::disabled();
        Ok(config)
    }
}
