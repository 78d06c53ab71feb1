//! Who holds, names with a prefix, TLS and sockets: what the command shows and how it ends.

use std::time::Duration;

use crate::support::{Place, Running, timed};
use leasehold_test::Port;
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};
use serde_json::Value;

#[test]
fn a_holder_is_shown_by_label_program_process_and_host() {
    let host = std::fs::read_to_string("/proc/sys/kernel/hostname").expect("a name");
    let host = host.trim();
    for place in [Place::local(), Place::redis()] {
        let mut run = place.run(&["--label", "nightly report"], "echo up > up; sleep 60");
        place.read("up");
        let pid = run.pid();
        let shown = format!("(nightly report, leasehold, pid {pid}, on {host})");
        for words in [&["status", "job"][..], &["ls"]] {
            let done = place.done(words);
            assert!(done.out.contains(&shown), "{done:?}");
            assert_eq!(done.out.lines().count(), 1, "{done:?}");
        }
        let done = place.done(&["status", "job", "--json"]);
        let seen: Value = serde_json::from_str(&done.out).expect("JSON");
        let seen = &seen["holders"][0];
        assert_eq!(seen["label"], "nightly report");
        assert_eq!(seen["program"], "leasehold");
        assert_eq!(seen["pid"].to_string(), pid);
        assert_eq!(seen["host"], host);
        assert!(
            seen["since_ms"].as_u64() > Some(1_700_000_000_000),
            "{seen}"
        );
        run.signal("TERM");
        run.done();
    }
}

#[test]
fn without_a_label_a_run_is_called_as_its_command() {
    let place = Place::local();
    let long = place.file(&format!("{}-\u{e9}\n", "x".repeat(99)));
    std::os::unix::fs::symlink("/bin/sh", &long).expect("a link");
    let long = long.to_str().expect("text");
    let short = "x".repeat(99) + "-";
    let said: [(&[&str], &str, Value); 3] = [
        (&[], "/bin/sh", "sh".into()),
        (&[], long, short.into()),
        (&["--label", ""], "/bin/sh", Value::Null),
    ];
    for (options, program, label) in said {
        let command = ["job", "--", program, "-c", "$LEASEHOLD status job --json"];
        let done = place.done(&[&["run"], options, &command].concat());
        let seen: Value = serde_json::from_str(&done.out).expect("JSON");
        assert_eq!(seen["holders"][0]["label"], label, "{done:?}");
    }
}

#[test]
fn what_a_holder_does_not_say_is_null() {
    let place = Place::redis();
    let hold = "71b96ce8-2746-4f0c-9d6e-0d7c1f3a5b11:12";
    place.server().command(&format!("HSET job {hold} 1"));
    let done = place.done(&["ls", "--json"]);
    let seen: Value = serde_json::from_str(&done.out).expect("JSON");
    for field in [
        "label",
        "program",
        "pid",
        "host",
        "since_ms",
        "remaining_ms",
    ] {
        let holder = &seen[0]["holders"][0];
        assert!(holder.get(field).is_some_and(Value::is_null), "{done:?}");
    }
    let done = place.done(&["status", "job"]);
    assert!(
        done.out.contains(&format!("held by {hold}, no expiry")),
        "{done:?}"
    );
}

#[test]
fn a_label_that_cannot_be_is_told_before_anything_is_sent() {
    let place = Place::local();
    for label in ["a\nb", &"x".repeat(101)] {
        let done = place.run(&["--label", label], "true").done();
        assert_eq!(done.code, 64, "{done:?}");
    }
}

#[test]
fn a_prefix_stands_in_front_of_every_name_and_is_not_shown() {
    for place in [Place::local(), Place::redis()] {
        let words = ["--prefix", "app:", "run", "job", "--", "sh", "-c"];
        let script = "$LEASEHOLD ls --prefix ''; $LEASEHOLD ls; $LEASEHOLD status job --prefix ''";
        let done = place.done(&[&words[..], &[script]].concat());
        let lines: Vec<_> = done.out.lines().collect();
        assert!(lines[0].starts_with("app:job: held by"), "{done:?}");
        assert!(lines[1].starts_with("job: held by"), "{done:?}");
        assert_eq!(lines[2], "job: free");
        let done = place.done(&["--prefix", "}{", "run", "job", "--", "true"]);
        assert_eq!(done.code, 64, "{done:?}");
    }
}

/// An authority and a certificate of it: files `ca.pem`, `server.pem` and `server.key`.
fn certificates(place: &Place, name: &str) {
    let mut params = CertificateParams::new(vec![]).expect("no names");
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params
        .distinguished_name
        .push(DnType::CommonName, "authority");
    let key = KeyPair::generate().expect("a key");
    let ca = params.self_signed(&key).expect("a certificate");
    let issuer = Issuer::new(params, key);
    let key = KeyPair::generate().expect("a key");
    let mut params = CertificateParams::new(vec![name.to_owned()]).expect("a name");
    params.distinguished_name.push(DnType::CommonName, "server");
    let server = params.signed_by(&key, &issuer).expect("a certificate");
    let write = |file: &str, text: String| std::fs::write(place.file(file), text).expect("a file");
    write("ca.pem", ca.pem());
    write("server.pem", server.pem());
    write("server.key", key.serialize_pem());
}

