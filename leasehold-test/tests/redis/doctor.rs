//! `examine` reports unsafe configurations with a working fix, and nothing on a healthy server.

mod fixes;
mod front;
mod live;
mod repairs;
mod services;
mod tls;
mod unknown;

use std::fs;
use std::os::unix::fs::PermissionsExt;

use leasehold::{Client, Error, Examined, Finding, Refusal, Severity, Topic};
use leasehold_test::server::query;
use leasehold_test::{Cluster, DURABLE, Group, NO_SYNC_DELAY, Port, Server, WAIT, eventually};

async fn examine(url: &str) -> Vec<Examined> {
    let all = Client::builder().examine(url).await.unwrap();
    fixes::assert_priced(&all);
    all
}

/// Returns the finding for `topic` on `server`.
fn find_finding<'a>(all: &'a [Examined], server: &Server, topic: Topic) -> Option<&'a Finding> {
    let end = format!(":{}", server.port());
    let server = all.iter().find(|one| one.name.ends_with(&end));
    let server = server.unwrap_or_else(|| panic!("{end} was not examined: {all:#?}"));
    let mut findings = server.findings.iter();
    findings.find(|finding| finding.topic == topic)
}

fn severity(all: &[Examined], server: &Server, topic: Topic) -> Option<Severity> {
    find_finding(all, server, topic).map(|finding| finding.severity)
}

/// Returns the only finding for `topic`.
#[track_caller]
fn only(all: &[Examined], topic: Topic) -> &Finding {
    let findings = all.iter().flat_map(|server| &server.findings);
    let found: Vec<_> = findings.filter(|finding| finding.topic == topic).collect();
    assert_eq!(found.len(), 1, "{topic}: {all:#?}");
    found[0]
}

fn topics(all: &[Examined]) -> Vec<(Severity, Topic)> {
    // The test's output then shows the messages if an assertion fails.
    eprintln!("{all:#?}");
    let findings = all.iter().flat_map(|server| &server.findings);
    findings.map(|it| (it.severity, it.topic)).collect()
}

/// A note that says what the protection covers, or advises a setting for it.
const ADVICE: (Severity, Topic) = (Severity::Note, Topic::Failover);

#[track_caller]
fn assert_fix(finding: &Finding, expected: &str) {
    let fix = finding.cure.as_deref().unwrap_or_default();
    assert!(fix.contains(expected), "{finding:?}");
}

/// Runs the first command of a fix of the form `CONFIG SET name value, …`.
async fn apply_fix(server: &Server, finding: &Finding) {
    server.query::<()>(&fixes::commands(finding)[0]).await;
}

#[tokio::test]
async fn a_healthy_server_has_no_findings_and_is_not_modified() {
    let server = Server::start_with(&DURABLE).await;
    server.query::<()>(&["FLUSHALL"]).await;
    let before: u64 = server.query(&["LASTSAVE"]).await;
    let all = examine(&server.url()).await;
    assert_eq!(all.len(), 1, "{all:#?}");
    assert_eq!(all[0].findings, vec![]);
    assert!(all[0].what.starts_with("master, "), "{}", all[0].what);
    let client = Client::connect(&server.url()).await.unwrap();
    assert_eq!(client.examine().await.unwrap(), all);
    client.close().await;
    let again = tokio::task::spawn_blocking(move || {
        let url = server.url();
        let found = leasehold::blocking::Client::builder().examine(&url);
        (found, server)
    });
    let (again, server) = again.await.unwrap();
    assert_eq!(again.unwrap(), all);
    assert_eq!(server.query::<Vec<String>>(&["KEYS", "*"]).await, [""; 0]);
    assert_eq!(server.query::<u64>(&["LASTSAVE"]).await, before);
}

