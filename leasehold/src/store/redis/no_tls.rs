//! Stubs for builds without the `tls` feature. A TLS URL is a configuration error.

use std::error::Error as StdError;

use tokio::net::TcpStream;

use crate::error::{Error, Result};
use crate::store::url::Options;

/// An empty TLS configuration.
#[derive(Clone, Debug, Default)]
pub(crate) struct TlsConfig {}

impl TlsConfig {
    /// Certificate files require a TLS URL, which [`Tls::new`] rejects.
    pub(crate) fn with_files(&self, _options: &Options) -> Result<Self> {
        Ok(self.clone())
    }

    #[expect(clippy::unused_self, reason = "matches the TLS implementation")]
    pub(crate) fn is_set(&self) -> bool {
        false
    }
}

/// Uninhabited, because [`Tls::new`] always fails.
#[derive(Clone)]
pub(super) enum Tls {}

impl Tls {
    pub(super) fn new(_host: &str, _config: &TlsConfig) -> Result<Self> {
        Err(Error::config(
            "the URL requires TLS, but leasehold was built without the Cargo feature \"tls\"",
        ))
    }

    pub(super) fn for_host(&self, _host: &str) -> Result<Self> {
        match *self {}
    }

    pub(super) async fn connect(&self, _stream: TcpStream, _server: &str) -> Result<TcpStream> {
        match *self {}
    }
}

pub(super) fn classify(_cause: &(dyn StdError + 'static), _server: &str) -> Option<Error> {
    None
}