/// A server with a certificate for `name`, and its URL. It may ask for that of a client.
fn under_tls(files: &Place, port: &Port, name: &str, asks: &str) -> (Place, String) {
    certificates(files, name);
    let port = port.number();
    let mut options = vec!["--tls-port".to_owned(), port.to_string()];
    for (option, file) in [
        ("--tls-ca-cert-file", "ca.pem"),
        ("--tls-cert-file", "server.pem"),
        ("--tls-key-file", "server.key"),
    ] {
        let file = files.file(file).to_str().expect("text").to_owned();
        options.extend([option.to_owned(), file]);
    }
    options.extend(["--tls-auth-clients".to_owned(), asks.to_owned()]);
    let options: Vec<_> = options.iter().map(String::as_str).collect();
    let place = Place::redis_with(&options);
    (place, format!("rediss://127.0.0.1:{port}/"))
}

#[test]
fn a_server_under_tls_is_used_or_refused_with_78() {
    let files = Place::local();
    let tls_port = Port::reserve();
    let (place, url) = under_tls(&files, &tls_port, "127.0.0.1", "yes");
    let path = |file: &str| files.file(file).to_str().expect("text").to_owned();
    let (ca, certificate, key) = (path("ca.pem"), path("server.pem"), path("server.key"));
    let job = ["run", "job", "--", "true"];
    let with = |more: &[&str]| place.done(&[&["--url", &url], more, &job[..]].concat());
    let identity = ["--cert", &certificate, "--key", &key];
    let done = with(&[&["--cacert", &ca][..], &identity].concat());
    assert_eq!((done.code, done.err.as_str()), (0, ""), "{done:?}");
    let done = with(&identity);
    assert_eq!(done.code, 78, "{done:?}");
    assert!(
        done.err.contains("not signed by a trusted CA") && done.err.contains("--cacert"),
        "{done:?}"
    );
    let done = with(&["--cacert", &ca]);
    assert_eq!(done.code, 78, "{done:?}");
    assert!(
        done.err.contains("requires a client certificate (--cert"),
        "{done:?}"
    );
    let done = with(&["--cacert", "/nowhere/ca.pem"]);
    assert_eq!(done.code, 64, "{done:?}");
    assert_eq!(with(&["--cert", &certificate]).code, 64);
    // What the system trusts is enough.
    let words = [&["--url", &url], &identity[..], &job].concat();
    let mut command = place.leasehold(&words);
    let done = Running::spawn(command.env("SSL_CERT_FILE", &ca)).done();
    assert_eq!((done.code, done.err.as_str()), (0, ""), "{done:?}");
}

#[test]
fn a_socket_is_a_server_and_its_password_is_not_passed_on() {
    let files = Place::local();
    let socket = files.file("socket");
    let socket = socket.to_str().expect("text");
    let place = Place::redis_with(&["--unixsocket", socket]);
    place
        .server()
        .command("ACL SETUSER ann on >sesame ~* &* +@all");
    let url = format!("unix://{socket}?db=3&user=ann&pass=sesame");
    let words = ["--require-distributed", "run", "job", "--", "sh", "-c"];
    let mut command = place.leasehold(&[&words[..], &["env; exec $LEASEHOLD ls"]].concat());
    let done = Running::spawn(command.env("LEASEHOLD_URL", url)).done();
    assert!(
        done.out
            .contains(&format!("LEASEHOLD_URL=unix://{socket}?db=3&user=ann"))
    );
    assert!(!done.out.contains("sesame"), "{done:?}");
    assert_eq!(done.code, 77, "the inner one cannot log in: {done:?}");
}

#[test]
fn a_url_in_a_file_is_passed_on_with_its_password() {
    let place = Place::redis_with(&["--requirepass", "sesame"]);
    let url = format!("redis://:sesame@127.0.0.1:{}\n", place.server().port());
    std::fs::write(place.file("url"), url).expect("a file");
    let inner = "cd /; env; $LEASEHOLD status job";
    let run = ["run", "job", "--", "sh", "-c", inner];
    let named = place.done(&[&["--url-file", "url"], &run[..]].concat());
    // It comes before the variable with the URL, which is there, too.
    let mut command = place.leasehold(&run);
    let around = Running::spawn(command.env("LEASEHOLD_URL_FILE", "url")).done();
    for done in [named, around] {
        assert_eq!(done.code, 0, "{done:?}");
        assert!(done.out.contains("job: held by"), "{done:?}");
        assert!(!done.out.contains("sesame"), "{done:?}");
    }
    // A URL on the line comes before both, in the command, too.
    let other = Place::redis();
    let url = other.server().url();
    let mut command = place.leasehold(&[&["--url", &url], &run[..]].concat());
    let done = Running::spawn(command.env("LEASEHOLD_URL_FILE", place.file("url"))).done();
    assert!(done.out.contains("job: held by"), "{done:?}");
    assert!(!done.out.contains("URL_FILE"), "{done:?}");
}

