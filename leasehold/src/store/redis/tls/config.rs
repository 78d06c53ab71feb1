//! Merges the TLS settings of the builder and the URL, and loads their certificates.

use std::fmt;
use std::panic::AssertUnwindSafe;
use std::path::PathBuf;
use std::sync::Arc;

use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::rustls::sign::CertifiedKey;

use super::pem::{self, Trust};
use super::reload::{Input, Origin, Reloading, Source};
use crate::error::{Error, Result};
use crate::store::url::{Options, StoreUrl, Target};

/// The TLS settings. `Debug` omits the certificates and the key.
#[derive(Clone, Default)]
pub(crate) struct TlsConfig {
    ca_certificate: Option<Source>,
    /// The client certificate and its private key.
    identity: Option<(Source, Source)>,
    server_name: Option<String>,
    insecure: Option<bool>,
    /// Set by [`Self::with_url`]. The wrapper keeps the builder unwind safe.
    loaded: Option<Arc<AssertUnwindSafe<Arc<Loaded>>>>,
}

/// The validated settings, which all connections of a client share.
pub(super) struct Loaded {
    /// `None` in insecure mode.
    pub(super) trust: Option<Reloading<Trust, 1>>,
    pub(super) identity: Option<Reloading<CertifiedKey, 2>>,
    pub(super) server_name: Option<ServerName<'static>>,
    pub(super) url_hosts: Vec<ServerName<'static>>,
}

impl TlsConfig {
    pub(crate) fn set_ca_certificate(&mut self, pem: Vec<u8>) {
        self.ca_certificate = Some(Source::Pem(pem));
    }

    pub(crate) fn set_ca_certificate_file(&mut self, file: PathBuf) {
        self.ca_certificate = Some(Source::File(file));
    }

    pub(crate) fn set_identity(&mut self, certificate: Vec<u8>, key: Vec<u8>) {
        self.identity = Some((Source::Pem(certificate), Source::Pem(key)));
    }

    pub(crate) fn set_identity_files(&mut self, certificate: PathBuf, key: PathBuf) {
        self.identity = Some((Source::File(certificate), Source::File(key)));
    }

    pub(crate) fn set_server_name(&mut self, name: String) {
        self.server_name = Some(name);
    }

    pub(crate) fn set_insecure(&mut self, insecure: bool) {
        self.insecure = Some(insecure);
    }

    /// Adds the settings of `url`, and loads the certificates.
    pub(crate) fn with_url(&self, url: &StoreUrl) -> Result<Self> {
        let options = &url.options;
        if options.tls != Some(true) {
            self.reject_if_set("the URL does not enable TLS; use rediss://")?;
            return Ok(self.clone());
        }
        let mut config = self.clone();
        config.insecure = merge(self.insecure, options.insecure, "tls_insecure")?;
        let lower_case = |name: &Option<String>| name.as_deref().map(str::to_ascii_lowercase);
        config.server_name = merge(
            lower_case(&self.server_name),
            lower_case(&options.server_name),
            "tls_server_name",
        )?;
        let mut loaded = config.load(options)?;
        if let Target::Hosts(hosts) | Target::Cluster(hosts) | Target::Sentinels(hosts, _) =
            &url.target
        {
            let names = hosts
                .iter()
                .map(|host| ServerName::try_from(host.name.clone()));
            loaded.url_hosts = names.flatten().collect();
        }
        config.loaded = Some(Arc::new(AssertUnwindSafe(Arc::new(loaded))));
        Ok(config)
    }

    /// Returns `true` if any setting requires a URL that enables TLS.
    fn is_set(&self) -> bool {
        self.ca_certificate.is_some()
            || self.identity.is_some()
            || self.server_name.is_some()
            || self.is_insecure()
    }

    /// Returns `true` if the client accepts any server certificate.
    pub(crate) fn is_insecure(&self) -> bool {
        self.insecure == Some(true)
    }

    /// Fails if any setting requires TLS. `reason` says why TLS is not used, and the fix.
    pub(crate) fn reject_if_set(&self, reason: &str) -> Result<()> {
        if !self.is_set() {
            return Ok(());
        }
        let (setting, problem) = if self.is_insecure() {
            ("tls_insecure", "`tls_insecure` is set")
        } else if self.server_name.is_some() {
            ("tls_server_name", "`tls_server_name` is set")
        } else if self.ca_certificate.is_some() {
            ("ca_certificate", "a CA certificate is configured")
        } else {
            ("client_certificate", "a client certificate is configured")
        };
        Err(Error::invalid(
            &[setting],
            format!("{problem}, but {reason}"),
        ))
    }

    pub(super) fn loaded(&self) -> Result<Arc<Loaded>> {
        match &self.loaded {
            Some(loaded) => Ok(Arc::clone(&loaded.0)),
            None => self.load(&Options::default()).map(Arc::new),
        }
    }

    fn load(&self, options: &Options) -> Result<Loaded> {
        // The error omits the value, which could be a URL with a password.
        let server_name = self.server_name.clone().map(ServerName::try_from);
        let server_name = server_name.transpose().map_err(|_| {
            Error::invalid(
                &["tls_server_name"],
                "`tls_server_name` must be a DNS name or an IP address, without a port",
            )
        })?;
        Ok(Loaded {
            trust: self.load_trust(options)?,
            identity: self.load_identity(options)?,
            server_name,
            url_hosts: Vec::new(),
        })
    }

