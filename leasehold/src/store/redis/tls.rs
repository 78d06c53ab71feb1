//! TLS: whom a client trusts, how it shows who it is, and what a failed handshake means.

use std::error::Error as StdError;
use std::fmt;
use std::io;
use std::path::Path;
use std::sync::Arc;

use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use tokio_rustls::rustls::{
    AlertDescription, CertificateError, ClientConfig, Error as TlsError, RootCertStore, crypto,
};

use super::error;
use crate::error::{Error, Refusal, Result};
use crate::store::url::Options;

/// Whom a client trusts and how it shows who it is, as it was set. Shows no key.
#[derive(Clone, Default)]
pub(crate) struct TlsConfig {
    authority: Option<Vec<u8>>,
    identity: Option<(Vec<u8>, Vec<u8>)>,
}

impl TlsConfig {
    pub(crate) fn set_authority(&mut self, pem: Vec<u8>) {
        self.authority = Some(pem);
    }

    pub(crate) fn set_identity(&mut self, certificate: Vec<u8>, key: Vec<u8>) {
        self.identity = Some((certificate, key));
    }

    /// Adds the certificate files that a URL names.
    pub(crate) fn with_files(&self, options: &Options) -> Result<Self> {
        let mut trust = self.clone();
        if let Some(file) = &options.ca_file {
            set_from_url(
                &mut trust.authority,
                read(file, "ssl_ca_certs")?,
                "ssl_ca_certs",
            )?;
        }
        if let Some(file) = &options.cert_file {
            let key_file = options.key_file.as_ref().unwrap_or(file);
            let identity = (read(file, "ssl_certfile")?, read(key_file, "ssl_keyfile")?);
            set_from_url(&mut trust.identity, identity, "ssl_certfile")?;
        }
        Ok(trust)
    }

    /// Whether anything was set, so that a connection without TLS cannot be meant.
    pub(crate) fn is_set(&self) -> bool {
        self.authority.is_some() || self.identity.is_some()
    }

    fn roots(&self) -> Result<RootCertStore> {
        let mut roots = RootCertStore::empty();
        let Some(pem) = &self.authority else {
            let found = rustls_native_certs::load_native_certs();
            roots.add_parsable_certificates(found.certs);
            if roots.is_empty() {
                return Err(Error::config(
                    "no system CA certificates were found; install them or set `ca_certificate`",
                ));
            }
            return Ok(roots);
        };
        for certificate in certificates(pem, "CA")? {
            roots
                .add(certificate)
                .map_err(|bad| Error::config(format!("the CA certificate is invalid: {bad}")))?;
        }
        Ok(roots)
    }

    fn config(&self) -> Result<ClientConfig> {
        // Named, so that nothing depends on what else the program has made the default.
        #[allow(
            deprecated,
            reason = "rustls 0.23.48 deprecates ring for lacking post-quantum key exchange; \
                      aws-lc-rs would add a large C library to every user's build"
        )]
        let provider = Arc::new(crypto::ring::default_provider());
        let builder = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(|bad| Error::config(format!("cannot initialize TLS: {bad}")))?
            .with_root_certificates(self.roots()?);
        let Some((certificate, key)) = &self.identity else {
            return Ok(builder.with_no_client_auth());
        };
        let chain = certificates(certificate, "client")?;
        // What is wrong with a key is not said in the parser's words: they might quote it.
        let key = PrivateKeyDer::from_pem_slice(key)
            .map_err(|_| Error::config("the client private key is not an unencrypted PEM key"))?;
        builder.with_client_auth_cert(chain, key).map_err(|bad| {
            Error::config(format!(
                "the client certificate and private key do not match or are unsupported: {bad}"
            ))
        })
    }
}

impl fmt::Debug for TlsConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Trust")
            .field("authority", &self.authority.is_some())
            .field("identity", &self.identity.is_some())
            .finish()
    }
}

fn read(file: &Path, parameter: &str) -> Result<Vec<u8>> {
    std::fs::read(file).map_err(|error| {
        Error::config(format!(
            "cannot read the file in URL parameter {parameter:?}: {error}"
        ))
    })
}

fn set_from_url<T: PartialEq>(setting: &mut Option<T>, value: T, parameter: &str) -> Result<()> {
    if setting.as_ref().is_some_and(|earlier| *earlier != value) {
        return Err(Error::config(format!(
            "URL parameter {parameter:?} contradicts the certificate that is configured outside \
             the URL; keep only one of them"
        )));
    }
    *setting = Some(value);
    Ok(())
}