#[tokio::test]
async fn an_unsafe_eviction_policy_is_reported_with_a_working_fix() {
    let policy = ["--maxmemory-policy", "volatile-lru"];
    let server = Server::start_with(&[&DURABLE[..], &policy].concat()).await;
    let all = examine(&server.url()).await;
    assert_eq!(
        severity(&all, &server, Topic::Eviction),
        Some(Severity::Note)
    );
    for policy in ["volatile-ttl", "allkeys-random", "volatile-lru"] {
        for (setting, value) in [("maxmemory", "1gb"), ("maxmemory-policy", policy)] {
            let set = ["CONFIG", "SET", setting, value];
            server.query::<()>(&set).await;
        }
        let all = examine(&server.url()).await;
        let finding = find_finding(&all, &server, Topic::Eviction).unwrap();
        assert_eq!(finding.severity, Severity::Error);
        assert!(finding.seen.contains(policy), "{finding:?}");
        apply_fix(&server, finding).await;
        let all = examine(&server.url()).await;
        assert_eq!(all[0].findings, vec![]);
    }
}

#[tokio::test]
async fn weak_persistence_is_reported() {
    let server = Server::start().await;
    let persistence = async || {
        let all = examine(&server.url()).await;
        let finding = find_finding(&all, &server, Topic::Persistence);
        finding.map(|finding| (finding.severity, finding.seen.clone()))
    };
    let (severity, seen) = persistence().await.unwrap();
    assert_eq!(severity, Severity::Warning);
    assert!(seen.contains("persistence is disabled"), "{seen}");
    server
        .query::<()>(&["CONFIG", "SET", "save", "3600 1"])
        .await;
    let (severity, seen) = persistence().await.unwrap();
    assert_eq!(severity, Severity::Warning);
    assert!(seen.contains("snapshots"), "{seen}");
    let all = examine(&server.url()).await;
    apply_fix(
        &server,
        find_finding(&all, &server, Topic::Persistence).unwrap(),
    )
    .await;
    assert_eq!(persistence().await.unwrap().0, Severity::Note);
    let all = examine(&server.url()).await;
    apply_fix(
        &server,
        find_finding(&all, &server, Topic::Persistence).unwrap(),
    )
    .await;
    assert_eq!(persistence().await, None);
}

#[tokio::test]
async fn exhausted_or_nearly_exhausted_memory_is_reported() {
    let server = Server::start_with(&DURABLE).await;
    let used: String = server.query(&["INFO", "memory"]).await;
    let used = used
        .lines()
        .find_map(|line| line.strip_prefix("used_memory:"));
    let used: u64 = used.unwrap().parse().unwrap();
    for (limit, topic, severity) in [
        (used / 2, Topic::Writes, Severity::Error),
        (used * 21 / 20, Topic::Memory, Severity::Warning),
    ] {
        let limit = limit.to_string();
        let set = ["CONFIG", "SET", "maxmemory", &limit];
        server.query::<()>(&set).await;
        let all = examine(&server.url()).await;
        let found = find_finding(&all, &server, topic);
        assert_eq!(found.map(|it| it.severity), Some(severity), "{all:#?}");
    }
}

