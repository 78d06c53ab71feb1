//! The URL in a file, a variable or a flag.

use leasehold_test::{DURABLE, Server};

use super::{assert_clean, assert_reports, exec, saved_forms, typed_forms, write};
use crate::support::Fixture;

/// Starts a server with a password, on which `job` is held. Returns its URL.
fn with_held_lock() -> (Fixture, String) {
    let fixture = Fixture::redis_with(&["--requirepass", "s3cret #1"]);
    let url = fixture.server().url().replace("//", "//:s3cret%20%231@");
    let line = format!("acquire job --lease 1h --url {url}");
    assert_clean(&exec(&fixture, &[], &line), "acquire");
    (fixture, url)
}

#[test]
fn a_url_file_is_read_however_it_was_saved() {
    let (fixture, url) = with_held_lock();
    let address = format!("127.0.0.1:{}", fixture.server().port());
    let spellings = [
        format!("{url} # production"),
        format!("\"{url}\"\t#production"),
        format!("LEASEHOLD_URL={url}"),
        format!("# store\nexport LEASEHOLD_URL='{url}' # production\r\n"),
        url.replace("redis", "REDIS"),
        format!("{address},password=s3cret #1,ssl=False"),
    ];
    let spellings = spellings
        .iter()
        .map(|text| (text.as_str(), text.clone().into()));
    for (case, contents) in spellings.chain(saved_forms(&format!("{url}\n"))) {
        write(&fixture, "url", contents);
        assert_clean(&exec(&fixture, &[], "status job --url-file url"), case);
    }
}

#[test]
fn a_url_or_its_file_name_may_be_padded_or_quoted() {
    let (fixture, url) = with_held_lock();
    write(&fixture, "url", &url);
    for (variable, value) in [
        ("LEASEHOLD_URL", url.as_str()),
        ("LEASEHOLD_URL_FILE", "url"),
    ] {
        for form in typed_forms(value) {
            assert_clean(&exec(&fixture, &[(variable, &form)], "status job"), &form);
        }
    }
    for form in typed_forms(&url) {
        assert_clean(&fixture.exec(&["status", "job", "--url", &form]), &form);
    }
    // A file with exactly that name takes precedence.
    write(&fixture, "url\r", "local:");
    let result = exec(&fixture, &[("LEASEHOLD_URL_FILE", "url\r")], "status job");
    assert_eq!(result.stdout, "job: free\n", "{result:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn every_url_of_a_red_lock_is_read_however_the_file_was_saved() {
    let (fixture, mut servers) = (Fixture::local(), vec![]);
    for _ in 0..3 {
        servers.push(Server::start_with(&DURABLE).await);
    }
    let urls: String = servers.iter().map(|server| server.url() + "\n").collect();
    for (index, (case, contents)) in saved_forms(&urls).into_iter().enumerate() {
        write(&fixture, "url", contents);
        let line = format!("run --url-file url job{index} -- printenv LEASEHOLD_URL");
        assert_eq!(exec(&fixture, &[], &line).stdout, urls, "{case}");
    }
}

#[test]
fn a_blank_url_never_selects_the_local_store() {
    let fixture = Fixture::local();
    let run = "run job -- true";
    for blank in [
        "",
        "\n",
        " \r\n\t\n",
        "\u{feff}",
        "\u{a0}",
        "\"\"",
        "# local:\n",
        "A_URL=",
    ] {
        write(&fixture, "url", blank);
        let result = exec(&fixture, &[("LEASEHOLD_URL_FILE", "url")], run);
        assert_reports(&result, 64, &["LEASEHOLD_URL_FILE \"url\"", "URL"]);
        for variable in ["LEASEHOLD_URL", "LEASEHOLD_URL_FILE"] {
            assert_reports(&exec(&fixture, &[(variable, blank)], run), 64, &[variable]);
        }
        assert_reports(&fixture.exec(&["ls", "--url", blank]), 64, &["--url"]);
    }
    assert!(!fixture.file("locks").exists());
}

#[test]
fn an_unusable_url_file_is_reported_with_the_cause() {
    let fixture = Fixture::redis();
    let url = fixture.server().url();
    let secret = url.replace("//", "//:s3cret@");
    let no_bom = secret.encode_utf16().flat_map(u16::to_le_bytes);
    let hosts = &url["redis://".len()..];
    let cases: [(Vec<u8>, &str); 8] = [
        (no_bom.collect(), "save it as UTF-8"),
        ([secret.as_bytes(), b"\xa0"].concat(), "save it as UTF-8"),
        (
            format!("A_URL={secret}\nB_URL={url}/1").into(),
            "NAME=VALUE",
        ),
        (secret.replace("s3cret", "s3cret #1").into(), "# as %23"),
        (format!("{secret}\n").repeat(65).into(), "more than 64 URLs"),
        (
            format!("{secret}?x={}", "y".repeat(65_536)).into(),
            "64 KiB",
        ),
        (
            format!("{url}{}", format!(",{hosts}").repeat(1000)).into(),
            "1000 hosts",
        ),
        (format!("{url}{}", "\n".repeat(1 << 20)).into(), "1 MiB"),
    ];
    for (contents, cause) in cases {
        write(&fixture, "url", contents);
        let result = exec(&fixture, &[], "run job --url-file url -- true");
        assert_reports(&result, 64, &["--url-file \"url\"", cause]);
    }
    for (file, cause) in [
        (".", "Is a directory"),
        ("missing", "No such file"),
        ("/dev/zero", "larger than 1 MiB"),
        ("user:s3cret@localhost", "takes a file name"),
    ] {
        let result = exec(&fixture, &[("LEASEHOLD_URL_FILE", file)], "ls");
        assert_reports(&result, 64, &["LEASEHOLD_URL_FILE", cause]);
    }
}

#[test]
fn a_long_comment_does_not_hide_the_url() {
    let (fixture, url) = with_held_lock();
    write(&fixture, "url", format!("#{}\n{url}", "-".repeat(100_000)));
    assert_clean(&exec(&fixture, &[], "status job --url-file url"), "comment");
}

#[test]
fn only_a_password_makes_a_readable_url_file_a_warning() {
    use std::os::unix::fs::PermissionsExt;
    let fixture = Fixture::redis();
    let url = fixture.server().url();
    write(
        &fixture,
        "url",
        format!("# was redis://:old@h\n{url}?timeout=5\n"),
    );
    std::fs::set_permissions(fixture.file("url"), PermissionsExt::from_mode(0o644)).unwrap();
    let result = exec(&fixture, &[], "ls --url-file url");
    assert!(
        result.code == 0 && !result.stderr.contains("password"),
        "{result:?}"
    );
}

#[test]
fn a_mistyped_url_is_reported_with_the_cause() {
    let fixture = Fixture::redis();
    let address = format!("127.0.0.1:{}", fixture.server().port());
    for (url, code, cause) in [
        ("redis://$,redis://$", 64, "several URLs"),
        ("redis://:s3cret@127.0.0.1:99999", 64, "up to 65535"),
        ("$", 64, "the equivalent URL is redis://127.0.0.1:"),
        ("redis:$", 64, "must begin with redis://"),
        ("redis://$,password=s3cret,ssl=False", 64, "password"),
        ("redis+sentinel://$/main", 64, "not a sentinel"),
        ("redis+unix:///dev/null/s", 69, "connect to /dev/null/s"),
        ("redis-cluster://$", 64, "is not in cluster mode"),
    ] {
        let url = url.replace('$', &address);
        let result = exec(&fixture, &[("LEASEHOLD_URL", &url)], "ls");
        assert_reports(&result, code, &[cause]);
    }
}
