//! Follows the fixes that change the members of a cluster or of a group of sentinels.

use leasehold::{Client, ClientBuilder, Finding};
use leasehold_test::{Cluster, Group, NO_SYNC_DELAY, Server, TTL, eventually};

use super::fixes::{accepts_writes, assert_priced};

async fn has_fix(builder: &ClientBuilder, url: &str, command: &str) -> bool {
    let all = builder.clone().examine(url).await.unwrap();
    assert_priced(&all);
    let names_it = |finding: &Finding| finding.cure.iter().any(|fix| fix.contains(command));
    all.iter().flat_map(|report| &report.findings).any(names_it)
}

/// Waits until a fix names `command`, runs `repair`, and waits until none does.
async fn assert_repairs(
    builder: ClientBuilder,
    url: &str,
    command: &str,
    repair: impl Future<Output = ()>,
) {
    let is_advised = async || has_fix(&builder, url, command).await;
    eventually("the fix is advised", is_advised).await;
    repair.await;
    eventually("the finding is gone", async || !is_advised().await).await;
}

async fn id_of(node: &Server) -> String {
    node.query(&["CLUSTER", "MYID"]).await
}

async fn wait_for_writes(server: &Server) {
    let condition = async || accepts_writes(server).await;
    eventually("the server accepts writes", condition).await;
}

#[tokio::test]
async fn addslots_restores_the_writes_to_an_unassigned_slot() {
    let cluster = Cluster::start_with(1, &[]).await;
    let master = &cluster.servers[0];
    let slot: u16 = master.query(&["CLUSTER", "KEYSLOT", "application"]).await;
    let slot = slot.to_string();
    for node in &cluster.servers {
        node.query::<()>(&["CLUSTER", "DELSLOTS", &slot]).await;
    }
    assert!(!accepts_writes(master).await);
    let add = ["CLUSTER", "ADDSLOTS", &slot];
    let repair = master.query::<()>(&add);
    assert_repairs(Client::builder(), &cluster.url(), "ADDSLOTS", repair).await;
    wait_for_writes(master).await;
}

#[tokio::test]
async fn replicate_gives_a_master_the_spare_replica_that_it_needs() {
    let mut cluster = Cluster::trio(&NO_SYNC_DELAY).await;
    let (master, spare) = (&cluster.servers[0], &cluster.servers[2]);
    let set = ["CONFIG", "SET", "min-replicas-to-write", "1"];
    master.query::<()>(&set).await;
    // That leaves an empty node, which the others still know.
    spare.query::<()>(&["CLUSTER", "RESET", "SOFT"]).await;
    let repair = async {
        let (id, port) = (id_of(master).await, master.port().to_string());
        let meet = ["CLUSTER", "MEET", "127.0.0.1", &port];
        spare.query::<()>(&meet).await;
        eventually("the node knows the master", async || {
            let nodes: String = spare.query(&["CLUSTER", "NODES"]).await;
            nodes.contains(&id)
        })
        .await;
        spare.query::<()>(&["CLUSTER", "REPLICATE", &id]).await;
        master.wait_for_replicas(2).await;
    };
    let url = format!("redis-cluster://127.0.0.1:{}", master.port());
    assert_repairs(Client::builder(), &url, "CLUSTER REPLICATE", repair).await;
    cluster.servers[1].kill();
    wait_for_writes(&cluster.servers[0]).await;
}

#[tokio::test]
async fn forget_removes_a_node_that_will_not_return() {
    let mut cluster = Cluster::trio(&[]).await;
    let id = id_of(&cluster.servers[2]).await;
    cluster.servers[2].kill();
    let repair = async {
        for node in &cluster.servers[..2] {
            node.query::<()>(&["CLUSTER", "FORGET", &id]).await;
        }
    };
    let builder = Client::builder().replicas(1).ttl(TTL).failover_grace(TTL);
    assert_repairs(builder, &cluster.url(), "CLUSTER FORGET", repair).await;
    assert!(accepts_writes(&cluster.servers[0]).await);
}

#[tokio::test]
async fn reset_makes_the_sentinels_forget_one_that_was_removed() {
    let mut group = Group::start().await;
    group.sentinels.pop();
    let repair = async {
        for sentinel in &group.sentinels {
            sentinel.query::<()>(&["SENTINEL", "RESET", "locks"]).await;
        }
    };
    assert_repairs(Client::builder(), &group.url(), "SENTINEL RESET", repair).await;
    assert!(accepts_writes(&group.servers[0]).await);
}

#[tokio::test]
async fn remove_and_monitor_correct_a_sentinel_that_reports_another_master() {
    let (group, other) = (Group::start().await, Server::start().await);
    let monitor = async |master: &Server| {
        let (sentinel, port) = (&group.sentinels[2], master.port().to_string());
        sentinel.query::<()>(&["SENTINEL", "REMOVE", "locks"]).await;
        let monitor = ["SENTINEL", "MONITOR", "locks", "127.0.0.1", &port, "2"];
        sentinel.query::<()>(&monitor).await;
    };
    monitor(&other).await;
    let repair = monitor(&group.servers[0]);
    assert_repairs(Client::builder(), &group.url(), "SENTINEL REMOVE", repair).await;
    assert!(accepts_writes(&group.servers[0]).await);
}

#[tokio::test]
async fn a_lower_quorum_lets_a_majority_of_the_sentinels_fail_over() {
    let mut group = Group::start_with(&[], &[("quorum", "4")]).await;
    let repair = async {
        for sentinel in &group.sentinels {
            let set = ["SENTINEL", "SET", "locks", "quorum", "2"];
            sentinel.query::<()>(&set).await;
        }
    };
    assert_repairs(Client::builder(), &group.url(), "lower the quorum", repair).await;
    assert!(accepts_writes(&group.servers[0]).await);
    group.servers[0].kill();
    group.replace_master(0).await;
    wait_for_writes(&group.servers[group.master().await]).await;
}
