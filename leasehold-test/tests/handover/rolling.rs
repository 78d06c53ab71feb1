//! Restarts every node in turn, and runs the script before each as its hook.

use leasehold_test::{Server, within};

use crate::load::{Load, writes_on};
use crate::script::Script;
use crate::shard::{Shard, Topology, follow, repoint_if_stranded, wait_for_replicas};

/// Restarts the master twice, and every other node at least once. `hook` returns the script for a node.
#[expect(clippy::print_stdout, reason = "the manual quotes the longest wait")]
pub(crate) async fn assert_lossless(
    mut shard: Shard,
    urls: Vec<String>,
    hook: impl Fn(&Shard, usize) -> Script,
) {
    let client = shard.client().await;
    let renewed = client.mutex("lock:renewed").lock().await.unwrap();
    let mut load = Load::start(client, urls).await;
    let (mut master, mut failovers) = (0, 0);
    for (turn, node) in (0..shard.nodes.len()).cycle().enumerate() {
        if turn >= shard.nodes.len() && failovers >= 2 {
            break;
        }
        let outcome = hook(&shard, node).run().await;
        if node == master {
            outcome.assert_handed_over();
            let is_successor = |it: &Server| {
                outcome
                    .stdout
                    .ends_with(&format!(":{}\n", it.secure_port()))
            };
            master = shard.nodes.iter().position(is_successor).unwrap();
            failovers += 1;
        } else {
            outcome.assert(2, "is a replica");
        }
        restart(&mut shard, node, master).await;
        load.wait_for_write().await;
        load.wait_for_lock().await;
    }
    load.stop().await;

    assert!(load.errors().is_empty(), "{:?}", load.errors());
    let writes = writes_on(&shard.nodes[master]).await;
    assert_eq!(load.acknowledged().difference(&writes).next(), None);
    assert!(load.assert_exclusive(&shard.client().await).await > 0);
    assert!(!shard.is_in_grace().await);
    renewed.release().await.unwrap();
    let (topology, nodes, wait) = (shard.topology, shard.nodes.len(), load.longest_wait());
    println!("{topology:?} with {nodes} nodes: the longest wait for a lock was {wait:.1?}");
}

async fn restart(shard: &mut Shard, node: usize, master: usize) {
    if shard.topology == Topology::Endpoint {
        for other in (0..shard.nodes.len()).filter(|&other| other != master) {
            follow(&shard.nodes[other], &shard.nodes[master]).await;
        }
    }
    if shard.topology == Topology::Cluster {
        shard.nodes[node].restart().await;
        let others = shard.nodes.iter().enumerate();
        for (_, other) in others.filter(|&(index, _)| index != node && index != master) {
            repoint_if_stranded(other, &shard.nodes[master]).await;
        }
    } else {
        let port = shard.nodes[master].secure_port();
        shard.nodes[node].restart_as_replica_of(port).await;
    }
    wait_for_replicas(&shard.nodes[master], shard.nodes.len() - 1).await;
}

async fn restart_all(topology: Topology, replicas: usize) {
    let shard = Shard::start_without_era(topology, replicas).await;
    shard.start_old_era().await;
    let urls = shard.node_urls();
    let restart = assert_lossless(shard, urls, Shard::script_on);
    within("the rolling restart", Box::pin(restart)).await;
}

#[tokio::test]
async fn sentinel_with_one_replica_loses_nothing() {
    restart_all(Topology::Sentinel, 1).await;
}

#[tokio::test]
async fn sentinel_with_two_replicas_loses_nothing() {
    restart_all(Topology::Sentinel, 2).await;
}

#[tokio::test]
async fn a_cluster_with_one_replica_loses_nothing() {
    restart_all(Topology::Cluster, 1).await;
}

#[tokio::test]
async fn a_cluster_with_two_replicas_loses_nothing() {
    restart_all(Topology::Cluster, 2).await;
}

#[tokio::test]
async fn an_endpoint_with_one_replica_loses_nothing() {
    restart_all(Topology::Endpoint, 1).await;
}

#[tokio::test]
async fn an_endpoint_with_two_replicas_loses_nothing() {
    restart_all(Topology::Endpoint, 2).await;
}
