//! A value that a server omits is reported as unknown, or read from another reply.

use leasehold::{Examined, Severity, Topic};
use leasehold_test::{DURABLE, Server};

use super::front::{self, Request, error, info_with, reply};
use super::{examine, only, topics};

const RACE: &str = include_str!("../../../../leasehold/src/store/redis/doctor/race.lua");

/// Returns a request whose reply is that of `INFO` without `fields`.
fn info_without(fields: &[&str]) -> Request {
    let remove = |field| format!(":gsub('\\n{field}:[^\\n]*', '')");
    let removals: Vec<_> = fields.iter().map(remove).collect();
    reply(&format!("(redis.call('info'){})", removals.concat()))
}

/// Examines `server` with a replacement for `INFO` and for `ROLE`, and without `settings`.
async fn examine_with(
    server: &Server,
    info: Request,
    role: Option<Request>,
    settings: &'static [&str],
) -> Vec<Examined> {
    let front = front::start(server, move |args| match args {
        ["INFO"] => Some(info.clone()),
        ["ROLE"] => role.clone(),
        ["CONFIG", "GET", name] if settings.contains(name) => Some(reply("{}")),
        _ => None,
    });
    examine(&front.await.url()).await
}

#[track_caller]
fn assert_unknown(all: &[Examined], value: &str) {
    let finding = only(&all[..1], Topic::Unseen);
    assert_eq!(finding.severity, Severity::Note);
    assert!(finding.seen.contains(value), "{value}: {finding:?}");
}

#[tokio::test]
async fn each_omitted_value_is_reported_as_unknown() {
    let server = Server::start_with(&[&DURABLE[..], &["--maxmemory", "1gb"]].concat()).await;
    let cases: [(&[&str], &[&str], &str); 8] = [
        (&["aof_enabled"], &["appendonly"], "appendonly"),
        (&[], &["appendfsync"], "appendfsync"),
        (
            &["maxmemory_policy"],
            &["maxmemory-policy"],
            "maxmemory-policy",
        ),
        (&["maxmemory"], &["maxmemory"], "memory usage"),
        (&["used_memory"], &[], "memory usage"),
        (&["maxclients"], &[], "connection usage"),
        (&["connected_clients"], &[], "connection usage"),
        (&["cluster_enabled"], &[], "cluster mode"),
    ];
    for (fields, settings, value) in cases {
        let all = examine_with(&server, info_without(fields), None, settings).await;
        let mut expected = vec![(Severity::Note, Topic::Unseen)];
        // The server may then lose its locks in a restart.
        if value.starts_with("append") {
            expected.push(super::ADVICE);
        }
        assert_eq!(topics(&all), expected, "{value}");
        assert_unknown(&all, value);
    }
}

#[tokio::test]
async fn persistence_is_read_from_the_setting_if_info_omits_it() {
    let info = info_without(&["aof_enabled"]);
    let all = examine_with(&Server::start().await, info.clone(), None, &[]).await;
    let expected = [(Severity::Warning, Topic::Persistence), super::ADVICE];
    assert_eq!(topics(&all), expected);
    let all = examine_with(&Server::start_with(&DURABLE).await, info, None, &[]).await;
    assert_eq!(topics(&all), []);
}

#[tokio::test]
async fn omitted_replication_values_are_reported_as_unknown() {
    let server = Server::start_with(&DURABLE).await;
    let replica = Server::start_with(&DURABLE).await;
    let master = format!(
        "{{'master', 0, {{{{'127.0.0.1', '{}', '0'}}}}}}",
        replica.port()
    );
    let cases: [(Request, &[&str], &str); 5] = [
        (error("ERR unknown command"), &["role"], "role"),
        (reply("{'master'}"), &["connected_slaves"], "replicas"),
        (reply(&master), &[], "replication lag"),
        (
            reply(&master),
            &["second_repl_offset"],
            "min-replicas-to-write",
        ),
        (
            reply("{'slave', '127.0.0.1', 1}"),
            &[],
            "link to the master",
        ),
    ];
    for (role, fields, value) in cases {
        let settings = &["min-replicas-to-write"];
        let all = examine_with(&server, info_without(fields), Some(role), settings).await;
        assert_unknown(&all, value);
    }
}

/// Dragonfly omits the offset, lists replicas that are still syncing, and counts lag in records.
#[tokio::test]
async fn the_replicas_of_dragonfly_are_read_from_role() {
    let server = Server::start_with(&DURABLE).await;
    let replica = Server::start_with(&DURABLE).await;
    let port = replica.port();
    for state in ["online", "stable_sync"] {
        let replicas = format!("{{'127.0.0.1', '{port}', '{state}'}}, {{'::1', '1', 'full_sync'}}");
        let role = reply(&format!("{{'master', {{{replicas}}}}}"));
        let info = info_with(&format!(
            "dragonfly_version:df-v1.30.0\r\n\
             slave0:ip=127.0.0.1,port={port},state={state},lag=500\r\n\
             slave1:ip=::1,port=1,state=full_sync,lag=0\r\n"
        ));
        let all = examine_with(&server, info, Some(role), &[]).await;
        assert_eq!(all.len(), 2, "{all:#?}");
        let mut findings = all[0].findings.iter();
        assert!(findings.any(|it| it.seen.contains("has 1 replica,")));
        assert!(only(&all, Topic::Replicas).seen.contains("full_sync"));
        assert_unknown(&all, "replication lag");
    }
}

#[tokio::test]
async fn a_rejected_quorum_check_is_reported_as_unknown() {
    let master = Server::start_with(&DURABLE).await;
    let sentinel = Server::start_with(&["--sentinel"]).await;
    let port = master.port().to_string();
    let monitor = ["SENTINEL", "MONITOR", "locks", "127.0.0.1", &port, "1"];
    sentinel.query::<()>(&monitor).await;
    let front = front::start(&sentinel, |args| {
        let is_check = args.starts_with(&["SENTINEL", "CKQUORUM"]);
        is_check.then(|| vec!["UNKNOWN".to_owned()])
    })
    .await;
    let url = front.url().replace("redis:", "redis-sentinel:") + "locks";
    assert_unknown(&examine(&url).await, "quorum");
}

/// A sharding proxy may send `SCRIPT LOAD` to another shard than the call.
#[tokio::test]
async fn atomicity_is_checked_even_if_loading_a_script_has_no_effect() {
    let server = Server::start_with(&DURABLE).await;
    let front = front::start(&server, |args| {
        (args == ["SCRIPT", "LOAD", RACE]).then(|| reply("'loaded'"))
    });
    assert_eq!(topics(&examine(&front.await.url()).await), []);
}
