//! Describes each TLS error with its cause and fix.

use std::error::Error as StdError;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio_rustls::rustls::pki_types::{ServerName, UnixTime};
use tokio_rustls::rustls::{AlertDescription, CertificateError, Error as TlsError, OtherError};
use x509_cert::der::DateTime;

use super::certificate::Details;
use crate::error::{Error, Refusal};

const MAX_LISTED_NAMES: usize = 8;
const PIN: &str = "pass that same certificate with `ca_certificate`";

/// Carries the verifier's explanation through rustls.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Rejection(String);

/// Converts `cause` into [`Refusal::Tls`] if it stems from a TLS error.
pub(in crate::store::redis) fn classify(
    cause: &(dyn StdError + 'static),
    server: &str,
) -> Option<Error> {
    let reason = match find_tls_error(cause)? {
        TlsError::InvalidCertificate(CertificateError::BadSignature) => {
            "the handshake signature is invalid: the server lacks the private key of its \
             certificate, or uses an RSA key of less than 2048 bits; check its tls-key-file"
                .to_owned()
        }
        TlsError::InvalidCertificate(error) => describe_certificate_error(error),
        TlsError::AlertReceived(alert) => describe_alert(*alert),
        TlsError::InvalidMessage(_) => {
            "the server did not reply with TLS; check the port and the URL scheme".to_owned()
        }
        TlsError::PeerIncompatible(_) => {
            "the server's TLS settings are incompatible; enable TLS 1.3, or TLS 1.2 with ECDHE and \
             AES-GCM"
                .to_owned()
        }
        TlsError::PeerMisbehaved(_)
        | TlsError::InappropriateMessage { .. }
        | TlsError::InappropriateHandshakeMessage { .. } => {
            "the server violated the TLS protocol; check any proxy in front of it".to_owned()
        }
        other => other.to_string(),
    };
    Some(Error::Refused(Refusal::Tls(format!("{server}: {reason}"))))
}

/// Finds the rustls error in a chain of errors.
fn find_tls_error<'a>(cause: &'a (dyn StdError + 'static)) -> Option<&'a TlsError> {
    let mut next = Some(cause);
    while let Some(error) = next {
        if let Some(found) = error.downcast_ref() {
            return Some(found);
        }
        // For `io::Error`, `source()` skips the wrapped error, so unwrap it directly.
        next = if let Some(inner) = error.downcast_ref().and_then(io::Error::get_ref) {
            Some(inner)
        } else {
            error.source()
        };
    }
    None
}

/// Adds the details of the rejected certificate to `error`, which [`classify`] cannot see.
pub(super) fn explain_rejection(
    error: TlsError,
    certificate: &[u8],
    expected: &[ServerName<'_>],
) -> TlsError {
    let (TlsError::InvalidCertificate(cause), Some(details)) =
        (&error, Details::parse(certificate))
    else {
        return error;
    };
    let subject = |own: Duration, time: &UnixTime| match own.as_secs() == time.as_secs() {
        true => "the server certificate",
        false => "an intermediate certificate of the server",
    };
    let message = match cause {
        _ if !details.is_version_3 && !is_about_validity(cause) => format!(
            "the server certificate is X.509 version 1, which cannot list host names; reissue it \
             with a subjectAltName extension (openssl x509 -req -extfile), or {PIN}"
        ),
        CertificateError::UnknownIssuer => format!(
            "the server certificate is not signed by a trusted CA: its issuer is {:?}; pass its CA \
             certificate with `ca_certificate`, and check that the server sends any intermediates",
            details.issuer
        ),
        CertificateError::BadSignature => format!(
            "the server certificate is not signed by a trusted CA: its issuer {:?} has another \
             key than the trusted CA of that name, or an RSA key of less than 2048 bits; pass its \
             current CA certificate with `ca_certificate`",
            details.issuer
        ),
        CertificateError::NotValidForName => describe_wrong_name(&details, expected),
        CertificateError::ExpiredContext { not_after, .. } => format!(
            "{} has expired: it was valid until {}; renew it, or check the system clock",
            subject(details.not_after, not_after),
            date(*not_after)
        ),
        CertificateError::NotValidYetContext { not_before, .. } => format!(
            "{} is not valid until {}; check the system clock",
            subject(details.not_before, not_before),
            date(*not_before)
        ),
        _ => return error,
    };
    CertificateError::Other(OtherError(Arc::new(Rejection(message)))).into()
}

fn is_about_validity(error: &CertificateError) -> bool {
    matches!(
        error,
        CertificateError::ExpiredContext { .. } | CertificateError::NotValidYetContext { .. }
    )
}

fn date(time: UnixTime) -> String {
    let date = DateTime::from_unix_duration(Duration::from_secs(time.as_secs()));
    date.map_or_else(|_| "an invalid date".to_owned(), |date| date.to_string())
}

fn describe_wrong_name(details: &Details, expected: &[ServerName<'_>]) -> String {
    let expected: Vec<String> = expected.iter().map(|name| name.to_str().into()).collect();
    let is_expected = |name: &&String| expected.iter().any(|host| host.eq_ignore_ascii_case(name));
    let reissue = format!("reissue it with a subjectAltName extension for this host, or {PIN}");
    let only_in_common_name = details.common_name.as_ref().filter(is_expected);
    let reason = match (details.names.as_slice(), only_in_common_name) {
        ([], Some(name)) => {
            format!("it has {name:?} only as its common name (CN), which is ignored; {reissue}")
        }
        ([], None) => format!("it lists no host names; {reissue}"),
        (names, common_name) => format!(
            "it is valid for {}{}; connect to a name that it is valid for, or pass one with \
             `tls_server_name`",
            list(names, ", "),
            common_name.map_or("", |_| ", and its common name (CN) is ignored"),
        ),
    };
    let expected = list(&expected, " or ");
    format!("the server certificate is not valid for this host ({expected}): {reason}")
}

/// Quotes the names, which also escapes any control characters from the server.
fn list(names: &[String], separator: &str) -> String {
    let quoted = names.iter().map(|name| format!("{name:?}"));
    let mut quoted: Vec<_> = quoted.take(MAX_LISTED_NAMES).collect();
    if names.len() > MAX_LISTED_NAMES {
        quoted.push(format!("{} more", names.len() - MAX_LISTED_NAMES));
    }
    quoted.join(separator)
}

fn describe_certificate_error(error: &CertificateError) -> String {
    const UNSUPPORTED: &str = "is malformed or unsupported; inspect it with: openssl s_client \
                               -showcerts -connect HOST:PORT";
    let reason = match error {
        CertificateError::Other(OtherError(cause)) => {
            if let Some(Rejection(message)) = cause.downcast_ref() {
                return message.clone();
            }
            let reason = cause.downcast_ref().and_then(describe_chain_error);
            return format!(
                "the server certificate {}",
                reason.as_deref().unwrap_or(UNSUPPORTED)
            );
        }
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            "is not meant for servers; reissue it with extendedKeyUsage=serverAuth"
        }
        CertificateError::UnsupportedSignatureAlgorithmContext { .. }
        | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => {
            "uses an unsupported algorithm, such as SHA-1 or P-521; reissue it with SHA-256 and an \
             RSA, P-256, P-384 or Ed25519 key"
        }
        _ => UNSUPPORTED,
    };
    format!("the server certificate {reason}")
}

/// Describes the errors for which rustls has no variant.
fn describe_chain_error(error: &webpki::Error) -> Option<String> {
    let reason = match error {
        webpki::Error::CaUsedAsEndEntity => {
            return Some(format!(
                "is a CA certificate, as openssl req -x509 creates by default; {PIN}, or reissue \
                 it with basicConstraints=CA:FALSE"
            ));
        }
        webpki::Error::EndEntityUsedAsCa | webpki::Error::PathLenConstraintViolated => {
            "has an issuer that may not issue it; check the basicConstraints of its chain"
        }
        webpki::Error::UnsupportedCertVersion => {
            "has an X.509 version 1 intermediate; reissue that with basicConstraints=CA:TRUE"
        }
        webpki::Error::NameConstraintViolation => {
            "lists a name that the name constraints of its CA forbid; reissue it without that name"
        }
        webpki::Error::UnsupportedCriticalExtension => {
            "has an unsupported critical extension; reissue it without that extension"
        }
        _ => return None,
    };
    Some(reason.to_owned())
}

/// Describes an alert sent by the server.
fn describe_alert(alert: AlertDescription) -> String {
    let message = match alert {
        AlertDescription::CertificateRequired => {
            "the server requires a client certificate (`client_certificate`)"
        }
        AlertDescription::UnknownCA => {
            "the server does not trust the CA of the client certificate; use one from the CA in \
             its tls-ca-cert-file, followed by any intermediates"
        }
        AlertDescription::CertificateExpired => "the client certificate has expired; renew it",
        AlertDescription::UnsupportedCertificate => {
            "the server rejected the client certificate; check that its extendedKeyUsage includes \
             clientAuth"
        }
        AlertDescription::BadCertificate
        | AlertDescription::CertificateRevoked
        | AlertDescription::CertificateUnknown
        | AlertDescription::DecryptError
        | AlertDescription::AccessDenied => {
            "the server rejected the client certificate; the server's log has the reason"
        }
        // Before TLS 1.3, there is no dedicated alert for a missing client certificate.
        AlertDescription::HandshakeFailure => {
            "no cipher suite in common, or the server requires a client certificate \
             (`client_certificate`)"
        }
        AlertDescription::ProtocolVersion => {
            "the server supports neither TLS 1.2 nor TLS 1.3; check its tls-protocols"
        }
        AlertDescription::UnrecognisedName => {
            "the server does not know this host name; pass its name with `tls_server_name`"
        }
        other => {
            let number = u8::from(other);
            return format!("the server sent TLS alert {number}; the server's log has the reason");
        }
    };
    message.to_owned()
}
