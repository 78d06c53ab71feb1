//! `CLIENT TRACKING`: pushed losses, and waiters behind holders that publish nothing.

use std::time::Duration;

use leasehold::testing::stats;
use leasehold::{Client, MutexGuard, Wire};
use leasehold_test::proxy::{Direction, Flow};
use leasehold_test::{
    Cluster, Group, LONG, Proxy, Server, TTL, assert_lost_at_renewal, eventually, long_timeouts,
    spawn, step,
};

/// Acquires a lock whose first renewal comes after every hang guard, and waits for its first check.
async fn tracked_lock(client: &Client, name: &str) -> MutexGuard {
    let before = stats(client).checks;
    let guard = client.mutex(name).ttl(LONG).lock().await.unwrap();
    eventually("the hold is checked", async || {
        stats(client).checks > before
    })
    .await;
    guard
}

#[tokio::test]
async fn deletion_eviction_and_a_flush_are_pushed_to_the_holder() {
    let server = Server::start_with(&["--maxmemory-policy", "allkeys-random"]).await;
    for renewal_thread in [true, false] {
        // By default, the holder would restore its lock after a flush or an eviction.
        let builder = Client::builder()
            .failover_grace_off()
            .renewal_thread(renewal_thread);
        let client = builder.connect(&server.url()).await.unwrap();
        let guard = tracked_lock(&client, "own").await;
        client.force_unlock("own").await.unwrap();
        step("the loss", guard.lost()).await;
        let losses: [&[&str]; 3] = [
            &["DEL", "x"],
            &["FLUSHALL"],
            &["CONFIG", "SET", "maxmemory", "1"],
        ];
        for command in losses {
            let guard = tracked_lock(&client, "x").await;
            server.query::<redis::Value>(command).await;
            step("the loss", guard.lost()).await;
        }
        server
            .query::<()>(&["CONFIG", "SET", "maxmemory", "0"])
            .await;
    }
}

#[tokio::test]
async fn a_key_stays_tracked_after_a_renewal_and_after_a_reconnect() {
    let server = Server::start().await;
    let client = Client::connect(&server.url()).await.unwrap();
    let guard = tracked_lock(&client, "x").await;
    let renewed = client.mutex("renewed").ttl(TTL).lock().await.unwrap();
    let before = stats(&client).renewal_batches;
    server
        .query::<u64>(&["CLIENT", "KILL", "TYPE", "normal"])
        .await;
    eventually("both keys are tracked after several renewals", async || {
        let info: String = server.query(&["INFO", "stats"]).await;
        stats(&client).renewal_batches > before + 4 && info.contains("tracking_total_keys:2\r")
    })
    .await;
    server.query::<u64>(&["DEL", "x"]).await;
    step("the loss", guard.lost()).await;
    renewed.release().await.unwrap();
}

#[tokio::test]
async fn a_loss_is_pushed_by_every_cluster_master() {
    let cluster = Cluster::start().await;
    let client = Client::connect(&cluster.url()).await.unwrap();
    for name in ["a", "b", "c"] {
        let guard = tracked_lock(&client, name).await;
        let master = &cluster.servers[cluster.master_of(name, None).await];
        master.query::<u64>(&["DEL", name]).await;
        step("the loss", guard.lost()).await;
    }
}

#[tokio::test]
async fn without_tracking_a_renewal_detects_the_loss() {
    let server = Server::start().await;
    let rules = [
        "ACL", "SETUSER", "app", "on", "nopass", "~*", "&*", "+@all", "-client",
    ];
    server.query::<()>(&rules).await;
    let url = server.url().replace("//", "//app@");
    let client = Client::connect(&url).await.unwrap();
    let guard = client.mutex("x").ttl(TTL).lock().await.unwrap();
    eventually("the hold is checked", async || stats(&client).checks > 0).await;
    server.query::<u64>(&["DEL", "x"]).await;
    let work = guard.while_held(std::future::pending::<()>());
    assert_lost_at_renewal(step("the loss", work).await);
}

#[tokio::test]
async fn a_waiter_is_woken_when_a_foreign_holder_changes_the_key() {
    let server = Server::start().await;
    let client = Client::connect(&server.url()).await.unwrap();
    server
        .query::<()>(&["SET", "x", "foreign", "PX", "600000"])
        .await;
    let mutex = client.mutex("x").wire(Wire::Plain);
    let waiter = spawn(async move { mutex.lock().await.unwrap() });
    // A poll can win the race against a single change, so the holder keeps renewing.
    eventually("an invalidation wakes the waiter", async || {
        server.query::<u64>(&["PEXPIRE", "x", "600000"]).await;
        stats(&client).woken_by_gap > 0
    })
    .await;
    server.query::<u64>(&["DEL", "x"]).await;
    step("the waiter", waiter)
        .await
        .unwrap()
        .release()
        .await
        .unwrap();
}

#[tokio::test]
async fn a_lease_survives_a_server_that_accepts_no_second_connection() {
    let server = Server::start().await;
    let client = Client::connect(&server.url()).await.unwrap();
    server
        .query::<()>(&["CONFIG", "SET", "requirepass", "rotated"])
        .await;
    let guard = client.mutex("x").ttl(TTL).lock().await.unwrap();
    tokio::time::sleep(TTL + Duration::from_millis(750)).await;
    guard.release().await.unwrap();
}

#[tokio::test]
async fn a_key_stays_tracked_after_a_renewal_that_waits_for_replicas() {
    let group = Group::pair().await;
    let master = &group.servers[0];
    let builder = Client::builder().replicas(1);
    let client = builder.connect(&master.url()).await.unwrap();
    let guard = client.mutex("x").ttl(TTL * 2).lock().await.unwrap();
    eventually("the key is tracked after a renewal", async || {
        let is_renewed = stats(&client).renewal_batches > 1;
        let info: String = master.query(&["INFO", "stats"]).await;
        is_renewed && info.contains("tracking_total_keys:1\r")
    })
    .await;
    guard.release().await.unwrap();
}

/// Acquires and releases a lock once the client's second connection is in use.
async fn open_second_connection(client: &Client) {
    let guard = tracked_lock(client, "first").await;
    eventually("the second check", async || stats(client).checks > 1).await;
    guard.release().await.unwrap();
}

#[tokio::test]
async fn a_lease_survives_a_second_connection_that_stops_replying() {
    let server = Server::start().await;
    let proxy = Proxy::start(server.port()).await;
    let builder = long_timeouts().key_tracking(true);
    let builder = builder.response_timeout(leasehold_test::WAIT);
    let client = builder.connect(&proxy.url()).await.unwrap();
    open_second_connection(&client).await;
    proxy.set_connection_flow(1, Direction::Requests, Flow::Stopped);
    let guard = client.mutex("x").ttl(TTL * 3).lock().await.unwrap();
    let first = leasehold::testing::deadline(&guard.lease());
    let is_renewed = async || leasehold::testing::deadline(&guard.lease()) > first;
    eventually("the lease is renewed", is_renewed).await;
    let is_replaced = async || proxy.connections() > 2;
    eventually("the connection is replaced", is_replaced).await;
    guard.release().await.unwrap();
}
