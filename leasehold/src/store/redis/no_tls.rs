//! Stubs for builds without the `tls` feature. A TLS URL is a configuration error.

use std::error::Error as StdError;

use crate::error::{Error, Result};
use crate::platform::{Socket, TcpStream};
use crate::store::url::StoreUrl;

/// An empty TLS configuration.
#[derive(Clone, Debug, Default)]
pub(crate) struct TlsConfig {}

#[expect(clippy::unused_self, reason = "matches the TLS implementation")]
impl TlsConfig {
    /// The TLS options of a URL require a TLS scheme, which [`Tls::new`] rejects.
    pub(crate) fn with_url(&self, _url: &StoreUrl) -> Result<Self> {
        Ok(self.clone())
    }

    pub(crate) fn is_insecure(&self) -> bool {
        false
    }

    pub(crate) fn reject_if_set(&self, _reason: &str) -> Result<()> {
        Ok(())
    }
}

/// Uninhabited, because [`Tls::new`] always fails.
#[derive(Clone)]
pub(crate) enum Tls {}

impl Tls {
    pub(crate) fn new(_host: &str, _config: &TlsConfig) -> Result<Self> {
        Err(Error::invalid(
            &["url"],
            "the URL requires TLS, but leasehold was built without the Cargo feature \"tls\"",
        ))
    }

    pub(crate) fn verifies_server(&self) -> bool {
        match *self {}
    }

    pub(crate) fn for_host(&self, _host: &str) -> Result<Self> {
        match *self {}
    }

    pub(crate) async fn connect(
        &self,
        _stream: Socket<TcpStream>,
        _server: &str,
    ) -> Result<TcpStream> {
        match *self {}
    }
}

pub(crate) fn classify(_cause: &(dyn StdError + 'static), _server: &str) -> Option<Error> {
    None
}
