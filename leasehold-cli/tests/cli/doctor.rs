//! `leasehold doctor`: text output, JSON and exit codes.

use std::fs;

use crate::support::{Fixture, ProcessOutput, Server, eventually};
use leasehold_test::Port;
use serde_json::Value;

/// Server options that fsync every write.
const DURABLE: [&str; 4] = ["--appendonly", "yes", "--appendfsync", "always"];

fn parse_json(result: &ProcessOutput) -> Value {
    serde_json::from_str(&result.stdout).unwrap_or_else(|error| panic!("{error}: {result:?}"))
}

/// Returns the severity of the finding about `topic` for the server at index `server`.
fn severity<'a>(report: &'a Value, server: usize, topic: &str) -> Option<&'a str> {
    let findings = report[server]["findings"].as_array().expect("not an array");
    let found = findings.iter().find(|finding| finding["topic"] == topic);
    found.and_then(|finding| finding["severity"].as_str())
}

/// Starts a durable server, with its append-only file in the fixture's directory.
fn start_durable(fixture: &Fixture, options: &[&str]) -> Server {
    let dir = fixture.file(&format!("server-{}", options.len()));
    fs::create_dir_all(&dir).expect("cannot create a directory");
    let dir = ["--dir", dir.to_str().expect("not a UTF-8 string")];
    Server::start(&[&DURABLE[..], &dir, options].concat())
}

#[test]
fn a_healthy_server_exits_with_0_and_prints_one_line() {
    let fixture = Fixture::local();
    let server = start_durable(&fixture, &["--maxmemory", "0"]);
    let result = fixture.exec(&["doctor", "--url", &server.url()]);
    assert_eq!((result.code, result.stderr.as_str()), (0, ""), "{result:?}");
    assert!(result.stdout.starts_with("127.0.0.1:"), "{result:?}");
    assert!(
        result.stdout.ends_with(": no problems found\n"),
        "{result:?}"
    );
    assert_eq!(result.stdout.lines().count(), 1);
    let result = fixture.exec(&["doctor", "--json", "--url", &server.url()]);
    let report = parse_json(&result);
    assert_eq!(report[0]["worst"], Value::Null);
    assert_eq!(report[0]["findings"], Value::Array(vec![]));
    let closed = Port::reserve();
    let url = format!("redis://127.0.0.1:{}", closed.number());
    assert_eq!(fixture.exec(&["doctor", "--url", &url]).code, 69);
}

#[test]
fn an_error_exits_with_78_and_suggests_a_fix() {
    let fixture =
        Fixture::redis_with(&["--maxmemory", "1gb", "--maxmemory-policy", "volatile-lru"]);
    let result = fixture.exec(&["doctor"]);
    assert_eq!(
        (result.code, result.stderr.as_str()),
        (78, ""),
        "{result:?}"
    );
    let lines: Vec<_> = result.stdout.lines().collect();
    assert!(lines[1].starts_with("  error: eviction: "), "{result:?}");
    assert!(lines[1].contains("volatile-lru"), "{result:?}");
    assert!(lines[2].starts_with("    impact: "), "{result:?}");
    let fix = "    fix: CONFIG SET maxmemory-policy noeviction";
    assert!(lines[3].starts_with(fix), "{result:?}");
    assert!(
        result.stdout.contains("  warning: persistence: "),
        "{result:?}"
    );
    let result = fixture.exec(&["doctor", "--json"]);
    assert_eq!(result.code, 78);
    let report = parse_json(&result);
    assert_eq!(report[0]["worst"], "error");
    assert_eq!(severity(&report, 0, "eviction"), Some("error"));
    assert_eq!(severity(&report, 0, "persistence"), Some("warning"));
}

#[test]
fn a_replicated_master_is_a_warning_and_a_replica_is_an_error() {
    let fixture = Fixture::local();
    let master = start_durable(&fixture, &["--repl-diskless-sync-delay", "0"]);
    let port = master.port();
    let replica = start_durable(&fixture, &["--replicaof", "127.0.0.1", &port]);
    eventually("a replica", || {
        let role = master.command("ROLE");
        role.contains(&replica.port()) && replica.command("ROLE").contains("connected")
    });
    let result = fixture.exec(&["doctor", "--json", "--url", &master.url()]);
    assert_eq!(result.code, 1, "{result:?}");
    let both = parse_json(&result);
    assert_eq!(severity(&both, 0, "failover"), Some("warning"));
    assert!(
        both[1]["what"]
            .as_str()
            .expect("not a UTF-8 string")
            .starts_with("replica")
    );
    let result = fixture.exec(&["doctor", "--url", &replica.url()]);
    assert_eq!(result.code, 78, "{result:?}");
    let expected = format!("  error: role: the server is a replica of 127.0.0.1:{port}");
    assert!(result.stdout.contains(&expected), "{result:?}");
}

#[test]
fn a_shared_finding_is_printed_once_and_a_summary_lists_each_problem() {
    let fixture = Fixture::redis_with(&["--repl-diskless-sync-delay", "0"]);
    let port = fixture.server().port();
    let dir = fixture.file("");
    let role = [
        "--dir",
        dir.to_str().unwrap(),
        "--replicaof",
        "127.0.0.1",
        &port,
    ];
    let eviction = ["--maxmemory", "1gb", "--maxmemory-policy", "volatile-lru"];
    let replica = Server::start(&[&role[..], &eviction].concat());
    eventually("a replica", || {
        let role = fixture.server().command("ROLE");
        role.contains(&replica.port()) && replica.command("ROLE").contains("connected")
    });
    let text = fixture.exec(&["doctor"]).stdout;
    let (details, summary) = text.split_once("summary:\n").expect("no summary");
    let both = format!("127.0.0.1:{port}, 127.0.0.1:{}", replica.port());
    assert_eq!(details.matches("warning: persistence").count(), 1, "{text}");
    assert!(details.contains(&format!("servers: {both}\n")), "{text}");
    assert!(details.contains("has 1 finding listed above\n"), "{text}");

    let report = parse_json(&fixture.exec(&["doctor", "--json"]));
    assert_eq!(severity(&report, 1, "persistence"), Some("warning"));
    let line_about = |topic| summary.lines().find(|line| line.contains(topic)).unwrap();
    assert_eq!(summary.lines().count(), 3, "{text}");
    assert!(line_about("persistence: ").ends_with(&format!("[{both}]")));
    assert!(line_about("failover: ").ends_with(&format!("[127.0.0.1:{port}]")));
    assert!(line_about("eviction: ").ends_with(&format!(":{}]", replica.port())));
}

