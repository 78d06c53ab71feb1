//! Holder metadata, prefixes, TLS, Unix sockets and connection errors.

use std::time::Duration;

use crate::support::{Fixture, Process, timed};
use leasehold_test::Port;
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};
use serde_json::Value;

#[test]
fn status_shows_the_label_program_pid_and_host() {
    let host = std::fs::read_to_string("/proc/sys/kernel/hostname").expect("no hostname");
    let host = host.trim();
    for fixture in [Fixture::local(), Fixture::redis()] {
        let mut run = fixture.run(&["--label", "nightly report"], "echo up > up; sleep 60");
        fixture.wait_for_file("up");
        let pid = run.pid();
        let expected = format!("(nightly report, leasehold, pid {pid}, on {host})");
        for args in [&["status", "job"][..], &["ls"]] {
            let result = fixture.exec(args);
            assert!(result.stdout.contains(&expected), "{result:?}");
            assert_eq!(result.stdout.lines().count(), 1, "{result:?}");
        }
        let result = fixture.exec(&["status", "job", "--json"]);
        let json: Value = serde_json::from_str(&result.stdout).expect("invalid JSON");
        let json = &json["holders"][0];
        assert_eq!(json["label"], "nightly report");
        assert_eq!(json["program"], "leasehold");
        assert_eq!(json["pid"].to_string(), pid);
        assert_eq!(json["host"], host);
        assert!(
            json["since_ms"].as_u64() > Some(1_700_000_000_000),
            "{json}"
        );
        run.signal("TERM");
        run.wait();
    }
}

#[test]
fn the_default_label_is_the_file_name_of_the_command() {
    let fixture = Fixture::local();
    let long = fixture.file(&format!("{}-\u{e9}\n", "x".repeat(99)));
    std::os::unix::fs::symlink("/bin/sh", &long).expect("cannot create a symlink");
    let long = long.to_str().expect("not a UTF-8 string");
    let short = "x".repeat(99) + "-";
    let cases: [(&[&str], &str, Value); 3] = [
        (&[], "/bin/sh", "sh".into()),
        (&[], long, short.into()),
        (&["--label", ""], "/bin/sh", Value::Null),
    ];
    for (options, program, label) in cases {
        let command = ["job", "--", program, "-c", "$LEASEHOLD status job --json"];
        let result = fixture.exec(&[&["run"], options, &command].concat());
        let json: Value = serde_json::from_str(&result.stdout).expect("invalid JSON");
        assert_eq!(json["holders"][0]["label"], label, "{result:?}");
    }
}

#[test]
fn unknown_holder_metadata_is_null() {
    let fixture = Fixture::redis();
    let hold = "71b96ce8-2746-4f0c-9d6e-0d7c1f3a5b11:12";
    fixture.server().command(&format!("HSET job {hold} 1"));
    let result = fixture.exec(&["ls", "--json"]);
    let json: Value = serde_json::from_str(&result.stdout).expect("invalid JSON");
    for field in [
        "label",
        "program",
        "pid",
        "host",
        "since_ms",
        "remaining_ms",
    ] {
        let holder = &json[0]["holders"][0];
        assert!(holder.get(field).is_some_and(Value::is_null), "{result:?}");
    }
    let result = fixture.exec(&["status", "job"]);
    assert!(
        result
            .stdout
            .contains(&format!("held by {hold}, no expiry")),
        "{result:?}"
    );
}

#[test]
fn an_invalid_label_exits_with_64() {
    let fixture = Fixture::local();
    for label in ["a\nb", &"x".repeat(101)] {
        let result = fixture.run(&["--label", label], "true").wait();
        assert_eq!(result.code, 64, "{result:?}");
    }
}

#[test]
fn the_prefix_is_prepended_to_names_and_hidden_in_output() {
    for fixture in [Fixture::local(), Fixture::redis()] {
        let args = ["--prefix", "app:", "run", "job", "--", "sh", "-c"];
        let script = "$LEASEHOLD ls --prefix ''; $LEASEHOLD ls; $LEASEHOLD status job --prefix ''";
        let result = fixture.exec(&[&args[..], &[script]].concat());
        let lines: Vec<_> = result.stdout.lines().collect();
        assert!(lines[0].starts_with("app:job: held by"), "{result:?}");
        assert!(lines[1].starts_with("job: held by"), "{result:?}");
        assert_eq!(lines[2], "job: free");
        let result = fixture.exec(&["--prefix", "}{", "run", "job", "--", "true"]);
        assert_eq!(result.code, 64, "{result:?}");
    }
}

