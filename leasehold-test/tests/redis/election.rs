//! Leader election on a server: its keys, its permissions, outages and replication.

use std::collections::BTreeMap;
use std::future::pending;
use std::time::Duration;

use leasehold::testing::stats;
use leasehold::{Client, LeaderObserver};
use leasehold_test::proxy::Trigger;
use leasehold_test::{Group, LONG, Proxy, Server, TTL, eventually, long_timeouts, spawn, step};
use tokio::sync::mpsc;

const RECORD: &str = "{x}:leasehold_leader";

/// Waits until the observer reports a leader with `value`, and returns its term.
async fn until_value(observer: &mut LeaderObserver, value: &str) -> leasehold::Token {
    loop {
        let leader = step(value, observer.next()).await.unwrap();
        if let Some(leader) = leader.filter(|leader| leader.value == value) {
            return leader.term;
        }
    }
}

#[tokio::test]
async fn the_leader_record_has_the_documented_format() {
    let server = Server::start().await;
    let client = long_timeouts().connect(&server.url()).await.unwrap();
    let mut messages = server.subscribe("redisson_lock__channel:{x}:leader").await;
    let guard = client.election("x").campaign("a").await.unwrap();
    assert_eq!(messages.next().await, "0");
    let (hold, term) = (guard.hold_id().as_str(), guard.term().to_string());
    let expected = [
        ("hold", hold),
        ("term", &term),
        ("version", "0"),
        ("value", "a"),
    ];
    let expected = expected.map(|(field, value)| (field.to_owned(), value.to_owned()));
    let record: BTreeMap<String, String> = server.query(&["HGETALL", RECORD]).await;
    assert_eq!(record, expected.into());
    assert!((1..=60_000).contains(&server.query::<i64>(&["PTTL", RECORD]).await));
    assert_eq!(
        server.keys().await,
        ["redisson_lock_token:{x}", "x", RECORD]
    );
}

#[tokio::test]
async fn the_documented_acl_supports_elections() {
    let server = Server::start().await;
    let manual = include_str!("../../../leasehold/src/manual/operations.md");
    let line = manual.lines().find(|line| line.starts_with("ACL SETUSER "));
    // Older servers reject this optional rule.
    let user = line
        .unwrap()
        .split(' ')
        .filter(|rule| *rule != "+client|setinfo");
    server.query::<()>(&user.collect::<Vec<_>>()).await;
    let url = format!("redis://locks:change-me@127.0.0.1:{}/", server.port());
    let client = long_timeouts().prefix("app:").connect(&url).await.unwrap();
    let election = client.election("x").ttl(LONG);
    let mut observer = election.observe();
    assert_eq!(observer.next().await.unwrap(), None);
    eventually("both channels are subscribed", async || {
        stats(&client).live == 2
    })
    .await;
    let guard = election.campaign("a").await.unwrap();
    until_value(&mut observer, "a").await;
    guard.set_value("b").await.unwrap();
    until_value(&mut observer, "b").await;
    guard.resign().await.unwrap();
    assert_eq!(
        step("the resignation", observer.next()).await.unwrap(),
        None
    );
}

#[tokio::test]
async fn an_observer_that_may_not_subscribe_polls() {
    let server = Server::start().await;
    server
        .query::<()>(&["ACL", "SETUSER", "default", "resetchannels"])
        .await;
    let client = long_timeouts().connect(&server.url()).await.unwrap();
    let mut observer = client.election("x").observe();
    assert_eq!(observer.next().await.unwrap(), None);
    let _guard = client.election("x").campaign("a").await.unwrap();
    until_value(&mut observer, "a").await;
    assert_eq!(server.channels().await, [""; 0]);
}

