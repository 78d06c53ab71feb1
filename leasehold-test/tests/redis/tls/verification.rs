//! Pinned certificates, server names, insecure mode and the messages for rejected certificates.

use std::sync::Arc;

use leasehold::{Client, ClientBuilder, Error};
use leasehold_test::test_ca::{CertifiedKey, TestCa};
use leasehold_test::{Cluster, Group, Port};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::crypto::ring;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::{ServerConfig, SupportedProtocolVersion, sign, version};

use super::{Tls, check_handover, refused, trusting};

fn pinning(pair: &CertifiedKey) -> ClientBuilder {
    Client::builder().ca_certificate(pair.certificate.as_str())
}

fn insecure() -> ClientBuilder {
    Client::builder().tls_insecure(true)
}

#[track_caller]
fn assert_contains(message: &str, parts: &[&str]) {
    for part in parts {
        assert!(message.contains(part), "no {part:?} in: {message}");
    }
}

#[tokio::test]
async fn a_pinned_certificate_is_accepted_and_no_other() {
    let authority = TestCa::new();
    for version in ["TLSv1.2", "TLSv1.3"] {
        for pair in [
            CertifiedKey::self_signed(&[]),
            CertifiedKey::self_signed(&["127.0.0.1"]),
            authority.sign_version_1("cache"),
            authority.sign_common_name("cache"),
        ] {
            let tls = Tls::start(&pair, None, &["--tls-protocols", version]).await;
            let url = tls.url("127.0.0.1");
            check_handover(|| pinning(&pair), &url).await;
            let other = CertifiedKey::self_signed(&[]);
            refused(pinning(&other).connect(&url).await);
            let bundle = other.certificate + &pair.certificate;
            let client = Client::builder().ca_certificate(bundle).connect(&url).await;
            client.unwrap();
        }
    }
}

#[tokio::test]
async fn a_pinned_certificate_is_limited_to_its_names_and_validity_period() {
    for (pair, cause) in [
        (CertifiedKey::self_signed(&["cache"]), "valid for \"cache\""),
        (TestCa::new().sign_expired(&[]), "has expired"),
    ] {
        let tls = Tls::start(&pair, None, &[]).await;
        let message = refused(pinning(&pair).connect(&tls.url("127.0.0.1")).await);
        assert_contains(&message, &[cause]);
    }
}

/// Connects to a mock server that presents `certificate` and signs with `key`. Returns the client's
/// result, and the name that it sent if the handshake completed.
async fn handshake(
    builder: ClientBuilder,
    (certificate, key): (&str, &str),
    version: &'static SupportedProtocolVersion,
) -> (leasehold::Result<Client>, Option<String>) {
    #[allow(deprecated, reason = "the tests are built with ring")]
    let config = ServerConfig::builder_with_provider(Arc::new(ring::default_provider()));
    let config = config.with_protocol_versions(&[version]).unwrap();
    let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).unwrap();
    let key = config.crypto_provider().key_provider.load_private_key(key);
    let chain = vec![CertificateDer::from_pem_slice(certificate.as_bytes()).unwrap()];
    let resolver = sign::SingleCertAndKey::from(sign::CertifiedKey::new(chain, key.unwrap()));
    let config = config
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(resolver));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("rediss://{}/", listener.local_addr().unwrap());
    let server = async move {
        let (stream, _) = listener.accept().await.unwrap();
        let stream = TlsAcceptor::from(Arc::new(config)).accept(stream).await;
        Some(stream.ok()?.get_ref().1.server_name()?.to_owned())
    };
    tokio::join!(builder.connect(&url), server)
}

#[tokio::test]
async fn a_server_without_the_private_key_of_its_certificate_is_refused() {
    let other = CertifiedKey::self_signed(&[]);
    for pair in [
        CertifiedKey::self_signed(&[]),
        TestCa::new().sign_version_1("cache"),
    ] {
        for version in [&version::TLS12, &version::TLS13] {
            for builder in [pinning(&pair), insecure()] {
                let mismatched = (pair.certificate.as_str(), other.key.as_str());
                let (result, _) = handshake(builder, mismatched, version).await;
                assert_contains(&refused(result), &["handshake signature is invalid"]);
            }
        }
    }
}