    fn load_trust(&self, options: &Options) -> Result<Option<Reloading<Trust, 1>>> {
        if self.is_insecure() {
            if self.ca_certificate.is_none() && options.ca_file.is_none() {
                return Ok(None);
            }
            let setting = options.insecure.map_or("`tls_insecure`", |_| "#insecure");
            return Err(Error::invalid(
                &["tls_insecure", "ca_certificate"],
                format!(
                    "{setting} disables verification, so the CA certificate would be ignored; keep \
                     only one of them"
                ),
            ));
        }
        let own = self.ca_certificate.clone();
        let own = own.map(|source| [(source, "ca_certificate", "the CA certificate file")]);
        let from_url = options.ca_file.clone().map(Source::File);
        let from_url =
            from_url.map(|file| [(file, "url", "the file in URL parameter \"ssl_ca_certs\"")]);
        Ok(Some(
            match select(own, from_url, "ca_certificate", "ssl_ca_certs")? {
                Some(input) => Reloading::new(input, "CA certificate", |[ca]| Trust::from_pem(ca))?,
                None => Reloading::Fixed(Arc::new(Trust::system()?)),
            },
        ))
    }

    fn load_identity(&self, options: &Options) -> Result<Option<Reloading<CertifiedKey, 2>>> {
        let own = self.identity.clone().map(|(certificate, key)| {
            [
                (
                    certificate,
                    "client_certificate",
                    "the client certificate file",
                ),
                (key, "client_key", "the client private key file"),
            ]
        });
        let from_url = options.cert_file.clone().map(|file| {
            let key = Source::File(options.key_file.as_ref().unwrap_or(&file).clone());
            let certificate = Source::File(file);
            [
                (
                    certificate,
                    "url",
                    "the file in URL parameter \"ssl_certfile\"",
                ),
                (key, "url", "the file in URL parameter \"ssl_keyfile\""),
            ]
        });
        let load = |input: Input<2>| {
            Reloading::new(input, "client certificate", |[certificate, key]| {
                pem::identity(certificate, key)
            })
        };
        select(own, from_url, "client_certificate", "ssl_certfile")?
            .map(load)
            .transpose()
    }
}

impl fmt::Debug for TlsConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TlsConfig")
            .field("ca_certificate", &self.ca_certificate.is_some())
            .field("identity", &self.identity.is_some())
            .field("server_name", &self.server_name)
            .field("insecure", &self.is_insecure())
            .finish_non_exhaustive()
    }
}

fn merge<T: PartialEq>(
    own: Option<T>,
    from_url: Option<T>,
    setting: &'static str,
) -> Result<Option<T>> {
    match (own, from_url) {
        (Some(own), Some(from_url)) if own != from_url => Err(Error::invalid(
            &["url", setting],
            format!("the URL contradicts `{setting}`; keep only one of them"),
        )),
        (own, from_url) => Ok(own.or(from_url)),
    }
}

/// Reads the builder's or the URL's sources. If both are set, their contents must be equal.
fn select<const N: usize>(
    own: Option<[Origin; N]>,
    from_url: Option<[Origin; N]>,
    setting: &'static str,
    parameter: &str,
) -> Result<Option<Input<N>>> {
    let own = own.map(Input::read).transpose()?;
    match (own, from_url.map(Input::read).transpose()?) {
        (Some(own), Some(from_url)) if own.contents != from_url.contents => Err(Error::invalid(
            &["url", setting],
            format!(
                "URL parameter {parameter:?} contradicts the certificate that is configured \
                 outside the URL; keep only one of them"
            ),
        )),
        (own, from_url) => Ok(from_url.or(own)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn url(insecure: Option<bool>, server_name: Option<&str>) -> StoreUrl {
        let mut url: StoreUrl = "rediss-cluster://one,two".parse().unwrap();
        url.options.insecure = insecure;
        url.options.server_name = server_name.map(str::to_owned);
        url
    }

    #[test]
    fn the_url_sets_insecure_mode_and_the_server_name() {
        let config = TlsConfig::default().with_url(&url(Some(true), Some("cache")));
        let config = config.unwrap();
        assert!(config.is_insecure() && !TlsConfig::default().is_insecure());
        let loaded = config.loaded().unwrap();
        assert!(loaded.trust.is_none());
        assert_eq!(loaded.server_name.as_ref().unwrap().to_str(), "cache");
        assert_eq!(loaded.url_hosts.len(), 2);
    }

    #[test]
    fn the_url_must_not_contradict_the_builder() {
        let url = url(Some(true), Some("cache"));
        let result = |configure: fn(&mut TlsConfig)| {
            let mut config = TlsConfig::default();
            configure(&mut config);
            config.with_url(&url).map_err(|error| error.to_string())
        };
        assert!(result(|config| config.server_name = Some("CACHE".into())).is_ok());
        let error = result(|config| config.server_name = Some("other".into())).unwrap_err();
        assert!(error.contains("contradicts `tls_server_name`"), "{error}");
        let error = result(|config| config.insecure = Some(false)).unwrap_err();
        assert!(error.contains("contradicts `tls_insecure`"), "{error}");
        let error = result(|config| config.ca_certificate = Some(Source::Pem(vec![]))).unwrap_err();
        assert!(error.contains("#insecure disables verification"), "{error}");
    }
}