#[test]
fn a_wait_that_was_given_a_time_covers_a_server_that_starts_late() {
    let files = Place::local();
    let url = format!("unix://{}", files.file("socket").display());
    let start = |name: &str, words: &[&str]| {
        let log = std::fs::File::create(files.file(name)).expect("a file");
        let words = [&["--url", &url], words].concat();
        let running = Running::spawn(files.leasehold(&words).stderr(log));
        let told = files.read(name);
        assert!(told.contains("; retrying for"), "{told}");
        running
    };
    let waiters = [
        start("1", &["run", "one", "-w", "600", "--", "true"]),
        start("2", &["acquire", "two", "-w", "600", "--lease", "1h"]),
        start("3", &["wait", "three", "-w", "600"]),
    ];
    let socket = files.file("socket");
    let _server = Place::redis_with(&["--unixsocket", socket.to_str().expect("text")]);
    for waiter in waiters {
        assert_eq!(waiter.done().code, 0);
    }
    let nowhere = ["--url", "unix:///nowhere", "wait", "job", "-w", "0.4"];
    let (done, took) = timed(|| files.done(&nowhere));
    assert_eq!(done.code, 69, "{done:?}");
    assert!(took >= Duration::from_millis(400), "{took:?}");
}

/// What keeps a lock from being taken, other than a holder: nobody waits for it to pass.
#[test]
#[expect(clippy::too_many_lines, reason = "a table of cases")]
fn bad_input_ends_at_once_with_its_cause_and_leaves_nothing() {
    let place = Place::redis();
    for command in [
        "ACL SETUSER ann on >hunter2 ~* &* +@all",
        "ACL SETUSER few on >hunter2 ~* &* +@all -evalsha",
        "ACL SETUSER elsewhere on >hunter2 ~app:* ~leasehold:client:* &* +@all",
        "SET text precious",
    ] {
        let reply = place.server().command(command);
        assert_eq!(reply, "+OK\r\n", "{command}");
    }
    let locked = Place::redis_with(&["--requirepass", "sesame"]);
    let scriptless = Place::redis_with(&["--rename-command", "EVALSHA", ""]);
    let reservation = Port::reserve();
    let closed = reservation.number().to_string();
    let replica = Place::redis_with(&["--replicaof", "127.0.0.1", &closed]);
    let full = Place::redis_with(&["--maxmemory", "1", "--maxmemory-policy", "noeviction"]);
    let files = Place::local();
    let tls_port = Port::reserve();
    let (secure, tls) = under_tls(&files, &tls_port, "elsewhere.example", "no");
    let tls = tls.replace("//", "//:hunter2@");
    let ca = files.file("ca.pem");
    let ca = ["--cacert", ca.to_str().expect("text")];
    let port = place.server().port();
    let at = |user: &str| format!("redis://{user}@127.0.0.1:{port}/");
    let on = |place: &Place| format!("redis://127.0.0.1:{}/", place.server().port());

    let table: [(&str, &[&str], &str, i32, &str); 16] = [
        (
            &at("ann:hunter2x"),
            &[],
            "job",
            77,
            "authentication failed: WRONGPASS",
        ),
        (&on(&locked), &[], "job", 77, "requires a password"),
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
        (&on(&scriptless), &[], "job", 78, "disabled command"),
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
    for (url, more, name, code, cause) in table {
        let run = ["run", name, "--", "sh", "-c", "echo > ran; echo ran"];
        let acquire = ["acquire", name, "--lease", "60s"];
        for words in [&run[..], &acquire] {
            let words = [&["--url", url], more, words].concat();
            // Retrying for the outage timeout of 30 s would exceed the hang guard.
            let done = place.done(&words);
            assert_eq!(
                (done.code, done.out.as_str()),
                (code, ""),
                "{url}: {done:?}"
            );
            assert!(done.err.contains(cause), "{url}: {done:?}");
            assert_eq!(done.err.lines().count(), 1, "{url}: {done:?}");
            for secret in ["hunter2", "hun/ter2"] {
                assert!(!done.err.contains(secret), "{url}: {done:?}");
            }
        }
    }
    assert!(!place.file("ran").exists());
    assert_eq!(place.server().command("KEYS *"), "*1\r\n$4\r\ntext\r\n");
    for other in [scriptless, replica, full, secure] {
        assert_eq!(other.server().command("DBSIZE"), ":0\r\n");
    }
}
