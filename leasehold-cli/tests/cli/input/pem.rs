//! Certificates and keys.

use leasehold_test::test_ca::CertifiedKey;
use leasehold_test::{Server, TestCa};

use super::{assert_clean, assert_reports, exec, saved_forms, typed_forms, write};
use crate::support::Fixture;

const FILES: &str = "--cacert=ca --cert=cert --key=key";

/// Starts a server that presents `pair` and requires a client certificate. Writes the files of
/// [`FILES`], and returns the URL.
async fn start(fixture: &Fixture, ca: &TestCa, pair: &CertifiedKey) -> (Server, String) {
    let args = ca.server_args_with(&fixture.file(""), pair);
    let server = Server::start_with(&Vec::from_iter(args.iter().map(String::as_str))).await;
    let require = ["CONFIG", "SET", "tls-auth-clients", "yes"];
    server.query::<()>(&require).await;
    let client = ca.sign(&["client"]);
    write(fixture, "ca", &ca.pem);
    write(fixture, "cert", client.certificate);
    write(fixture, "key", client.key);
    let url = format!("rediss://127.0.0.1:{}", server.secure_port());
    (server, url)
}

#[tokio::test(flavor = "multi_thread")]
async fn pem_files_are_read_however_they_were_saved() {
    let (fixture, ca) = (Fixture::local(), TestCa::new());
    let (_server, url) = start(&fixture, &ca, &ca.sign(&["127.0.0.1"])).await;
    let line = format!("ls --url {url} {FILES}");
    let client = ca.sign(&["client"]);
    let other = TestCa::new().pem;
    for (name, pem) in [
        ("ca", &ca.pem),
        ("cert", &client.certificate),
        ("key", &client.key),
    ] {
        write(&fixture, "cert", &client.certificate);
        write(&fixture, "key", &client.key);
        let mut forms = saved_forms(pem);
        forms.push(("quoted", format!("\"{}\"", pem.trim()).into()));
        forms.push(("joined", format!("{}{other}", pem.trim()).into()));
        for (case, contents) in forms {
            write(&fixture, name, contents);
            assert_clean(&exec(&fixture, &[], &line), &format!("{name}: {case}"));
        }
    }
    // A certificate that is commented out is not trusted.
    write(
        &fixture,
        "ca",
        format!("{other}# {}", ca.pem.replace('\n', "\n# ")),
    );
    assert_reports(
        &exec(&fixture, &[], &line),
        78,
        &["not signed by a trusted CA"],
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn tls_variables_may_be_padded_or_quoted() {
    let (fixture, ca) = (Fixture::local(), TestCa::new());
    let (_server, url) = start(&fixture, &ca, &ca.sign(&["cache"])).await;
    let settings = [
        ("LEASEHOLD_CACERT", "ca"),
        ("LEASEHOLD_CERT", "cert"),
        ("LEASEHOLD_KEY", "key"),
        ("LEASEHOLD_TLS_SERVER_NAME", "cache"),
        ("LEASEHOLD_INSECURE", "No"),
    ];
    let forms = settings.map(|(name, value)| (name, typed_forms(value)));
    for (index, case) in forms[0].1.iter().enumerate() {
        let variables = forms
            .each_ref()
            .map(|(name, all)| (*name, all[index].as_str()));
        assert_clean(
            &exec(&fixture, &variables, &format!("ls --url {url}")),
            case,
        );
    }
    write(
        &fixture,
        "url",
        format!("# test\n{url}#insecure # self-signed\n"),
    );
    let result = exec(&fixture, &[], "ls --url-file url --cert=cert --key=key");
    assert_reports(&result, 0, &["verification is disabled"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unusable_pem_file_is_reported_with_the_cause() {
    let (fixture, ca) = (Fixture::local(), TestCa::new());
    let (_server, url) = start(&fixture, &ca, &ca.sign(&["127.0.0.1"])).await;
    let key = rcgen::KeyPair::generate().unwrap();
    let certificate = rcgen::CertificateParams::default().self_signed(&key);
    write(&fixture, "cert.der", certificate.unwrap().der());
    write(&fixture, "key.der", key.serialize_der());
    let pem = key.serialize_pem();
    write(
        &fixture,
        "encrypted",
        pem.replace("PRIVATE", "ENCRYPTED PRIVATE"),
    );
    write(&fixture, "one-line", ca.pem.replace('\n', "\\n"));
    let base64 = "LS0tLS1CRUdJTiBQUklWQVRFIEtFWS0tLS0tCs3cret";
    write(&fixture, "base64", base64);
    write(&fixture, "empty", "\n");
    let body = pem.lines().nth(1).unwrap();
    for (variable, file, cause) in [
        ("LEASEHOLD_CACERT", "cert.der", "openssl x509 -inform der"),
        ("LEASEHOLD_CERT", "cert.der", "openssl x509 -inform der"),
        ("LEASEHOLD_KEY", "key.der", "openssl pkey -inform der"),
        ("LEASEHOLD_KEY", "encrypted", "is encrypted"),
        ("LEASEHOLD_KEY", "cert", "the right file"),
        ("LEASEHOLD_KEY", "base64", "base64 -d"),
        ("LEASEHOLD_CACERT", "one-line", "line breaks"),
        ("LEASEHOLD_CACERT", "empty", "it is empty"),
        ("LEASEHOLD_CACERT", ".", "Is a directory"),
        ("LEASEHOLD_CERT", "missing", "No such file"),
        ("LEASEHOLD_CACERT", "/dev/zero", "larger than 4 MiB"),
        ("LEASEHOLD_KEY", "/dev/zero", "larger than 4 MiB"),
        ("LEASEHOLD_KEY", &pem, "not its contents"),
        ("LEASEHOLD_KEY", base64, "not its contents"),
        ("LEASEHOLD_KEY", body, "not its contents"),
    ] {
        let variables = [
            ("LEASEHOLD_CACERT", "ca"),
            ("LEASEHOLD_CERT", "cert"),
            ("LEASEHOLD_KEY", "key"),
            (variable, file),
        ];
        let result = exec(&fixture, &variables, &format!("ls --url {url}"));
        assert_reports(&result, 64, &[variable, cause]);
        assert!(!result.stderr.contains(body), "{result:?}");
    }
    let result = exec(
        &fixture,
        &[],
        &format!("ls --url {url}?ssl_ca_certs=/dev/zero"),
    );
    assert_reports(&result, 64, &["ssl_ca_certs", "larger than 4 MiB"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_name_in_the_common_name_only_is_explained_and_can_be_pinned() {
    let (fixture, ca) = (Fixture::local(), TestCa::new());
    let (_server, url) = start(&fixture, &ca, &ca.sign_common_name("cache")).await;
    let line = format!("ls --url {url} --sni=cache {FILES}");
    let advice = ["common name (CN)", "subjectAltName", "--cacert"];
    assert_reports(&exec(&fixture, &[], &line), 78, &advice);
    let pinned = line.replace("--cacert=ca", "--cacert=server.pem");
    assert_clean(&exec(&fixture, &[], &pinned), "pinned");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_version_1_client_certificate_is_accepted() {
    let (fixture, ca) = (Fixture::local(), TestCa::new());
    let (_server, url) = start(&fixture, &ca, &ca.sign(&["127.0.0.1"])).await;
    let client = ca.sign_version_1("client");
    write(&fixture, "cert", client.certificate);
    write(&fixture, "key", client.key);
    let result = exec(&fixture, &[], &format!("ls --url {url} {FILES}"));
    assert_clean(&result, "version 1");
}