#[tokio::test]
async fn run_and_observers_outlast_an_outage() {
    let mut server = Server::start().await;
    let builder = Client::builder().call_timeout(Duration::from_millis(200));
    let client = builder.connect(&server.url()).await.unwrap();
    let election = client
        .election("x")
        .ttl(TTL)
        .outage(Duration::from_millis(200));
    let (mut observer, candidate) = (election.observe(), election.clone());
    let (started, mut leases) = mpsc::unbounded_channel();
    let running = spawn(async move {
        let work = candidate.run("a", async |leadership| {
            started.send(leadership.lease()).unwrap();
            pending::<()>().await;
        });
        work.await
    });
    let first = until_value(&mut observer, "a").await;
    let lease = step("the first term", leases.recv()).await.unwrap();
    server.kill();
    let outage = async {
        step("the loss", lease.lost()).await;
        // Each of these fails after the outage timeout, as the campaigns of `run` do.
        for _ in 0..3 {
            assert!(election.campaign("b").await.unwrap_err().is_retryable());
        }
        server.restart().await;
    };
    let (second, ()) = tokio::join!(until_value(&mut observer, "a"), outage);
    assert!(second > first);
    assert!(!running.is_finished());
    running.abort();
}

#[tokio::test]
async fn run_backs_off_while_the_server_is_out_of_memory() {
    let server = Server::start().await;
    let client = long_timeouts().connect(&server.url()).await.unwrap();
    let proxy = Proxy::start(server.port()).await;
    let rejection = "OOM command not allowed when used memory > 'maxmemory'.";
    for nth in 1..=4 {
        proxy.reject(Trigger::script("mutex_acquire").nth(nth), rejection);
    }
    let candidate = long_timeouts().connect(&proxy.url()).await.unwrap();
    let started = tokio::time::Instant::now();
    let leader = async |_| client.election("x").leader().await.unwrap();
    let leader = candidate.election("x").run("a", leader).await.unwrap();
    assert_eq!(leader.unwrap().value, "a");
    // The delays start at 20 ms and double, and jitter removes at most half of each.
    assert!(started.elapsed() >= Duration::from_millis(150));
}

#[tokio::test]
async fn the_leader_restores_a_lost_value_after_a_reconnect() {
    let server = Server::start().await;
    let client = long_timeouts().connect(&server.url()).await.unwrap();
    let periodic_refresh = tokio::time::Instant::now() + Duration::from_secs(10);
    let guard = client.election("x").ttl(LONG).campaign("a").await.unwrap();
    guard.set_value("b").await.unwrap();
    // A replica that was promoted before the last write reached it has this record.
    server
        .query::<u64>(&["HSET", RECORD, "version", "0", "value", "a"])
        .await;
    let mut observer = client.election("x").observe();
    until_value(&mut observer, "a").await;
    server
        .query::<u64>(&["CLIENT", "KILL", "TYPE", "normal"])
        .await;
    assert_eq!(until_value(&mut observer, "b").await, guard.term());
    assert!(tokio::time::Instant::now() < periodic_refresh);
}

#[tokio::test]
async fn a_new_value_waits_for_replicas() {
    let group = Group::pair().await;
    let [master, replica] = group.servers.as_slice() else {
        panic!("a pair has two servers");
    };
    master.wait_for_replicas(1).await;
    let client = long_timeouts()
        .replicas(1)
        .connect(&master.url())
        .await
        .unwrap();
    let guard = client.election("x").ttl(LONG).campaign("a").await.unwrap();
    let stored = async |server: &Server| server.query::<String>(&["HGET", RECORD, "value"]).await;
    assert_eq!(stored(replica).await, "a");
    replica.pause();
    let mut update = Box::pin(guard.set_value("b"));
    tokio::select! {
        result = &mut update => panic!("the replica is paused, got {result:?}"),
        () = eventually("the client waits for the replica", async || {
            let info: String = master.query(&["INFO", "clients"]).await;
            info.contains("blocked_clients:1") && stored(master).await == "b"
        }) => {}
    }
    replica.resume();
    step("the update", update).await.unwrap();
    assert_eq!(stored(replica).await, "b");
}
