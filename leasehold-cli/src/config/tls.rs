//! The TLS options.

use std::ffi::OsString;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use leasehold::{ClientBuilder, Error};
use serde::{Deserialize, Serialize};

use crate::cli::{Global, Sources, redacted};
use crate::input;

/// The library's size limit for a PEM file.
const MAX_FILE_MIB: u64 = 4;

#[derive(Debug, Deserialize, Serialize)]
pub(crate) struct TlsOptions {
    cacert: Option<PemFile>,
    /// The client certificate and its private key.
    identity: Option<(PemFile, PemFile)>,
    server_name: Option<String>,
    pub(super) insecure: bool,
}

impl TlsOptions {
    pub(super) fn new(global: &Global) -> Self {
        let file = |path: &Option<PathBuf>, option| Some(PemFile::new(path.as_ref()?, option));
        Self {
            cacert: file(&global.cacert, "cacert"),
            identity: file(&global.cert, "cert").zip(file(&global.key, "key")),
            server_name: global.tls_server_name.clone(),
            insecure: global.insecure,
        }
    }

    /// Applies the options. The client reads regular files again for every connection.
    pub(crate) fn apply(
        &self,
        mut builder: ClientBuilder,
        sources: &Sources,
    ) -> Result<ClientBuilder, Error> {
        if let Some(ca) = &self.cacert {
            let pem = ca.contents(sources)?;
            builder = if ca.path.is_file() {
                builder.ca_certificate_file(&ca.path)
            } else {
                builder.ca_certificate(pem)
            };
        }
        if let Some((certificate, key)) = &self.identity {
            let certificate_pem = certificate.contents(sources)?;
            // One pipe may supply both.
            let key_pem = if key.path == certificate.path {
                certificate_pem
            } else {
                key.contents(sources)?
            };
            builder = if certificate.path.is_file() && key.path.is_file() {
                builder.client_certificate_files(&certificate.path, &key.path)
            } else {
                builder.client_certificate(certificate_pem, key_pem)
            };
        }
        if let Some(name) = &self.server_name {
            builder = builder.tls_server_name(name);
        }
        if self.insecure {
            builder = builder.tls_insecure(true);
        }
        Ok(builder)
    }

    /// Returns the variables that pass the options on to a nested `leasehold`.
    pub(super) fn environment(&self) -> impl Iterator<Item = (&'static str, OsString)> {
        let path = |file: &PemFile| OsString::from(&file.path);
        let identity = self.identity.as_ref();
        let server_name = self.server_name.as_ref().map(OsString::from);
        [
            ("LEASEHOLD_CACERT", self.cacert.as_ref().map(path)),
            ("LEASEHOLD_CERT", identity.map(|(cert, _)| path(cert))),
            ("LEASEHOLD_KEY", identity.map(|(_, key)| path(key))),
            ("LEASEHOLD_TLS_SERVER_NAME", server_name),
        ]
        .into_iter()
        .filter_map(|(name, value)| Some((name, value?)))
    }
}

/// The file that an option names. `Debug` omits its contents.
#[derive(Clone, Deserialize, Serialize)]
#[serde(from = "SerializedFile", into = "SerializedFile")]
struct PemFile {
    path: PathBuf,
    option: String,
    /// Whether the option's value looks like a certificate, a key or a URL.
    is_contents: bool,
    /// A pipe can be read only once, but each URL and each retry needs a builder.
    contents: OnceLock<Vec<u8>>,
}

impl PemFile {
    fn new(path: &Path, option: &str) -> Self {
        let name = path.to_string_lossy();
        Self {
            is_contents: redacted(&name) != name,
            path: std::path::absolute(path).unwrap_or_else(|_| path.to_owned()),
            option: option.to_owned(),
            contents: OnceLock::new(),
        }
    }

    fn contents(&self, sources: &Sources) -> Result<&[u8], Error> {
        if let Some(contents) = self.contents.get() {
            return Ok(contents);
        }
        let contents = input::read(&self.path, MAX_FILE_MIB).map_err(|error| {
            let source = sources.of(&self.option);
            Error::config(if self.is_contents {
                format!("{source} must be the name of a file, not its contents or a URL")
            } else {
                format!("cannot read {source}: {error}")
            })
        })?;
        Ok(self.contents.get_or_init(|| contents))
    }
}

/// The path, option and contents. Serde rejects a `PathBuf` that is not UTF-8.
type SerializedFile = (OsString, String, Option<Vec<u8>>);

impl From<PemFile> for SerializedFile {
    fn from(file: PemFile) -> Self {
        (file.path.into(), file.option, file.contents.into_inner())
    }
}

impl From<SerializedFile> for PemFile {
    fn from((path, option, contents): SerializedFile) -> Self {
        Self {
            contents: contents.map(OnceLock::from).unwrap_or_default(),
            ..Self::new(path.as_ref(), &option)
        }
    }
}

impl fmt::Debug for PemFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("PemFile").field(&self.option).finish()
    }
}
