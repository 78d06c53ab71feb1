//! When a deployment's addresses change, a client finds the new ones through its URL's hosts.

use leasehold_test::{Cluster, LONG, Port, Proxy, Server, step};

use crate::support::connect;

/// Moves a one-node cluster to a new address while a lock is held. Afterwards the old address
/// leads to the port `successor`.
async fn assert_lock_survives_move(successor: u16) {
    let server = Cluster::single_node(&[]).await;
    let announce = async |port: u16| {
        let set = ["CONFIG", "SET", "cluster-announce-port", &port.to_string()];
        server.query::<()>(&set).await;
    };
    let old = Proxy::start(server.port()).await;
    announce(old.port()).await;
    let client = connect(&server.url().replace("redis:", "redis-cluster:")).await;
    let guard = client.mutex("x").fixed_lease(LONG).lock().await.unwrap();
    assert!(old.connections() > 0);
    announce(server.port()).await;
    old.set_upstream(successor);
    old.disconnect_all();
    step("the renewal", guard.extend(LONG)).await.unwrap();
    guard.release().await.unwrap();
}

#[tokio::test]
async fn a_cluster_is_found_when_its_old_address_is_dead() {
    let closed = Port::reserve();
    assert_lock_survives_move(closed.number()).await;
}

#[tokio::test]
async fn a_cluster_is_found_when_an_empty_node_has_its_old_address() {
    let empty = Server::start_with(&["--cluster-enabled", "yes"]).await;
    assert_lock_survives_move(empty.port()).await;
}

#[tokio::test]
async fn a_master_is_found_when_its_sentinel_is_replaced_too() {
    let server = Server::start().await;
    let monitor = async |port: u16| {
        let sentinel = Server::start_with(&["--sentinel"]).await;
        let monitor = [
            "SENTINEL",
            "MONITOR",
            "m",
            "127.0.0.1",
            &port.to_string(),
            "2",
        ];
        sentinel.query::<()>(&monitor).await;
        sentinel
    };
    let old = Proxy::start(server.port()).await;
    let mut first = monitor(old.port()).await;
    let host = Proxy::start(first.port()).await;
    let client = connect(&format!("redis-sentinel://127.0.0.1:{}/m", host.port())).await;
    let guard = client.mutex("x").fixed_lease(LONG).lock().await.unwrap();
    first.kill();
    old.set_upstream(0);
    old.disconnect_all();
    let second = monitor(server.port()).await;
    host.set_upstream(second.port());
    step("the renewal", guard.extend(LONG)).await.unwrap();
    assert!(guard.lease().is_held());
}
