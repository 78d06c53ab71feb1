//! Servers with skewed clocks. Needs a server that runs under libfaketime; see `./check faults`.

use leasehold::{Client, Severity, Topic};
use leasehold_test::{Server, eventually};

/// Returns the clock warning for each server, if any.
async fn clock_warnings(url: &str) -> Vec<Option<String>> {
    let all = Client::builder().examine(url).await.unwrap();
    let clock = |server: &leasehold::Examined| {
        let mut findings = server.findings.iter();
        let found = findings.find(|finding| finding.topic == Topic::Clock)?;
        assert_eq!(found.severity, Severity::Warning);
        Some(found.seen.clone())
    };
    all.iter().map(clock).collect()
}

#[tokio::test]
async fn clock_skew_is_reported_against_the_client_and_the_master() {
    let master = Server::start_with_clock(&["--repl-diskless-sync-delay", "0"]).await;
    assert_eq!(clock_warnings(&master.url()).await, [None]);
    let port = master.port().to_string();
    let replica_of = ["--replicaof", "127.0.0.1", &port];
    let replica = Server::start_with_clock(&replica_of).await;
    eventually("the replica is online", async || {
        let info: String = master.query(&["INFO", "replication"]).await;
        let link: String = replica.query(&["INFO", "replication"]).await;
        info.contains("state=online") && link.contains("master_link_status:up")
    })
    .await;
    assert_eq!(clock_warnings(&master.url()).await, [None, None]);

    replica.shift_clock(5).await;
    let [None, Some(seen)] = &clock_warnings(&master.url()).await[..] else {
        panic!("the clock of the replica is 5 s ahead");
    };
    assert!(seen.contains("ahead of this machine's"), "{seen}");
    assert!(seen.contains("ahead of its master's"), "{seen}");

    master.shift_clock(5).await;
    let both = clock_warnings(&master.url()).await;
    for seen in both {
        let seen = seen.unwrap();
        assert!(seen.contains("ahead of this machine's"), "{seen}");
        assert!(!seen.contains("master's"), "{seen}");
    }
}