#[test]
fn the_summary_names_a_skipped_check() {
    let fixture = Fixture::redis();
    fixture.server().command("ACL SETUSER default -config");
    let text = fixture.exec(&["doctor"]).stdout;
    let (_, summary) = text.split_once("summary:").expect(&text);
    assert!(summary.contains("  note: unseen: "), "{text}");
}

#[test]
fn the_summary_names_settings_that_do_not_suit_the_grace() {
    let fixture = Fixture::redis();
    let url = fixture.server().url();
    for (query, expected) in [
        ("?failover_grace=10s", "so locks with that TTL fail"),
        ("", "but these settings lack it"),
    ] {
        let text = fixture
            .exec(&["doctor", "--url", &format!("{url}{query}")])
            .stdout;
        let (_, summary) = text.split_once("summary:").expect(&text);
        assert!(summary.contains(expected), "{text}");
    }
}

#[test]
fn missing_acl_permissions_are_listed() {
    let fixture = Fixture::redis_with(&DURABLE[2..]);
    let server = fixture.server();
    server.command("ACL SETUSER ann on >hunter2 ~* &* +@all -hget -config");
    let url = format!("redis://ann:hunter2@127.0.0.1:{}", server.port());
    for args in [
        &["doctor", "--url", &url][..],
        &["doctor", "--json", "--url", &url],
    ] {
        let result = fixture.exec(args);
        assert_eq!(result.code, 78, "{result:?}");
        assert!(
            result.stdout.contains("ACL SETUSER ann +hget"),
            "{result:?}"
        );
        assert!(result.stdout.contains("rejected CONFIG GET"), "{result:?}");
        assert!(!result.stdout.contains("hunter2"), "{result:?}");
    }
    let wrong = url.replace("hunter2", "hunter3");
    assert_eq!(fixture.exec(&["doctor", "--url", &wrong]).code, 77);
}

#[test]
fn the_live_check_reports_the_step_that_fails() {
    let fixture = Fixture::local();
    let server = start_durable(&fixture, &[]);
    let doctor = || fixture.exec(&["doctor", "--json", "--url", &server.url()]);
    server.command("ACL SETUSER default -publish");
    let result = doctor();
    assert_eq!(result.code, 1, "{result:?}");
    let report = parse_json(&result);
    assert_eq!(severity(&report, 0, "announcements"), Some("warning"));
    server.command("ACL SETUSER default -hset");
    let result = doctor();
    assert_eq!(result.code, 78, "{result:?}");
    assert_eq!(severity(&parse_json(&result), 0, "locking"), Some("error"));
    let step = "acquiring a scratch lock failed: permission denied";
    assert!(result.stdout.contains(step), "{result:?}");
}

#[test]
fn sentinel_and_cluster_deployments_get_their_own_report() {
    let fixture = Fixture::local();
    let master = start_durable(&fixture, &[]);
    let file = fixture.file("sentinel.conf");
    let config = format!("sentinel monitor locks 127.0.0.1 {} 1\n", master.port());
    fs::write(&file, config).expect("file operation failed");
    let sentinel = Server::launch(&|server| server.arg(&file).arg("--sentinel"));
    let url = format!("redis-sentinel://127.0.0.1:{}/locks", sentinel.port());
    let result = fixture.exec(&["doctor", "--json", "--url", &url]);
    assert_eq!(result.code, 1, "{result:?}");
    let group = parse_json(&result);
    assert_eq!(group[0]["name"], "the sentinels of locks");
    assert_eq!(severity(&group, 0, "sentinels"), Some("warning"));
    assert_eq!(severity(&group, 1, "replicas"), Some("warning"));

    let server = start_durable(&fixture, &["--cluster-enabled", "yes"]);
    for slots in [0..8_000, 8_000..16_383] {
        let slots: Vec<_> = slots.map(|slot| slot.to_string()).collect();
        server.command(&format!("CLUSTER ADDSLOTS {}", slots.join(" ")));
    }
    let url = format!("redis-cluster://127.0.0.1:{}", server.port());
    let result = fixture.exec(&["doctor", "--url", &url]);
    assert_eq!(result.code, 78, "{result:?}");
    assert!(
        result.stdout.starts_with("the cluster: 1 node,"),
        "{result:?}"
    );
    let expected = "  error: slots: no master is assigned to 1 of 16384 hash slots";
    assert!(result.stdout.contains(expected), "{result:?}");
}

#[test]
fn the_local_store_gets_a_note_about_its_scope() {
    let fixture = Fixture::local();
    let result = fixture.exec(&["doctor"]);
    assert_eq!(result.code, 0, "{result:?}");
    assert!(result.stdout.starts_with("this machine: "), "{result:?}");
    assert!(result.stdout.contains("  note: reach: "), "{result:?}");
    let distributed = ["doctor", "--require-distributed"];
    assert_eq!(fixture.exec(&distributed).code, 64);
}
