//! `leasehold doctor`: text output, JSON and exit codes.

use std::fs;

use crate::support::{Done, Place, Server, eventually};
use leasehold_test::Port;
use serde_json::Value;

/// Keeps all that it is told.
const SOUND: [&str; 4] = ["--appendonly", "yes", "--appendfsync", "always"];

fn seen(done: &Done) -> Value {
    serde_json::from_str(&done.out).unwrap_or_else(|error| panic!("{error}: {done:?}"))
}

/// How much the finding of that topic matters at the server of that number.
fn severity<'a>(seen: &'a Value, server: usize, topic: &str) -> Option<&'a str> {
    let findings = seen[server]["findings"].as_array().expect("a list");
    let found = findings.iter().find(|finding| finding["topic"] == topic);
    found.and_then(|finding| finding["severity"].as_str())
}

/// The directory is where an append-only file is written.
fn sound(place: &Place, options: &[&str]) -> Server {
    let dir = place.file(&format!("server-{}", options.len()));
    fs::create_dir_all(&dir).expect("a directory");
    let dir = ["--dir", dir.to_str().expect("text")];
    Server::start(&[&SOUND[..], &dir, options].concat())
}

#[test]
fn a_sound_server_gives_0_and_one_line() {
    let place = Place::local();
    let server = sound(&place, &["--maxmemory", "0"]);
    let done = place.done(&["doctor", "--url", &server.url()]);
    assert_eq!((done.code, done.err.as_str()), (0, ""), "{done:?}");
    assert!(done.out.starts_with("127.0.0.1:"), "{done:?}");
    assert!(done.out.ends_with(": no problems found\n"), "{done:?}");
    assert_eq!(done.out.lines().count(), 1);
    let done = place.done(&["doctor", "--json", "--url", &server.url()]);
    let seen = seen(&done);
    assert_eq!(seen[0]["worst"], Value::Null);
    assert_eq!(seen[0]["findings"], Value::Array(vec![]));
    let closed = Port::reserve();
    let url = format!("redis://127.0.0.1:{}", closed.number());
    assert_eq!(place.done(&["doctor", "--url", &url]).code, 69);
}

#[test]
fn an_error_gives_78_and_says_what_cures_it() {
    let place = Place::redis_with(&["--maxmemory", "1gb", "--maxmemory-policy", "volatile-lru"]);
    let done = place.done(&["doctor"]);
    assert_eq!((done.code, done.err.as_str()), (78, ""), "{done:?}");
    let lines: Vec<_> = done.out.lines().collect();
    assert!(lines[1].starts_with("  error: eviction: "), "{done:?}");
    assert!(lines[1].contains("volatile-lru"), "{done:?}");
    assert!(lines[2].starts_with("    impact: "), "{done:?}");
    let fix = "    fix: CONFIG SET maxmemory-policy noeviction";
    assert!(lines[3].starts_with(fix), "{done:?}");
    assert!(done.out.contains("  warning: persistence: "), "{done:?}");
    let done = place.done(&["doctor", "--json"]);
    assert_eq!(done.code, 78);
    let seen = seen(&done);
    assert_eq!(seen[0]["worst"], "error");
    assert_eq!(severity(&seen, 0, "eviction"), Some("error"));
    assert_eq!(severity(&seen, 0, "persistence"), Some("warning"));
}

#[test]
fn a_master_gives_1_for_its_replica_which_gives_78_by_itself() {
    let place = Place::local();
    let master = sound(&place, &["--repl-diskless-sync-delay", "0"]);
    let port = master.port();
    let replica = sound(&place, &["--replicaof", "127.0.0.1", &port]);
    eventually("a replica", || {
        let role = master.command("ROLE");
        role.contains(&replica.port()) && replica.command("ROLE").contains("connected")
    });
    let done = place.done(&["doctor", "--json", "--url", &master.url()]);
    assert_eq!(done.code, 1, "{done:?}");
    let both = seen(&done);
    assert_eq!(severity(&both, 0, "failover"), Some("warning"));
    assert!(
        both[1]["what"]
            .as_str()
            .expect("text")
            .starts_with("replica")
    );
    let done = place.done(&["doctor", "--url", &replica.url()]);
    assert_eq!(done.code, 78, "{done:?}");
    let says = format!("  error: role: the server is a replica of 127.0.0.1:{port}");
    assert!(done.out.contains(&says), "{done:?}");
}

#[test]
fn a_user_with_few_rights_is_told_which_are_missing() {
    let place = Place::redis_with(&SOUND[2..]);
    let server = place.server();
    server.command("ACL SETUSER ann on >hunter2 ~* &* +@all -hget -config");
    let url = format!("redis://ann:hunter2@127.0.0.1:{}", server.port());
    for json in [
        &["doctor", "--url", &url][..],
        &["doctor", "--json", "--url", &url],
    ] {
        let done = place.done(json);
        assert_eq!(done.code, 78, "{done:?}");
        assert!(done.out.contains("ACL SETUSER ann +hget"), "{done:?}");
        assert!(done.out.contains("rejected CONFIG GET"), "{done:?}");
        assert!(!done.out.contains("hunter2"), "{done:?}");
    }
    let wrong = url.replace("hunter2", "hunter3");
    assert_eq!(place.done(&["doctor", "--url", &wrong]).code, 77);
}

#[test]
fn sentinels_and_clusters_are_looked_at_as_a_whole() {
    let place = Place::local();
    let master = sound(&place, &[]);
    let file = place.file("sentinel.conf");
    let watch = format!("sentinel monitor locks 127.0.0.1 {} 1\n", master.port());
    fs::write(&file, watch).expect("a file");
    let sentinel = Server::launch(&|server| server.arg(&file).arg("--sentinel"));
    let url = format!("redis-sentinel://127.0.0.1:{}/locks", sentinel.port());
    let done = place.done(&["doctor", "--json", "--url", &url]);
    assert_eq!(done.code, 1, "{done:?}");
    let group = seen(&done);
    assert_eq!(group[0]["name"], "the sentinels of locks");
    assert_eq!(severity(&group, 0, "sentinels"), Some("warning"));
    assert_eq!(severity(&group, 1, "replicas"), Some("warning"));

    let server = sound(&place, &["--cluster-enabled", "yes"]);
    for slots in [0..8_000, 8_000..16_383] {
        let slots: Vec<_> = slots.map(|slot| slot.to_string()).collect();
        server.command(&format!("CLUSTER ADDSLOTS {}", slots.join(" ")));
    }
    let url = format!("redis-cluster://127.0.0.1:{}", server.port());
    let done = place.done(&["doctor", "--url", &url]);
    assert_eq!(done.code, 78, "{done:?}");
    assert!(done.out.starts_with("the cluster: 1 node,"), "{done:?}");
    let says = "  error: slots: no master is assigned to 1 of 16384 hash slots";
    assert!(done.out.contains(says), "{done:?}");
}

#[test]
fn without_a_server_it_says_whom_the_locks_are_for() {
    let place = Place::local();
    let done = place.done(&["doctor"]);
    assert_eq!(done.code, 0, "{done:?}");
    assert!(done.out.starts_with("this machine: "), "{done:?}");
    assert!(done.out.contains("  note: reach: "), "{done:?}");
    let distributed = ["doctor", "--require-distributed"];
    assert_eq!(place.done(&distributed).code, 64);
}