/// Writes a CA certificate to `ca.pem`, and a certificate for `name` to `server.pem` and
/// `server.key`.
fn write_certificates(fixture: &Fixture, name: &str) {
    let mut params = CertificateParams::new(vec![]).expect("invalid parameters");
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params
        .distinguished_name
        .push(DnType::CommonName, "authority");
    let key = KeyPair::generate().expect("cannot generate a key");
    let ca = params.self_signed(&key).expect("cannot sign");
    let issuer = Issuer::new(params, key);
    let key = KeyPair::generate().expect("cannot generate a key");
    let mut params = CertificateParams::new(vec![name.to_owned()]).expect("invalid name");
    params.distinguished_name.push(DnType::CommonName, "server");
    let server = params.signed_by(&key, &issuer).expect("cannot sign");
    let write = |file: &str, text: String| {
        std::fs::write(fixture.file(file), text).expect("file operation failed");
    };
    write("ca.pem", ca.pem());
    write("server.pem", server.pem());
    write("server.key", key.serialize_pem());
}

/// Starts a TLS server with a certificate for `name`, and returns it with its URL. `auth_clients`
/// is the value of `tls-auth-clients`.
fn start_tls_server(
    files: &Fixture,
    port: &Port,
    name: &str,
    auth_clients: &str,
) -> (Fixture, String) {
    write_certificates(files, name);
    let port = port.number();
    let mut options = vec!["--tls-port".to_owned(), port.to_string()];
    for (option, file) in [
        ("--tls-ca-cert-file", "ca.pem"),
        ("--tls-cert-file", "server.pem"),
        ("--tls-key-file", "server.key"),
    ] {
        let file = files
            .file(file)
            .to_str()
            .expect("not a UTF-8 string")
            .to_owned();
        options.extend([option.to_owned(), file]);
    }
    options.extend(["--tls-auth-clients".to_owned(), auth_clients.to_owned()]);
    let options: Vec<_> = options.iter().map(String::as_str).collect();
    let fixture = Fixture::redis_with(&options);
    (fixture, format!("rediss://127.0.0.1:{port}/"))
}

#[test]
fn tls_connects_or_exits_with_78() {
    let files = Fixture::local();
    let tls_port = Port::reserve();
    let (fixture, url) = start_tls_server(&files, &tls_port, "127.0.0.1", "yes");
    let path = |file: &str| {
        files
            .file(file)
            .to_str()
            .expect("not a UTF-8 string")
            .to_owned()
    };
    let (ca, certificate, key) = (path("ca.pem"), path("server.pem"), path("server.key"));
    let job = ["run", "job", "--", "true"];
    let with = |options: &[&str]| fixture.exec(&[&["--url", &url], options, &job[..]].concat());
    let identity = ["--cert", &certificate, "--key", &key];
    let result = with(&[&["--cacert", &ca][..], &identity].concat());
    assert_eq!((result.code, result.stderr.as_str()), (0, ""), "{result:?}");
    let result = with(&identity);
    assert_eq!(result.code, 78, "{result:?}");
    assert!(
        result.stderr.contains("not signed by a trusted CA") && result.stderr.contains("--cacert"),
        "{result:?}"
    );
    let result = with(&["--cacert", &ca]);
    assert_eq!(result.code, 78, "{result:?}");
    assert!(
        result
            .stderr
            .contains("requires a client certificate (--cert"),
        "{result:?}"
    );
    let result = with(&["--cacert", "/nowhere/ca.pem"]);
    assert_eq!(result.code, 64, "{result:?}");
    assert_eq!(with(&["--cert", &certificate]).code, 64);
    // The system trust store works without `--cacert`.
    let args = [&["--url", &url], &identity[..], &job].concat();
    let mut command = fixture.leasehold(&args);
    let result = Process::spawn(command.env("SSL_CERT_FILE", &ca)).wait();
    assert_eq!((result.code, result.stderr.as_str()), (0, ""), "{result:?}");
}