#[tokio::test]
async fn a_replica_is_examined_through_its_master_and_through_its_own_url() {
    let master = Server::start_with(&[&DURABLE[..], &NO_SYNC_DELAY].concat()).await;
    let port = master.port().to_string();
    let of = ["--replicaof", "127.0.0.1", &port];
    let replica = Server::start_with(&[&DURABLE[..], &of].concat()).await;
    eventually("the replica is in sync", async || {
        let info: String = master.query(&["INFO", "replication"]).await;
        let link: String = replica.query(&["INFO", "replication"]).await;
        info.contains("state=online") && link.contains("master_link_status:up")
    })
    .await;

    let all = examine(&master.url()).await;
    let finding = find_finding(&all, &master, Topic::Failover).unwrap();
    assert_eq!(finding.severity, Severity::Warning);
    assert_fix(finding, "add a second replica");
    let set = ["CONFIG", "SET", "min-replicas-to-write", "1"];
    master.query::<()>(&set).await;
    assert!(all[1].what.starts_with("replica, "), "{all:#?}");
    let all = examine(&master.url()).await;
    assert_eq!(
        severity(&all, &master, Topic::Failover),
        Some(Severity::Note)
    );
    let finding = find_finding(&all, &master, Topic::Replicas).unwrap();
    assert_fix(finding, "add a spare replica");
    assert_eq!(
        all[1].findings,
        vec![],
        "the replica is in sync and durable"
    );

    let alone = replica.url();
    assert!(Client::connect(&alone).await.is_err());
    let all = examine(&alone).await;
    let finding = find_finding(&all, &replica, Topic::Role).unwrap();
    assert_eq!(finding.severity, Severity::Error);
    assert!(finding.cure.as_ref().unwrap().contains(&port));
    // A replica is acceptable if the URL also lists its master.
    let both = format!("redis://127.0.0.1:{},127.0.0.1:{port}", replica.port());
    assert_eq!(severity(&examine(&both).await, &replica, Topic::Role), None);

    replica.pause();
    let both = Client::builder().connect_timeout(WAIT);
    let all = both.examine(&master.url()).await.unwrap();
    assert_eq!(severity(&all, &replica, Topic::Reach), Some(Severity::Note));
    let finding = find_finding(&all, &replica, Topic::Reach).unwrap();
    assert_fix(finding, "`map_addresses`");
    replica.resume();
    replica.query::<()>(&["REPLICAOF", "NO", "ONE"]).await;
    let both = format!("redis://127.0.0.1:{},127.0.0.1:{port}", replica.port());
    let all = examine(&both).await;
    for server in [&master, &replica] {
        assert_eq!(severity(&all, server, Topic::Role), Some(Severity::Error));
    }
}

#[tokio::test]
async fn a_missing_command_is_reported() {
    let (warning, error) = (Severity::Warning, Severity::Error);
    let cases: [(&[&str], &[_]); 2] = [
        (&["GETEX"], &[(warning, Topic::Commands)]),
        (
            &["EVALSHA", "EVAL"],
            &[
                (error, Topic::Commands),
                (error, Topic::Locking),
                (Severity::Note, Topic::Unseen),
            ],
        ),
    ];
    for (commands, expected) in cases {
        let rename = commands
            .iter()
            .flat_map(|name| ["--rename-command", name, ""]);
        let args: Vec<_> = DURABLE.into_iter().chain(rename).collect();
        let all = examine(&Server::start_with(&args).await.url()).await;
        assert_eq!(topics(&all), expected);
        assert!(all[0].findings[0].seen.contains(commands[0]), "{all:#?}");
    }
}

#[tokio::test]
async fn each_missing_acl_rule_is_reported() {
    let server = Server::start_with(&DURABLE).await;
    let mut raw = server.connection().await;
    let manual = include_str!("../../../leasehold/src/manual/operations.md");
    let line = manual.lines().find(|line| line.starts_with("ACL SETUSER "));
    // Old servers lack this subcommand, and the client works without it.
    let line = line.unwrap().replace(" +client|setinfo", "");
    let user: Vec<_> = line.split(' ').collect();
    let examine = async || {
        let url = format!("redis://locks:change-me@127.0.0.1:{}/", server.port());
        let client = Client::builder().prefix("app:");
        client.examine(&url).await.unwrap()
    };
    query::<()>(&mut raw, &user).await;
    let all = examine().await;
    let topics: Vec<_> = all[0].findings.iter().map(|it| it.topic).collect();
    assert_eq!(topics, [Topic::Unseen, Topic::Failover], "{all:#?}");
    assert!(!format!("{all:?}").contains("change-me"));

    let is_rule = |word: &&&str| word.starts_with(['+', '~', '&']);
    let rules: Vec<_> = user.iter().filter(is_rule).collect();
    assert!(rules.len() > 50, "{rules:?}");
    for missing in rules {
        // Only a non-default database needs `SELECT`, and a wider pattern covers this channel.
        let covered = ["+select", "&redisson_lock__channel:{app:*}:*"];
        if covered.contains(missing) {
            continue;
        }
        let less = user.iter().filter(|word| *word != missing);
        let less: Vec<_> = [&user[..3], &["reset"]]
            .concat()
            .into_iter()
            .chain(less.skip(3).copied())
            .collect();
        query::<()>(&mut raw, &less).await;
        let all = examine().await;
        fixes::assert_priced(&all);
        let begin = missing.trim_end_matches(['*', '}']);
        let names = |finding: &&Finding| {
            let cure = finding.cure.as_deref().unwrap_or_default();
            finding.topic == Topic::Rights && cure.contains(begin)
        };
        let finding = all[0].findings.iter().find(names);
        let finding = finding.unwrap_or_else(|| panic!("without {missing}: {all:#?}"));
        // The suggested fix is a valid command.
        let cure = &fixes::commands(finding)[0];
        let cure = [&["ACL", "SETUSER", "locks"], &cure[3..]].concat();
        query::<()>(&mut raw, &cure).await;
        let after = examine().await;
        assert!(!after[0].findings.contains(finding), "{finding:?}");
    }
    assert_eq!(server.keys().await, [""; 0]);
}

