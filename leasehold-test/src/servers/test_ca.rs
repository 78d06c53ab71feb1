//! A certificate authority for TLS tests.

use std::path::{Path, PathBuf};

use crate::server::CERTIFICATE;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    SigningKey, date_time_ymd,
};
use x509_cert::der::asn1::{Any, BitString};
use x509_cert::der::{Decode, Encode};

/// A self-signed CA that only one test trusts.
#[derive(Debug)]
pub struct TestCa {
    /// The CA certificate in PEM format.
    pub pem: String,
    issuer: Issuer<'static, KeyPair>,
}

/// A certificate and its private key, both in PEM format.
#[derive(Debug)]
pub struct CertifiedKey {
    /// The certificate.
    pub certificate: String,
    /// The private key.
    pub key: String,
}

impl TestCa {
    /// Generates a CA.
    ///
    /// # Panics
    ///
    /// If certificate generation fails.
    #[must_use]
    pub fn new() -> Self {
        let mut params = CertificateParams::new(vec![]).expect("invalid subject names");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().expect("failed to generate a key");
        let name = format!("test CA {}", uuid::Uuid::new_v4());
        params.distinguished_name.push(DnType::CommonName, name);
        let certificate = params
            .self_signed(&key)
            .expect("failed to sign the certificate");
        Self {
            pem: certificate.pem(),
            issuer: Issuer::new(params, key),
        }
    }

    /// Issues a certificate for the given host names and IP addresses.
    ///
    /// # Panics
    ///
    /// If certificate generation fails.
    #[must_use]
    pub fn sign(&self, names: &[&str]) -> CertifiedKey {
        self.sign_with(names, |_| ())
    }

    /// Issues a certificate that has already expired.
    ///
    /// # Panics
    ///
    /// If certificate generation fails.
    #[must_use]
    pub fn sign_expired(&self, names: &[&str]) -> CertifiedKey {
        self.sign_with(names, |params| {
            params.not_before = date_time_ymd(2001, 1, 1);
            params.not_after = date_time_ymd(2002, 1, 1);
        })
    }

    /// Issues a certificate that has `name` only as its common name.
    ///
    /// # Panics
    ///
    /// If certificate generation fails.
    #[must_use]
    pub fn sign_common_name(&self, name: &str) -> CertifiedKey {
        self.sign_with(&[], |params| {
            params.distinguished_name.push(DnType::CommonName, name);
        })
    }

    /// Issues an X.509 version 1 certificate, as `openssl x509 -req` does before OpenSSL 3.2.
    ///
    /// # Panics
    ///
    /// If certificate generation fails.
    #[must_use]
    pub fn sign_version_1(&self, common_name: &str) -> CertifiedKey {
        let mut pair = self.sign_common_name(common_name);
        let convert = || -> Result<Vec<u8>, Box<dyn std::error::Error>> {
            let mut parts = Vec::<Any>::from_der(pem::parse(&pair.certificate)?.contents())?;
            let fields = Vec::<Any>::from_der(&parts[0].to_der()?)?;
            // Drop the version, which comes first, and the extensions, which come last.
            let signed = fields[1..7].to_vec().to_der()?;
            let signature = BitString::from_bytes(&self.issuer.key().sign(&signed)?)?;
            parts[0] = Any::from_der(&signed)?;
            parts[2] = Any::from_der(&signature.to_der()?)?;
            Ok(parts.to_der()?)
        };
        let der = convert().expect("failed to convert the certificate");
        pair.certificate = pem::encode(&pem::Pem::new("CERTIFICATE", der));
        pair
    }

    fn sign_with(
        &self,
        names: &[&str],
        customize: impl FnOnce(&mut CertificateParams),
    ) -> CertifiedKey {
        let names: Vec<_> = names.iter().map(|name| (*name).to_owned()).collect();
        let mut params = CertificateParams::new(names).expect("invalid subject names");
        params.extended_key_usages = vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        params.distinguished_name.push(DnType::CommonName, "test");
        customize(&mut params);
        let key = KeyPair::generate().expect("failed to generate a key");
        let certificate = params
            .signed_by(&key, &self.issuer)
            .expect("failed to sign the certificate");
        CertifiedKey {
            certificate: certificate.pem(),
            key: key.serialize_pem(),
        }
    }
}

impl Default for TestCa {
    fn default() -> Self {
        Self::new()
    }
}

impl TestCa {
    /// Writes a certificate for 127.0.0.1 to `dir`, and returns the server arguments that use it.
    /// The server does not require client certificates, and uses TLS for replication and the
    /// cluster bus.
    ///
    /// # Panics
    ///
    /// If certificate generation fails.
    #[must_use]
    pub fn server_args(&self, dir: &Path) -> Vec<String> {
        self.server_args_with(dir, &self.sign(&["127.0.0.1"]))
    }

    /// Like [`server_args`](Self::server_args), but the server presents `pair`.
    ///
    /// # Panics
    ///
    /// If a file cannot be written.
    #[must_use]
    pub fn server_args_with(&self, dir: &Path, pair: &CertifiedKey) -> Vec<String> {
        let (certificate, key) = pair.write(dir, "server");
        let ca = dir.join("ca.pem");
        std::fs::write(&ca, &self.pem).expect("failed to write a file");
        let text = |path: &Path| path.display().to_string();
        let options = [
            (CERTIFICATE, text(&certificate)),
            ("--tls-key-file", text(&key)),
            ("--tls-ca-cert-file", text(&ca)),
            ("--tls-auth-clients", "no".to_owned()),
            ("--tls-replication", "yes".to_owned()),
            ("--tls-cluster", "yes".to_owned()),
        ];
        let args = options
            .into_iter()
            .map(|(name, value)| [name.to_owned(), value]);
        args.flatten().collect()
    }
}

impl CertifiedKey {
    /// Generates a self-signed CA certificate, as `openssl req -x509` does by default.
    ///
    /// # Panics
    ///
    /// If certificate generation fails.
    #[must_use]
    pub fn self_signed(names: &[&str]) -> Self {
        let names: Vec<_> = names.iter().map(|name| (*name).to_owned()).collect();
        let mut params = CertificateParams::new(names).expect("invalid subject names");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().expect("failed to generate a key");
        let certificate = params.self_signed(&key);
        Self {
            certificate: certificate.expect("failed to sign the certificate").pem(),
            key: key.serialize_pem(),
        }
    }

    /// Writes the certificate and the key to files in `dir`, and returns their paths.
    ///
    /// # Panics
    ///
    /// If a file cannot be written.
    #[must_use]
    pub fn write(&self, dir: &Path, name: &str) -> (PathBuf, PathBuf) {
        let write = |extension: &str, text: &str| {
            let path = dir.join(format!("{name}.{extension}"));
            std::fs::write(&path, text).expect("failed to write a file");
            path
        };
        (write("pem", &self.certificate), write("key", &self.key))
    }
}