#[test]
fn a_unix_socket_counts_as_distributed_and_its_password_is_not_exported() {
    let files = Fixture::local();
    let socket = files.file("socket");
    let socket = socket.to_str().expect("not a UTF-8 string");
    let fixture = Fixture::redis_with(&["--unixsocket", socket]);
    fixture
        .server()
        .command("ACL SETUSER ann on >sesame ~* &* +@all");
    let url = format!("unix://{socket}?db=3&user=ann&pass=sesame");
    let args = ["--require-distributed", "run", "job", "--", "sh", "-c"];
    let mut command = fixture.leasehold(&[&args[..], &["env; exec $LEASEHOLD ls"]].concat());
    let result = Process::spawn(command.env("LEASEHOLD_URL", url)).wait();
    assert!(
        result
            .stdout
            .contains(&format!("LEASEHOLD_URL=unix://{socket}?db=3&user=ann"))
    );
    assert!(!result.stdout.contains("sesame"), "{result:?}");
    assert_eq!(
        result.code, 77,
        "the nested command must fail to authenticate: {result:?}"
    );
}

#[test]
fn a_nested_command_authenticates_through_the_url_file() {
    let fixture = Fixture::redis_with(&["--requirepass", "sesame"]);
    let url = format!("redis://:sesame@127.0.0.1:{}\n", fixture.server().port());
    std::fs::write(fixture.file("url"), url).expect("file operation failed");
    let inner = "cd /; env; $LEASEHOLD status job";
    let run = ["run", "job", "--", "sh", "-c", inner];
    let from_flag = fixture.exec(&[&["--url-file", "url"], &run[..]].concat());
    // `LEASEHOLD_URL_FILE` takes precedence over the `LEASEHOLD_URL` that the fixture sets.
    let mut command = fixture.leasehold(&run);
    let from_env = Process::spawn(command.env("LEASEHOLD_URL_FILE", "url")).wait();
    for result in [from_flag, from_env] {
        assert_eq!(result.code, 0, "{result:?}");
        assert!(result.stdout.contains("job: held by"), "{result:?}");
        assert!(!result.stdout.contains("sesame"), "{result:?}");
    }
    // `--url` takes precedence over both variables, in the nested command too.
    let other = Fixture::redis();
    let url = other.server().url();
    let mut command = fixture.leasehold(&[&["--url", &url], &run[..]].concat());
    let result = Process::spawn(command.env("LEASEHOLD_URL_FILE", fixture.file("url"))).wait();
    assert!(result.stdout.contains("job: held by"), "{result:?}");
    assert!(!result.stdout.contains("URL_FILE"), "{result:?}");
}