#[tokio::test]
async fn a_user_restricted_to_a_prefix_is_advised_to_set_it() {
    let server = Server::start_with(&DURABLE).await;
    let acl = ["ACL", "SETUSER", "app", "on", ">secret", "~app:*", "+@all"];
    server.query::<()>(&acl).await;
    let all = examine(&format!("redis://app:secret@127.0.0.1:{}", server.port())).await;
    let finding = find_finding(&all, &server, Topic::Rights).unwrap();
    assert_eq!(finding.seen, r#"ACL user "app" lacks ~*"#);
    assert_fix(finding, "`prefix`");
}

#[tokio::test]
async fn unreachable_sentinels_and_a_lost_quorum_are_reported() {
    let mut group = Group::start_with(&DURABLE, &[]).await;
    let all = examine(&group.url()).await;
    assert_eq!(all.len(), 4, "the sentinels, and three servers: {all:#?}");
    assert_eq!(
        topics(&all[..1]),
        [(Severity::Note, Topic::Failover), ADVICE]
    );
    assert_eq!(
        severity(&all, &group.servers[0], Topic::Failover),
        Some(Severity::Note)
    );
    let closed = Port::reserve();
    let one = group.url().replace(
        &format!(":{},", group.sentinels[0].port()),
        &format!(":{},", closed.number()),
    );
    assert_eq!(examine(&one).await[0].worst(), Some(Severity::Warning));

    group.sentinels[1].kill();
    group.sentinels[2].kill();
    // Only now, so that the sentinel does not report a slow peer as down in the checks above.
    let detect = ["SENTINEL", "SET", "locks", "down-after-milliseconds", "500"];
    group.sentinels[0].query::<()>(&detect).await;
    eventually("the sentinels have lost their quorum", async || {
        let all = examine(&group.url()).await;
        let findings = all[0].findings.iter();
        let mut seen = findings.filter(|finding| finding.topic == Topic::Sentinels);
        seen.any(|finding| finding.seen.contains("NOQUORUM"))
    })
    .await;

    let sentinel = &group.sentinels[0];
    let all = examine(&sentinel.url()).await;
    let finding = find_finding(&all, sentinel, Topic::Role).unwrap();
    assert_fix(finding, "redis-sentinel://");

    let unknown = group.url().replace("/locks", "/other");
    let error = Client::builder().examine(&unknown).await;
    assert!(matches!(error, Err(Error::Config(_))));
}

#[tokio::test]
async fn unassigned_slots_and_masters_without_a_replica_are_reported() {
    let mut cluster = Cluster::start_with(3, &DURABLE).await;
    let all = examine(&cluster.url()).await;
    assert_eq!(all.len(), 7, "the cluster, and six servers: {all:#?}");
    let expected = |finding: &Finding| {
        // Sharded pub/sub requires Redis 7.0.
        [Topic::Failover, Topic::Announcements].contains(&finding.topic)
    };
    let mut findings = all.iter().flat_map(|server| &server.findings);
    assert!(findings.all(expected), "{all:#?}");

    let plain = format!("redis://127.0.0.1:{}", cluster.servers[0].port());
    let all = examine(&plain).await;
    let role = severity(&all, &cluster.servers[0], Topic::Role);
    assert_eq!(role, Some(Severity::Warning), "the client finds the others");

    for server in &cluster.servers {
        server.query::<()>(&["CLUSTER", "DELSLOTS", "7"]).await;
    }
    cluster.servers[4].kill();
    eventually("both problems are reported", async || {
        let all = examine(&cluster.url()).await;
        let slots = all[0].findings.iter().find(|it| it.topic == Topic::Slots);
        slots.is_some_and(|it| it.severity == Severity::Error)
            && severity(&all, &cluster.servers[4], Topic::Reach) == Some(Severity::Warning)
            && severity(&all, &cluster.servers[1], Topic::Replicas) == Some(Severity::Warning)
    })
    .await;
}

#[tokio::test]
async fn examine_fails_if_it_cannot_connect() {
    let server = Server::start_with(&["--requirepass", "hunter2"]).await;
    let examine = async |url: &str| Client::builder().examine(url).await;
    let error = examine(&server.url()).await.unwrap_err();
    assert!(
        matches!(error, Error::Refused(Refusal::Auth(_))),
        "{error:?}"
    );
    let known = format!("redis://:hunter2@127.0.0.1:{}/", server.port());
    let all = examine(&known).await.unwrap();
    assert!(!format!("{all:?}").contains("hunter2"));
    let closed = Port::reserve();
    let url = format!("redis://127.0.0.1:{}/", closed.number());
    let error = examine(&url).await.unwrap_err();
    assert!(matches!(error, Error::Unavailable { .. }), "{error:?}");
    let http = url.replace("redis:", "http:");
    assert!(matches!(examine(&http).await, Err(Error::Config(_))));
}

#[tokio::test]
async fn local_and_memory_stores_report_their_scope() {
    let owner_only = fs::Permissions::from_mode(0o700);
    let dir = tempfile::Builder::new().permissions(owner_only).tempdir();
    let dir = dir.unwrap();
    let here = examine(&format!("local:{}", dir.path().display())).await;
    let inside = Client::memory().examine().await.unwrap();
    for (all, name) in [(here, "this machine"), (inside, "this process")] {
        assert_eq!(all[0].name, name);
        assert_eq!(all[0].worst(), Some(Severity::Note));
        assert_eq!(all[0].findings[0].topic, Topic::Reach);
    }
}

#[tokio::test]
async fn sentinels_agree_if_they_name_one_master_in_different_ways() {
    let master = Server::start_with(&DURABLE).await;
    let (mut sentinels, mut addresses) = (vec![], vec![]);
    for host in ["127.0.0.1", "localhost"] {
        let sentinel = Server::start_with(&["--sentinel"]).await;
        for setting in ["resolve-hostnames", "announce-hostnames"] {
            let command = ["SENTINEL", "CONFIG", "SET", setting, "yes"];
            sentinel.query::<()>(&command).await;
        }
        let port = master.port().to_string();
        let monitor = ["SENTINEL", "MONITOR", "locks", host, &port, "1"];
        sentinel.query::<()>(&monitor).await;
        addresses.push(format!("127.0.0.1:{}", sentinel.port()));
        sentinels.push(sentinel);
    }
    let url = format!("redis-sentinel://{}/locks", addresses.join(","));
    eventually("the sentinels to reach the master", async || {
        let topics = topics(&examine(&url).await);
        !topics.contains(&(Severity::Error, Topic::Sentinels))
    })
    .await;
}
