//! With the TTL that `doctor` names, `elect` keeps its command through the crash of a master.

use std::time::Duration;

use leasehold_test::time::eventually_within;
use leasehold_test::{Cluster, Group, HANG, Server};

use crate::support::{Fixture, alive};

/// Returns the milliseconds that the lock has left on `server`, or 0 unless that is its master.
async fn remaining(server: &Server) -> i64 {
    if server.is_master().await {
        server.query(&["PTTL", "job"]).await
    } else {
        0
    }
}

/// `shard` starts with the lock's master, and continues with its replicas.
async fn assert_command_survives(url: &str, mut shard: Vec<&mut Server>, has_grace: bool) {
    let fixture = Fixture::local();
    let report = fixture.exec(&["doctor", "--url", url]).stdout;
    let (_, rest) = report.split_once("a TTL of at least ").expect(&report);
    let ttl = rest.split(' ').next().unwrap();
    let secs: u32 = ttl.trim_end_matches('s').parse().unwrap();
    let (millis, limit) = (
        i64::from(secs) * 1000,
        HANG + Duration::from_secs(secs.into()),
    );

    let mut args = vec!["elect", "job", "--url", url, "--ttl", ttl];
    if has_grace {
        args.extend(["--failover-grace", ttl]);
    }
    args.extend(["--", "sh", "-c", "echo $$ >> pids; exec sleep 600"]);
    let mut elect = fixture.start(&args);
    let has_started = async || fixture.file("pids").exists();
    eventually_within(limit, "the command has started", has_started).await;
    let pids = fixture.wait_for_file("pids");
    let is_renewal_near = async || remaining(shard[0]).await < millis * 2 / 3 + 500;
    eventually_within(limit, "a renewal is about to be sent", is_renewal_near).await;
    shard.remove(0).kill();

    // The old lease would have ended by the third renewal.
    for is_renewed in [true, false, true, false, true] {
        eventually_within(limit, "the new master renews the lock", async || {
            assert!(alive(pids.trim()), "the command has been terminated");
            let mut longest = 0;
            for replica in &shard {
                longest = longest.max(remaining(replica).await);
            }
            is_renewed == (longest > millis * 5 / 6)
        })
        .await;
    }
    assert_eq!(fixture.wait_for_file("pids"), pids);
    elect.signal("TERM");
    assert_eq!(elect.wait().code, 143);
}

async fn with_sentinels(has_grace: bool) {
    let mut group = Group::start().await;
    group.servers[0].wait_for_replicas(2).await;
    for (sentinel, quorum) in group.sentinels.iter().zip(["2", "4", "4"]) {
        // Only one can start the failover, because the TTL does not cover a repeated election.
        let settings = ["down-after-milliseconds", "3000", "quorum", quorum];
        let set = [&["SENTINEL", "SET", "locks"][..], &settings].concat();
        sentinel.query::<()>(&set).await;
    }
    let url = group.url();
    assert_command_survives(&url, group.servers.iter_mut().collect(), has_grace).await;
}

async fn with_a_cluster(has_grace: bool) {
    let mut cluster = Cluster::start().await;
    for server in &cluster.servers {
        let set = ["CONFIG", "SET", "cluster-node-timeout", "3000"];
        server.query::<()>(&set).await;
    }
    let (url, master) = (cluster.url(), cluster.master_of("job", None).await);
    let shard = cluster.servers.iter_mut().skip(master).step_by(3);
    assert_command_survives(&url, shard.collect(), has_grace).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sentinels_replace_the_master_in_time() {
    with_sentinels(false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sentinels_replace_the_master_in_time_for_the_failover_grace() {
    with_sentinels(true).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_replaces_the_master_in_time() {
    with_a_cluster(false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_replaces_the_master_in_time_for_the_failover_grace() {
    with_a_cluster(true).await;
}