#[test]
fn a_bounded_wait_retries_until_the_server_starts() {
    let files = Fixture::local();
    let url = format!("unix://{}", files.file("socket").display());
    let start = |name: &str, args: &[&str]| {
        let log = std::fs::File::create(files.file(name)).expect("file operation failed");
        let args = [&["--url", &url], args].concat();
        let process = Process::spawn(files.leasehold(&args).stderr(log));
        let message = files.wait_for_file(name);
        assert!(message.contains("; retrying for"), "{message}");
        process
    };
    let waiters = [
        start("1", &["run", "one", "-w", "600", "--", "true"]),
        start("2", &["acquire", "two", "-w", "600", "--lease", "1h"]),
        start("3", &["wait", "three", "-w", "600"]),
    ];
    let socket = files.file("socket");
    let _server =
        Fixture::redis_with(&["--unixsocket", socket.to_str().expect("not a UTF-8 string")]);
    for waiter in waiters {
        assert_eq!(waiter.wait().code, 0);
    }
    let unreachable = ["--url", "unix:///nowhere", "wait", "job", "-w", "0.4"];
    let (result, elapsed) = timed(|| files.exec(&unreachable));
    assert_eq!(result.code, 69, "{result:?}");
    assert!(elapsed >= Duration::from_millis(400), "{elapsed:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unbounded_wait_retries_while_the_server_is_full() {
    let (files, server) = (Fixture::local(), leasehold_test::Server::start().await);
    let mut admin = server.connection().await;
    let mut set_max_clients = async |count| {
        let command = ["CONFIG", "SET", "maxclients", count];
        leasehold_test::server::query::<()>(&mut admin, &command).await;
    };
    set_max_clients("1").await;
    let args = ["--url", &server.url(), "run", "job", "--", "true"];
    let log = std::fs::File::create(files.file("log")).expect("file operation failed");
    let run = Process::spawn(files.leasehold(&args).stderr(log));
    files.wait_for_text("log", "max number of clients reached; retrying for");
    set_max_clients("100").await;
    assert_eq!(run.wait().code, 0);
}

/// Unlike a busy lock, these errors are not waited out.
#[test]
#[expect(clippy::too_many_lines, reason = "a table of cases")]
fn setup_errors_fail_fast_with_their_cause_and_write_nothing() {
    let fixture = Fixture::redis();
    for command in [
        "ACL SETUSER ann on >hunter2 ~* &* +@all",
        "ACL SETUSER few on >hunter2 ~* &* +@all -evalsha -eval",
        "ACL SETUSER elsewhere on >hunter2 ~app:* ~leasehold:client:* &* +@all",
        "SET text precious",
    ] {
        let reply = fixture.server().command(command);
        assert_eq!(reply, "+OK\r\n", "{command}");
    }
    let protected = Fixture::redis_with(&["--requirepass", "sesame"]);
    let renames = ["EVAL", "EVALSHA"].map(|name| ["--rename-command", name, ""]);
    let no_scripts = Fixture::redis_with(&renames.concat());
    let reservation = Port::reserve();
    let closed = reservation.number().to_string();
    let replica = Fixture::redis_with(&["--replicaof", "127.0.0.1", &closed]);
    let full = Fixture::redis_with(&["--maxmemory", "1", "--maxmemory-policy", "noeviction"]);
    let files = Fixture::local();
    let tls_port = Port::reserve();
    let (secure, tls) = start_tls_server(&files, &tls_port, "elsewhere.example", "no");
    let tls = tls.replace("//", "//:hunter2@");
    let ca = files.file("ca.pem");
    let ca = ["--cacert", ca.to_str().expect("not a UTF-8 string")];
    let port = fixture.server().port();
    let at = |user: &str| format!("redis://{user}@127.0.0.1:{port}/");
    let on = |fixture: &Fixture| format!("redis://127.0.0.1:{}/", fixture.server().port());

    let table: [(&str, &[&str], &str, i32, &str); 16] = [
        (
            &at("ann:hunter2x"),
            &[],
            "job",
            77,
            "authentication failed: WRONGPASS",
        ),
        (&on(&protected), &[], "job", 77, "requires a password"),
        (
            &at("few:hunter2"),
            &[],
            "job",
            77,
            "permission denied: NOPERM",
        ),
        (
            &at("elsewhere:hunter2"),
            &[],
            "job",
            77,
            "permission denied: NOPERM",
        ),
        (&on(&no_scripts), &[], "job", 78, "disabled command"),
        (
            &at("ann:hunter2"),
            &[],
            "text",
            65,
            "\"text\" has the wrong type",
        ),
        (&on(&replica), &[], "job", 69, "read-only"),
        (&on(&full), &[], "job", 69, "out of memory"),
        (&tls, &[], "job", 78, "not signed by a trusted CA"),
        (&tls, &ca, "job", 78, "not valid for this host"),
        (&at("ann:hun/ter2"), &[], "job", 64, "write / as %2F"),
        (&at("ann:hunter2#"), &[], "job", 64, "# as %23"),
        (
            "http://:hunter2@127.0.0.1/",
            &[],
            "job",
            64,
            "must begin with redis:",
        ),
        (
            &format!("redis://:hunter2@127.0.0.1:{closed}/x"),
            &[],
            "job",
            64,
            "database number",
        ),
        (
            "unix:///nowhere?pass=hunter2",
            &[],
            "job",
            69,
            "cannot connect to /nowhere",
        ),
        (
            &format!("redis://:hunter2@127.0.0.1:{closed}/"),
            &[],
            "job",
            69,
            &format!("cannot connect to 127.0.0.1:{closed}"),
        ),
    ];
    for (url, options, name, code, cause) in table {
        let run = ["run", name, "--", "sh", "-c", "echo > ran; echo ran"];
        let acquire = ["acquire", name, "--lease", "60s"];
        for args in [&run[..], &acquire] {
            let args = [&["--url", url], options, args].concat();
            // Retrying for the outage timeout of 30 s would exceed the hang guard.
            let result = fixture.exec(&args);
            assert_eq!(
                (result.code, result.stdout.as_str()),
                (code, ""),
                "{url}: {result:?}"
            );
            assert!(result.stderr.contains(cause), "{url}: {result:?}");
            assert_eq!(result.stderr.lines().count(), 1, "{url}: {result:?}");
            for secret in ["hunter2", "hun/ter2"] {
                assert!(!result.stderr.contains(secret), "{url}: {result:?}");
            }
        }
    }
    assert!(!fixture.file("ran").exists());
    fixture.server().command("DEL leasehold:roster");
    assert_eq!(fixture.server().command("KEYS *"), "*1\r\n$4\r\ntext\r\n");
    for other in [no_scripts, replica, full, secure] {
        other.server().command("DEL leasehold:roster");
        assert_eq!(other.server().command("DBSIZE"), ":0\r\n");
    }
}
