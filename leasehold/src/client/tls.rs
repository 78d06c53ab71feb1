//! The builder's settings for TLS.

use std::path::PathBuf;

use super::builder::ClientBuilder;

impl ClientBuilder {
    /// Sets the PEM-encoded CA certificates used to verify the server.
    ///
    /// They replace the system's root certificates, which are the default. Connecting fails unless
    /// the URL uses TLS, as `rediss:` does.
    ///
    /// A server may also present one of these certificates as its own, such as a self-signed one.
    /// That certificate must be within its validity period. If it lists host names or IP addresses
    /// (`subjectAltName`), one of them must match; otherwise, as is the default of
    /// `openssl req -x509`, it is valid for any host.
    ///
    /// The server must prove that it has the private key of that certificate. The certificate also
    /// remains a CA, so the client trusts any certificate that its key signs.
    ///
    /// # Verification
    ///
    /// Any other server certificate must be signed by a trusted CA, be within its validity period,
    /// and list the URL's host or the configured server name in its `subjectAltName`. The common
    /// name (CN) is ignored. `SSL_CERT_FILE` and `SSL_CERT_DIR` override the system's root
    /// certificates, which the client reads once.
    ///
    /// A rejected certificate, or a missing client certificate, makes `connect` and `lock`
    /// immediately return `Refusal::Tls`, with the cause and the fix. A `rediss:` URL for a server
    /// without TLS usually causes `Error::Unavailable` after the connect timeout.
    ///
    /// A TLS setting for a URL without TLS returns `Error::Config`, so that a typo in the scheme
    /// cannot send the password in cleartext. An encrypted or mismatched key, or a system without
    /// root certificates, causes the same error.
    #[doc(alias = "root_certificate")]
    #[doc(alias = "cacert")]
    #[must_use]
    pub fn ca_certificate(mut self, pem: impl Into<Vec<u8>>) -> Self {
        self.tls.set_ca_certificate(pem.into());
        self
    }

    /// Like [`ca_certificate`](Self::ca_certificate), but reads a file for every new connection.
    ///
    /// See [`client_certificate_files`](Self::client_certificate_files) for how files are reloaded.
    #[doc(alias = "ssl_ca_certs")]
    #[must_use]
    pub fn ca_certificate_file(mut self, file: impl Into<PathBuf>) -> Self {
        self.tls.set_ca_certificate_file(file.into());
        self
    }

    /// Sets the PEM-encoded client certificate and private key for mutual TLS.
    ///
    /// `certificate_pem` may be a chain, with the client's certificate first. The key is omitted
    /// from `Debug` output. Connecting fails unless the URL uses TLS, as `rediss:` does.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn connect() -> Result<(), Box<dyn std::error::Error>> {
    /// use std::fs::read;
    ///
    /// let client = leasehold::Client::builder()
    ///     .ca_certificate(read("ca.pem")?)
    ///     .client_certificate(read("client.pem")?, read("client.key")?)
    ///     .connect("rediss://redis.example:6380/")
    ///     .await?;
    /// # Ok(())
    /// # }
    /// ```
    #[doc(alias = "mtls")]
    #[must_use]
    pub fn client_certificate(
        mut self,
        certificate_pem: impl Into<Vec<u8>>,
        key_pem: impl Into<Vec<u8>>,
    ) -> Self {
        self.tls
            .set_identity(certificate_pem.into(), key_pem.into());
        self
    }

    /// Like [`client_certificate`](Self::client_certificate), but reads files for every new
    /// connection, so that the certificate can rotate while the client runs.
    ///
    /// Both paths may name the same file. The files must be valid when [`connect`](Self::connect)
    /// is called. If they are later missing, invalid or do not match each other, the client logs a
    /// warning and uses the last valid pair. Anything but a regular file, such as a pipe, is read
    /// only once. A file may have at most 4 MiB. Open connections and held locks are not affected
    /// by a rotation.
    ///
    /// The client never resumes a TLS session, and keeps reconnecting after a TLS error.
    #[doc(alias = "ssl_certfile")]
    #[must_use]
    pub fn client_certificate_files(
        mut self,
        certificate: impl Into<PathBuf>,
        key: impl Into<PathBuf>,
    ) -> Self {
        self.tls.set_identity_files(certificate.into(), key.into());
        self
    }

    /// Sets the name that the client sends with SNI and requires in server certificates, instead of
    /// the host in the URL.
    ///
    /// Use this to connect through a tunnel or by IP address. It applies to every server, including
    /// sentinels. A server that Sentinel or Cluster announces may instead have a certificate for
    /// its announced host. Connecting fails unless the URL uses TLS, or if it sets another name.
    ///
    /// After `map_addresses` is applied, a certificate must be valid for one of these names:
    ///
    /// | Server | Without a server name | With a server name |
    /// |---|---|---|
    /// | In the URL | Its host | The server name |
    /// | Announced by host name | That host name | That host name, or the server name |
    /// | Announced by IP address | That address, or any host in the URL | That address, or the server name |
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn connect() -> leasehold::Result<()> {
    /// let client = leasehold::Client::builder()
    ///     .tls_server_name("redis.example")
    ///     .connect("rediss://127.0.0.1:6380/")
    ///     .await?;
    /// # Ok(())
    /// # }
    /// ```
    #[doc(alias = "sni")]
    #[must_use]
    pub fn tls_server_name(mut self, name: impl Into<String>) -> Self {
        self.tls.set_server_name(name.into());
        self
    }

    /// Sets whether the client accepts any server certificate, as `#insecure` in the URL does.
    ///
    /// **Anyone on the network path can then impersonate the server, read the password and grant a
    /// lock twice.** The client logs a warning. For a self-signed certificate, prefer
    /// [`ca_certificate`](Self::ca_certificate).
    ///
    /// By default the client verifies certificates. With `true`, connecting fails if a CA
    /// certificate is set or the URL does not use TLS. With `false`, it fails if the URL has
    /// `#insecure`.
    #[doc(alias = "danger_accept_invalid_certs")]
    #[doc(alias = "skip_verify")]
    #[must_use]
    pub fn tls_insecure(mut self, insecure: bool) -> Self {
        self.tls.set_insecure(insecure);
        self
    }
}
