//! Lazy clients and the health check, on every topology.

use leasehold::{Client, Error, Refusal};
use leasehold_test::{Cluster, Group, Server, eventually, long_timeouts, spawn, step};

/// The call timeout is longer than the hang guard, so a health check that retried would hang.
async fn lazy(url: &str) -> Client {
    step("connect", long_timeouts().lazy().connect(url))
        .await
        .unwrap()
}

async fn assert_becomes_healthy(client: &Client) {
    eventually("the client is healthy", async || {
        client.check_health().await.is_ok()
    })
    .await;
}

async fn assert_unavailable(client: &Client) {
    let health = step("the health check", client.check_health()).await;
    assert!(
        matches!(health, Err(Error::Unavailable { .. })),
        "{health:?}"
    );
}

#[tokio::test]
async fn a_lazy_client_starts_before_its_server_or_seed_node() {
    let mut server = Cluster::single_node(&[]).await;
    for scheme in ["redis", "redis-cluster"] {
        server.kill();
        let client = lazy(&format!("{scheme}://127.0.0.1:{}", server.port())).await;
        assert_unavailable(&client).await;
        let mutex = client.mutex(scheme);
        let waiter = spawn(async move { mutex.lock().await.unwrap() });
        server.restart().await;
        step("the lock", waiter)
            .await
            .unwrap()
            .release()
            .await
            .unwrap();
        assert_becomes_healthy(&client).await;
        server.kill();
        assert_unavailable(&client).await;
    }
}

#[tokio::test]
async fn a_lazy_client_starts_before_its_sentinels() {
    let group = Group::start().await;
    group.sentinels.iter().for_each(Server::pause);
    let client = lazy(&group.url()).await;
    let mutex = client.mutex("x");
    let waiter = spawn(async move { mutex.lock().await.unwrap() });
    group.sentinels.iter().for_each(Server::resume);
    step("the lock", waiter)
        .await
        .unwrap()
        .release()
        .await
        .unwrap();
    client.check_health().await.unwrap();
}

#[tokio::test]
async fn the_calls_of_a_lazy_client_report_a_wrong_password_or_topology() {
    let server = Server::start().await;
    let client = lazy(&server.url().replace("//", "//app:wrong@")).await;
    let health = client.check_health().await;
    assert!(
        matches!(health, Err(Error::Refused(Refusal::Auth(_)))),
        "{health:?}"
    );

    let client = lazy(&server.url().replace("redis:", "redis-cluster:")).await;
    let locked = step("the lock", client.mutex("x").lock()).await;
    assert!(matches!(locked, Err(Error::Config(_))), "{locked:?}");
    assert!(matches!(client.check_health().await, Err(Error::Config(_))));
}

#[tokio::test]
async fn the_health_check_fails_for_a_demoted_master_and_a_closed_client() {
    let (server, other) = tokio::join!(Server::start(), Server::start());
    let client = Client::connect(&server.url()).await.unwrap();
    client.check_health().await.unwrap();
    let port = other.port().to_string();
    server.query::<()>(&["REPLICAOF", "127.0.0.1", &port]).await;
    assert!(client.check_health().await.is_err());
    client.clone().close().await;
    assert!(matches!(client.check_health().await, Err(Error::Closed(_))));
}