fn certificates(pem: &[u8], role: &str) -> Result<Vec<CertificateDer<'static>>> {
    let read: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    match read {
        Ok(read) if !read.is_empty() => Ok(read),
        Ok(_) => Err(Error::config(format!(
            "the {role} certificate is not in PEM format: no BEGIN CERTIFICATE section was found"
        ))),
        Err(bad) => Err(Error::config(format!(
            "the {role} certificate contains malformed PEM: {bad}"
        ))),
    }
}

/// How to speak TLS to one server.
#[derive(Clone)]
pub(super) struct Tls {
    name: ServerName<'static>,
    connector: TlsConnector,
}

impl Tls {
    /// The certificate of the server must be for `host`, a name or an address.
    pub(super) fn new(host: &str, trust: &TlsConfig) -> Result<Self> {
        let name = ServerName::try_from(host.to_owned())
            .map_err(|_| Error::config("the host in the URL is not a valid TLS server name"))?;
        let config = Arc::new(trust.config()?);
        Ok(Self {
            name,
            connector: config.into(),
        })
    }

    /// The same for another server.
    pub(super) fn of(&self, host: &str) -> Result<Self> {
        let name = ServerName::try_from(host.to_owned());
        let name = name.map_err(|_| {
            Error::protocol(format!(
                "the advertised host {host:?} is not a valid TLS server name"
            ))
        })?;
        let connector = self.connector.clone();
        Ok(Self { name, connector })
    }

    pub(super) async fn wrap(
        &self,
        stream: TcpStream,
        server: &str,
    ) -> Result<TlsStream<TcpStream>> {
        let shaken = self.connector.connect(self.name.clone(), stream).await;
        shaken.map_err(|failed| {
            refusal(&failed, server).unwrap_or_else(|| error::unreachable(server, failed))
        })
    }
}

/// What the two sides could not agree on, if that is why something failed.
pub(super) fn refusal(failed: &(dyn StdError + 'static), server: &str) -> Option<Error> {
    let why = match class(failed)? {
        TlsError::InvalidCertificate(bad) => certificate(bad),
        TlsError::AlertReceived(alert) => alerted(*alert),
        TlsError::InvalidMessage(_) => {
            "the server did not reply with TLS; check the port and the URL scheme".to_owned()
        }
        other => other.to_string(),
    };
    Some(Error::Refused(Refusal::Tls(format!("{server}: {why}"))))
}

/// The reason of TLS inside an error: it may stand in an I/O error, which may stand in another.
fn class<'a>(failed: &'a (dyn StdError + 'static)) -> Option<&'a TlsError> {
    let mut next = Some(failed);
    while let Some(error) = next {
        if let Some(found) = error.downcast_ref() {
            return Some(found);
        }
        // Both name as their source what is behind the error that they hold, not that error.
        next = if let Some(shared) = error.downcast_ref::<Arc<dyn StdError + Send + Sync>>() {
            Some(&**shared)
        } else if let Some(inner) = error.downcast_ref().and_then(io::Error::get_ref) {
            Some(inner)
        } else {
            error.source()
        };
    }
    None
}

fn certificate(bad: &CertificateError) -> String {
    let words = match bad {
        CertificateError::UnknownIssuer => {
            "the server certificate is not signed by a trusted CA; configure its CA certificate"
        }
        CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
            "the server certificate is not valid for this host name"
        }
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
            "the server certificate has expired"
        }
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            "the server certificate is not valid yet; check the system clock"
        }
        other => return format!("the server certificate is invalid: {other:?}"),
    };
    words.to_owned()
}

/// The server refused.
fn alerted(alert: AlertDescription) -> String {
    let words = match alert {
        AlertDescription::CertificateRequired => "the server requires a client certificate",
        AlertDescription::UnknownCA => "the server does not trust the CA of the client certificate",
        AlertDescription::CertificateExpired => "the client certificate has expired",
        AlertDescription::BadCertificate
        | AlertDescription::UnsupportedCertificate
        | AlertDescription::CertificateRevoked
        | AlertDescription::CertificateUnknown
        | AlertDescription::AccessDenied => "the server rejected the client certificate",
        // Before TLS 1.3 a missing client certificate has no word of its own.
        AlertDescription::HandshakeFailure => {
            "no cipher suite in common, or the server requires a client certificate"
        }
        AlertDescription::ProtocolVersion => "the server supports neither TLS 1.2 nor TLS 1.3",
        other => return format!("the server sent the alert {other:?}"),
    };
    words.to_owned()
}
