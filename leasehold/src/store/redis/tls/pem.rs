//! Parses CA certificates, client certificates and private keys.

use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::sign::CertifiedKey;
use tokio_rustls::rustls::{Error as TlsError, RootCertStore};

use super::certificate::Details;
use super::provider::provider;
use crate::error::{Error, Result};

/// The certificates that the client trusts.
#[derive(Debug)]
pub(super) struct Trust {
    pub(super) roots: RootCertStore,
    /// The configured certificates, which a server may also present as its own.
    pub(super) pinned: Vec<CertificateDer<'static>>,
}

impl Trust {
    pub(super) fn system() -> Result<Self> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        if roots.is_empty() {
            return Err(Error::config(
                "no system CA certificates were found; install the ca-certificates package, check \
                 SSL_CERT_FILE and SSL_CERT_DIR, or pass a CA certificate with `ca_certificate`",
            ));
        }
        let pinned = Vec::new();
        Ok(Self { roots, pinned })
    }

    pub(super) fn from_pem(pem: &[u8]) -> Result<Self> {
        let pinned = certificates(pem, Role::Ca)?;
        let mut roots = RootCertStore::empty();
        for certificate in &pinned {
            let added = roots.add(certificate.clone());
            added.map_err(|_| not_x509(Role::Ca))?;
        }
        Ok(Self { roots, pinned })
    }
}

/// Parses a client certificate chain and its key, and checks that they belong together.
pub(super) fn identity(certificate: &[u8], key: &[u8]) -> Result<CertifiedKey> {
    let chain = certificates(certificate, Role::Client)?;
    let key = provider()?.key_provider.load_private_key(private_key(key)?);
    let key = key.map_err(|_| {
        Error::invalid(
            &["client_key"],
            "the client private key is malformed or of an unsupported type; use RSA with 2048 to \
             4096 bits, ECDSA with P-256 or P-384, or Ed25519",
        )
    })?;
    let identity = CertifiedKey::new(chain, key);
    let matches = match identity.keys_match() {
        Ok(()) => true,
        Err(TlsError::InconsistentKeys(_)) => false,
        // rustls cannot parse a version 1 certificate, but only the server has to accept it.
        Err(_) => {
            let details = identity.cert.first().and_then(|der| Details::parse(der));
            let details = details.ok_or_else(|| not_x509(Role::Client))?;
            identity.key.public_key() == Some(details.public_key)
        }
    };
    if !matches {
        return Err(Error::invalid(
            &["client_certificate", "client_key"],
            "the client certificate and private key do not match; use the key that the \
             certificate was issued for, and put that certificate first in a chain",
        ));
    }
    Ok(identity)
}

/// Removes what editors and configuration files add to PEM: indents, quotation marks, no-break
/// spaces and byte order marks. PEM is ASCII, so dropping the NUL bytes also converts UTF-16.
fn normalize(pem: &[u8]) -> String {
    let ascii = pem.iter().filter(|byte| byte.is_ascii() && **byte != 0);
    let text: String = ascii.map(|byte| char::from(*byte)).collect();
    // `cat` joins two lines if the first file has no final line break.
    let text = text.replace("----------BEGIN", "-----\n-----BEGIN");
    let is_padding = |c: char| c.is_whitespace() || c == '"' || c == '\'';
    let lines = text.split(['\r', '\n']);
    let lines = lines.map(|line| line.trim_matches(is_padding));
    let lines = lines.filter(|line| !line.is_empty());
    lines.flat_map(|line| [line, "\n"]).collect()
}

/// Returns the likely cause or fix if `text` has no PEM section. `tool` is an openssl subcommand.
fn advice(text: &str, tool: &str) -> String {
    if text.is_empty() {
        "it is empty".to_owned()
    } else if text.starts_with("LS0tLS1CRUdJT") {
        "it is PEM encoded in base64; decode it with: base64 -d".to_owned()
    } else if text.contains("-----BEGIN") {
        "check that it is the right file and has kept its line breaks".to_owned()
    } else {
        format!("convert a DER file with: openssl {tool} -inform der -in FILE")
    }
}

fn private_key(pem: &[u8]) -> Result<PrivateKeyDer<'static>> {
    let text = normalize(pem);
    let markers = ["BEGIN ENCRYPTED PRIVATE KEY", "Proc-Type: 4,ENCRYPTED"];
    // Omit the parser's error, which might quote the key.
    PrivateKeyDer::from_pem_slice(text.as_bytes()).map_err(|_| {
        if markers.iter().any(|marker| text.contains(marker)) {
            return Error::invalid(
                &["client_key"],
                "the client private key is encrypted; decrypt it with: openssl pkey -in KEY -out \
                 NEW",
            );
        }
        Error::invalid(
            &["client_key"],
            format!(
                "the client private key is not in PEM format: no complete PRIVATE KEY section was \
                 found; {}",
                advice(&text, "pkey")
            ),
        )
    })
}

/// Whose certificate a PEM file has.
#[derive(Clone, Copy)]
enum Role {
    Ca,
    Client,
}

impl Role {
    fn invalid(self, problem: &str) -> Error {
        let (setting, owner) = match self {
            Self::Ca => ("ca_certificate", "CA"),
            Self::Client => ("client_certificate", "client"),
        };
        Error::invalid(&[setting], format!("the {owner} certificate {problem}"))
    }
}

fn certificates(pem: &[u8], role: Role) -> Result<Vec<CertificateDer<'static>>> {
    let text = normalize(pem);
    let parsed: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
    match parsed {
        Ok(parsed) if !parsed.is_empty() => Ok(parsed),
        Ok(_) => Err(role.invalid(&format!(
            "is not in PEM format: no BEGIN CERTIFICATE section was found; {}",
            advice(&text, "x509")
        ))),
        // Omit the parser's error, which prints the offending line as a list of bytes.
        Err(_) => Err(role.invalid(
            "contains malformed PEM; check that the file is complete, is not encrypted and has \
             kept its line breaks",
        )),
    }
}

fn not_x509(role: Role) -> Error {
    role.invalid("is not a valid X.509 certificate; inspect it with: openssl x509 -text -in FILE")
}
