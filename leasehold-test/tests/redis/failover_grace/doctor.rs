//! What `examine` says about the setting.

use leasehold::{Examined, Finding, Severity, Topic};
use leasehold_test::{Group, Server, eventually, long_timeouts};

use super::builder;

pub(super) fn findings(reports: Vec<Examined>, topic: Topic) -> Vec<Finding> {
    let all = reports.into_iter().flat_map(|report| report.findings);
    all.filter(|finding| finding.topic == topic).collect()
}

#[tokio::test]
async fn a_failover_is_covered_if_the_url_lists_every_sentinel() {
    let group = Group::start().await;
    let url = group.url();
    let reports = builder().examine(&url).await.unwrap();
    let worst = reports.iter().filter_map(Examined::worst).max();
    assert_eq!(worst, Some(Severity::Note), "{reports:#?}");
    let is_covered = |finding: &Finding| finding.why.contains("and a failover if every client");
    assert!(findings(reports, Topic::Failover).iter().any(is_covered));

    let unlisted = Server::start_with(&["--sentinel"]).await;
    let port = group.servers[0].port().to_string();
    let monitor = ["SENTINEL", "MONITOR", "locks", "127.0.0.1", &port, "2"];
    unlisted.query::<()>(&monitor).await;
    eventually("the others know the new sentinel", async || {
        let others: Vec<redis::Value> = group.sentinels[0]
            .query(&["SENTINEL", "SENTINELS", "locks"])
            .await;
        others.len() == 3
    })
    .await;
    for (builder, expected) in [
        (builder(), Severity::Warning),
        (long_timeouts(), Severity::Note),
    ] {
        let reports = builder.examine(&url).await.unwrap();
        let found = findings(reports, Topic::Sentinels);
        let is_expected = |it: &Finding| it.severity == expected && it.seen.contains("3 of 4");
        assert!(found.iter().any(is_expected), "{found:#?}");
    }
}

#[tokio::test]
async fn two_names_of_one_sentinel_are_an_error() {
    let group = Group::start().await;
    let [first, second] = [0, 1].map(|index| group.sentinels[index].port());
    let url =
        format!("redis-sentinel://127.0.0.1:{first},localhost:{first},127.0.0.1:{second}/locks");
    let reports = builder().examine(&url).await.unwrap();
    assert!(findings(reports.clone(), Topic::Locking).is_empty());
    let found = findings(reports, Topic::Sentinels);
    let is_alias =
        |it: &Finding| it.severity == Severity::Error && it.seen.contains("the same sentinel");
    assert!(found.iter().any(is_alias), "{found:#?}");
}

#[tokio::test]
async fn a_setting_that_cannot_work_is_an_error_and_covers_nothing() {
    let server = Server::start().await;
    let deny = ["ACL", "SETUSER", "default", "-time"];
    server.query::<()>(&deny).await;
    let reports = builder().examine(&server.url()).await.unwrap();
    assert!(findings(reports.clone(), Topic::Failover).is_empty());
    let locking = findings(reports, Topic::Locking);
    assert_eq!(locking[0].severity, Severity::Error);
    assert!(locking[0].seen.contains("`failover_grace`"), "{locking:#?}");
}