#[tokio::test]
async fn the_server_name_is_sent_and_verified_instead_of_the_host() {
    let authority = TestCa::new();
    let named = |name: &str| trusting(&authority).tls_server_name(name);
    let pair = authority.sign(&["cache.example", "localhost"]);
    let tls = Tls::start(&pair, None, &[]).await;
    check_handover(|| named("cache.example"), &tls.url("127.0.0.1")).await;
    let message = refused(named("other.example").connect(&tls.url("localhost")).await);
    assert_contains(&message, &["this host (\"other.example\")"]);

    for builder in [trusting(&authority), insecure()] {
        let builder = builder.tls_server_name("cache.example");
        let (_, sent) = handshake(builder, (&pair.certificate, &pair.key), &version::TLS13).await;
        assert_eq!(sent.as_deref(), Some("cache.example"));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_announced_by_ip_address_may_have_a_certificate_for_a_host_of_the_url() {
    let (authority, files) = (TestCa::new(), tempfile::tempdir().unwrap());
    let args = authority.server_args_with(files.path(), &authority.sign(&["localhost"]));
    let args: Vec<_> = args.iter().map(String::as_str).collect();
    let (cluster, group) =
        tokio::join!(Cluster::start_with(3, &args), Group::start_with(&args, &[]));
    for by_address in [cluster.url(), group.url()] {
        let by_name = by_address.replace("127.0.0.1", "localhost");
        check_handover(|| trusting(&authority), &by_name).await;
        let named = || trusting(&authority).tls_server_name("localhost");
        check_handover(named, &by_address).await;
        refused(trusting(&authority).connect(&by_address).await);
    }
}

#[tokio::test]
async fn insecure_mode_accepts_any_certificate() {
    let authority = TestCa::new();
    for pair in [
        CertifiedKey::self_signed(&["cache"]),
        authority.sign_expired(&["cache"]),
        authority.sign_version_1("cache"),
    ] {
        let tls = Tls::start(&pair, None, &[]).await;
        let url = tls.url("127.0.0.1");
        check_handover(insecure, &url).await;
        refused(insecure().tls_insecure(false).connect(&url).await);
    }
}

#[tokio::test]
async fn a_rejected_server_certificate_is_reported_with_cause_and_fix() {
    let authority = TestCa::new();
    let cases: [(_, &[&str]); 7] = [
        (
            CertifiedKey::self_signed(&["localhost"]),
            &["is a CA certificate", "`ca_certificate`"],
        ),
        (
            authority.sign_version_1("localhost"),
            &["version 1", "subjectAltName"],
        ),
        (
            authority.sign_common_name("localhost"),
            &["\"localhost\" only as its common name", "subjectAltName"],
        ),
        (
            authority.sign_common_name("cache"),
            &["lists no host names", "subjectAltName"],
        ),
        (
            authority.sign(&["*.example.com", "10.0.0.1"]),
            &["for \"*.example.com\", \"10.0.0.1\"", "`tls_server_name`"],
        ),
        (
            TestCa::new().sign(&["localhost"]),
            &["its issuer is \"CN=test CA", "`ca_certificate`"],
        ),
        (
            authority.sign_expired(&["localhost"]),
            &["the server certificate has expired", "2002-01-01", "renew"],
        ),
    ];
    for (pair, parts) in cases {
        let tls = Tls::start(&pair, None, &[]).await;
        let message = refused(trusting(&authority).connect(&tls.url("localhost")).await);
        assert_contains(&message, parts);
    }
}

#[tokio::test]
async fn a_version_1_client_certificate_is_sent() {
    let authority = TestCa::new();
    let tls = Tls::start(&authority.sign(&["127.0.0.1"]), Some(&authority), &[]).await;
    let pair = authority.sign_version_1("me");
    let builder = trusting(&authority).client_certificate(pair.certificate, pair.key);
    check_handover(|| builder.clone(), &tls.url("127.0.0.1")).await;
}

#[tokio::test]
async fn invalid_tls_settings_are_reported_with_cause_and_fix() {
    let (authority, closed) = (TestCa::new(), Port::reserve());
    let tls = &format!("rediss://127.0.0.1:{}/", closed.number());
    let plain = &tls.replace("rediss:", "redis:");
    let (pair, old) = (authority.sign(&["me"]), authority.sign_version_1("me"));
    let with =
        |certificate: &str, key: &str| trusting(&authority).client_certificate(certificate, key);
    let encrypted = pair.key.replace("PRIVATE KEY", "ENCRYPTED PRIVATE KEY");
    let headers = "Proc-Type: 4,ENCRYPTED\nDEK-Info: AES-128-CBC,00\n\nAAAA";
    let legacy =
        format!("-----BEGIN EC PRIVATE KEY-----\n{headers}\n-----END EC PRIVATE KEY-----\n");
    let named = |name: &str| Client::builder().tls_server_name(name);
    let cases: [(_, &str, _); 12] = [
        (with(&pair.certificate, &encrypted), tls, "is encrypted"),
        (with(&pair.certificate, &legacy), tls, "is encrypted"),
        (with(&pair.certificate, &old.key), tls, "do not match"),
        (with(&old.certificate, &pair.key), tls, "do not match"),
        (with(&pair.certificate[..99], &pair.key), tls, "is complete"),
        (
            Client::builder().ca_certificate_file(""),
            tls,
            "cannot read",
        ),
        (trusting(&authority).tls_insecure(true), tls, "only one"),
        (named("cache:6379"), tls, "without a port"),
        (named("cache"), plain, "`tls_server_name` is set, but"),
        (named("cache"), "memory:", "does not use TLS"),
        (insecure(), plain, "`tls_insecure` is set, but"),
        (insecure(), "memory:", "does not use TLS"),
    ];
    for (builder, url, part) in cases {
        match builder.connect(url).await {
            Err(Error::Config(invalid)) => assert_contains(&invalid.to_string(), &[part]),
            other => panic!("{part}: {other:?}"),
        }
    }
}
