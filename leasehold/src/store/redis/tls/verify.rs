//! Verifies a server's certificate, and that the server has its private key.

use std::sync::Arc;

use tokio_rustls::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use tokio_rustls::rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use tokio_rustls::rustls::crypto::{self, WebPkiSupportedAlgorithms};
use tokio_rustls::rustls::pki_types::{
    CertificateDer, ServerName, SubjectPublicKeyInfoDer, UnixTime,
};
use tokio_rustls::rustls::server::ParsedCertificate;
use tokio_rustls::rustls::{CertificateError, DigitallySignedStruct, Error, SignatureScheme};

use super::certificate::Details;
use super::describe;
use super::pem::Trust;

#[derive(Debug)]
pub(super) struct Verifier {
    /// `None` accepts any certificate.
    pub(super) trust: Option<Arc<Trust>>,
    /// Names that are accepted in addition to the one that rustls passes in.
    pub(super) alternatives: Vec<ServerName<'static>>,
    pub(super) algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let Some(trust) = &self.trust else {
            return Ok(ServerCertVerified::assertion());
        };
        let mut names = vec![name.to_owned()];
        let alternatives = self.alternatives.iter().filter(|other| *other != name);
        names.extend(alternatives.cloned());
        let is_pinned = trust.pinned.iter().any(|pinned| pinned == certificate);
        let result = match is_pinned.then(|| Details::parse(certificate)).flatten() {
            Some(details) => verify_pinned(certificate, &details, &names, now),
            None => ParsedCertificate::try_from(certificate).and_then(|parsed| {
                let (roots, all) = (&trust.roots, self.algorithms.all);
                verify_server_cert_signed_by_trust_anchor(&parsed, roots, intermediates, now, all)?;
                verify_names(&parsed, &names)
            }),
        };
        result.map_err(|error| describe::explain_rejection(error, certificate, &names))?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let Some(key) = key_unless_parsable(certificate) else {
            return crypto::verify_tls12_signature(message, certificate, signed, &self.algorithms);
        };
        let key = webpki::RawPublicKeyEntity::try_from(&key);
        let key = key.map_err(|_| CertificateError::BadEncoding)?;
        // In TLS 1.2, an ECDSA scheme does not name the curve, so it has several algorithms.
        let is_valid = self
            .algorithms
            .mapping
            .iter()
            .filter(|(scheme, _)| *scheme == signed.scheme)
            .flat_map(|(_, algorithms)| *algorithms)
            .any(|algorithm| {
                key.verify_signature(*algorithm, message, signed.signature())
                    .is_ok()
            });
        if is_valid {
            Ok(HandshakeSignatureValid::assertion())
        } else {
            Err(CertificateError::BadSignature.into())
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &self.algorithms;
        match key_unless_parsable(certificate) {
            Some(key) => {
                crypto::verify_tls13_signature_with_raw_key(message, &key, signed, algorithms)
            }
            None => crypto::verify_tls13_signature(message, certificate, signed, algorithms),
        }
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// Verifies a certificate that is identical to a configured one, so its issuer is irrelevant.
///
/// One that lists no names is valid for any host: the configuration alone identifies the server.
fn verify_pinned(
    certificate: &CertificateDer<'_>,
    details: &Details,
    names: &[ServerName<'_>],
    time: UnixTime,
) -> Result<(), Error> {
    let not_before = UnixTime::since_unix_epoch(details.not_before);
    let not_after = UnixTime::since_unix_epoch(details.not_after);
    if time < not_before {
        Err(CertificateError::NotValidYetContext { time, not_before }.into())
    } else if time > not_after {
        Err(CertificateError::ExpiredContext { time, not_after }.into())
    } else if details.names.is_empty() {
        Ok(())
    } else {
        verify_names(&ParsedCertificate::try_from(certificate)?, names)
    }
}

fn verify_names(
    certificate: &ParsedCertificate<'_>,
    names: &[ServerName<'_>],
) -> Result<(), Error> {
    let is_valid = |name| verify_server_name(certificate, name).is_ok();
    if names.iter().any(is_valid) {
        Ok(())
    } else {
        Err(CertificateError::NotValidForName.into())
    }
}

/// Returns the public key of a certificate that rustls cannot parse, such as one of version 1.
fn key_unless_parsable(der: &CertificateDer<'_>) -> Option<SubjectPublicKeyInfoDer<'static>> {
    ParsedCertificate::try_from(der).err()?;
    Some(Details::parse(der)?.public_key)
}
