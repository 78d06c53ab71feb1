//! Master discovery and failover, with Sentinel or with a list of hosts.

use std::time::Duration;

use leasehold::{Client, Error, LeaseState, OptionalExtension, Refusal};
use leasehold_test::{
    Group, LONG, NO_SYNC_DELAY, Port, Proxy, Server, eventually, long_timeouts, spawn, step,
};
use tokio::time::timeout;

use crate::support::connect;

/// Waits until the replicas have caught up with the master.
async fn wait_for_replication(group: &Group) {
    let master = group.master().await;
    let replicas = group.servers.len() - 1;
    group.servers[master].wait_for_replicas(replicas).await;
}

/// Report: <https://github.com/redisson/redisson/issues/4351>
/// Redisson: `RedissonFailoverTest`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn holders_and_waiters_survive_a_sentinel_failover() {
    let mut group = Group::start().await;
    let (one, two) = (connect(&group.url()).await, connect(&group.url()).await);
    let guard = one.mutex("x").ttl(LONG).lock().await.unwrap();
    let mutex = two.mutex("x");
    let waiting = spawn(async move { mutex.lock().await.unwrap() });
    wait_for_replication(&group).await;
    let before = group.master().await;
    group.servers[before].kill();
    group.wait_for_failover(before).await;
    let other = step("the lock", one.mutex("y").lock()).await.unwrap();
    other.release().await.unwrap();
    eventually("the hold is confirmed again", async || {
        guard.lease().state() == LeaseState::Held
    })
    .await;
    guard.release().await.unwrap();
    let next = step("the waiter", waiting).await.unwrap();
    next.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_client_follows_a_manual_failover_before_the_demotion() {
    let group = Group::start().await;
    let client = connect(&group.url()).await;
    client
        .mutex("x")
        .lock()
        .await
        .unwrap()
        .release()
        .await
        .unwrap();
    // The sentinels cannot demote the old master, so only their report can move the client.
    let deny = ["ACL", "SETUSER", "default", "-slaveof", "-replicaof"];
    group.servers[group.master().await].query::<()>(&deny).await;
    wait_for_replication(&group).await;
    // Writes to the old master are lost from now on.
    group.fail_over().await;
    let master = &group.servers[group.master().await];
    while master.query::<u64>(&["EXISTS", "x"]).await == 0 {
        let guard = step("the lock", client.mutex("x").ttl(LONG).lock())
            .await
            .unwrap();
        let _abandoned = guard.forget();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_client_switches_from_a_hung_master_after_failover() {
    let group = Group::start().await;
    let client = connect(&group.url()).await;
    let before = group.master().await;
    group.servers[before].pause();
    let mutex = client.mutex("x");
    let waiting = spawn(async move { mutex.lock().await.unwrap() });
    group.wait_for_failover(before).await;
    let guard = step("the waiter", waiting).await.unwrap();
    group.servers[before].resume();
    guard.release().await.unwrap();
}

#[tokio::test]
async fn an_unreplicated_hold_is_restored_after_a_sentinel_failover() {
    let group = Group::start().await;
    let client = connect(&group.url()).await;
    let guard = client.mutex("x").ttl(LONG).lock().await.unwrap();
    wait_for_replication(&group).await;
    let before = group.master().await;
    for (number, replica) in group.servers.iter().enumerate() {
        if number != before {
            // Simulate replication lag by deleting the key on the replica.
            replica
                .query::<()>(&["CONFIG", "SET", "replica-read-only", "no"])
                .await;
            assert_eq!(replica.query::<u64>(&["DEL", "x"]).await, 1);
        }
    }
    group.fail_over().await;
    let master = &group.servers[group.master().await];
    eventually("the hold is restored", async || {
        master.keys().await == ["x"]
    })
    .await;
    guard.release().await.unwrap();
}

#[tokio::test]
async fn one_sentinel_is_enough_and_an_unknown_service_is_reported() {
    let mut group = Group::start().await;
    group.sentinels[0].kill();
    group.sentinels[1].kill();
    let client = connect(&group.url()).await;
    client
        .mutex("x")
        .lock()
        .await
        .unwrap()
        .release()
        .await
        .unwrap();
    let url = group.url().replace("/locks", "/others");
    let error = Client::connect(&url).await.unwrap_err();
    let is_named =
        matches!(&error, Error::Config(message) if message.to_string().contains("\"others\""));
    assert!(is_named, "{error:?}");
}

#[tokio::test]
async fn an_ordinary_server_in_place_of_a_sentinel_is_an_outage_for_a_running_client() {
    let (mut group, ordinary) = (Group::start().await, Server::start().await);
    let proxy = Proxy::start(group.sentinels[0].port()).await;
    let url = format!("redis-sentinel://127.0.0.1:{}/locks", proxy.port());
    let builder = Client::builder().call_timeout(Duration::from_secs(1));
    let client = builder.connect(&url).await.unwrap();
    proxy.set_upstream(ordinary.port());
    proxy.disconnect_all();
    let error = Client::connect(&url).await.unwrap_err();
    assert!(matches!(error, Error::Config(_)), "{error:?}");

    wait_for_replication(&group).await;
    let before = group.master().await;
    group.servers[before].kill();
    group.wait_for_failover(before).await;
    let error = client.mutex("x").try_lock().await.optional().unwrap_err();
    assert!(error.is_retryable(), "{error:?}");

    proxy.set_upstream(group.sentinels[0].port());
    drop(step("the lock", client.mutex("x").lock()).await.unwrap());
}

#[tokio::test]
async fn servers_and_sentinels_use_separate_passwords() {
    let args = ["--requirepass", "one", "--masterauth", "one"];
    let group = Group::start_with(&args, &[("auth-pass", "one")]).await;
    let url = |login: &str, query: &str| {
        let url = group.url().replace("//", &format!("//{login}"));
        format!("{url}{query}")
    };
    let lock_once = async |url: &str| {
        let client = connect(url).await;
        client
            .mutex("x")
            .lock()
            .await
            .unwrap()
            .release()
            .await
            .unwrap();
    };
    lock_once(&url(":one@", "")).await;
    for sentinel in &group.sentinels {
        let set = ["ACL", "SETUSER", "default", ">two"];
        sentinel.query::<()>(&set).await;
    }
    lock_once(&url(":one@", "?sentinels=:two")).await;
    let error = Client::connect(&url(":one@", "")).await.unwrap_err();
    assert!(
        matches!(error, Error::Refused(Refusal::Auth(_))),
        "{error:?}"
    );
    let error = Client::connect(&url("", "")).await.unwrap_err();
    assert!(
        matches!(error, Error::Refused(Refusal::Auth(_))),
        "{error:?}"
    );
}

#[tokio::test]
async fn the_master_is_found_at_any_position_in_a_host_list() {
    let mut master = Server::start_with(&NO_SYNC_DELAY).await;
    let port = master.port().to_string();
    let replica = Server::start_with(&["--replicaof", "127.0.0.1", &port]).await;
    let url = format!("redis://127.0.0.1:{},127.0.0.1:{port}/", replica.port());
    let client = connect(&url).await;
    let guard = client.mutex("x").ttl(LONG).lock().await.unwrap();
    assert_eq!(master.query::<u64>(&["EXISTS", "x"]).await, 1);
    master.wait_for_replicas(1).await;
    // Fail over manually, since there are no sentinels.
    replica.query::<()>(&["REPLICAOF", "NO", "ONE"]).await;
    master.kill();
    eventually("the hold is confirmed again", async || {
        guard.lease().state() == LeaseState::Held && client.mutex("y").is_locked().await.is_ok()
    })
    .await;
    guard.release().await.unwrap();
    assert_eq!(replica.query::<u64>(&["EXISTS", "x"]).await, 0);
}

/// Report: <https://github.com/redisson/redisson/issues/1272>
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_client_switches_from_a_demoted_master() {
    let group = Group::pair().await;
    let (one, two) = (connect(&group.url()).await, connect(&group.url()).await);
    wait_for_replication(&group).await;
    let ttl = Duration::from_secs(6);
    let guard = one.mutex("x").ttl(ttl).lock().await.unwrap();
    // Only the release can wake the waiter for this lock.
    let contended = one.mutex("y").ttl(LONG).lock().await.unwrap();
    let mutex = two.mutex("y");
    let waiting = spawn(async move { mutex.lock().await.unwrap() });
    // This failover closes no client connection.
    group.fail_over().await;
    let master = &group.servers[group.master().await];
    assert_eq!(master.query::<u64>(&["EXISTS", "x"]).await, 1);
    // The key outlives its TTL only if renewals reach the new master.
    tokio::time::sleep(ttl + ttl / 10).await;
    assert_eq!(master.query::<u64>(&["EXISTS", "x"]).await, 1);
    guard.release().await.unwrap();
    contended.release().await.unwrap();
    let next = step("the waiter", waiting).await.unwrap();
    next.release().await.unwrap();
}

/// The old master becomes a disconnected replica. It still has `x`, which is free on the new
/// master, and lacks `y`, which is held there.
///
/// Derived from Redisson's source; no public report is known.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replies_from_a_stale_replica_are_ignored() {
    let group = Group::pair().await;
    let (one, two) = (connect(&group.url()).await, connect(&group.url()).await);
    wait_for_replication(&group).await;
    let gone = one.mutex("x").fixed_lease(LONG).lock().await.unwrap();
    let _abandoned = gone.forget();
    let ttl = Duration::from_secs(6);
    let known = one.mutex("y").ttl(ttl).lock().await.unwrap();
    let mutex = two.mutex("x");
    let waiting = spawn(async move { mutex.lock().await.unwrap() });
    eventually("the waiter has subscribed", async || {
        leasehold::testing::stats(&two).live == 1
    })
    .await;
    wait_for_replication(&group).await;
    let [old, new] = group.servers.as_slice() else {
        panic!("there are two servers");
    };
    new.query::<()>(&["REPLICAOF", "NO", "ONE"]).await;
    new.query::<u64>(&["DEL", "x"]).await;
    old.query::<u64>(&["DEL", "y"]).await;
    let closed = Port::reserve();
    let port = closed.number().to_string();
    old.query::<()>(&["REPLICAOF", "127.0.0.1", &port]).await;
    let next = step("the waiter", waiting).await.unwrap();
    assert_eq!(new.query::<u64>(&["EXISTS", "x"]).await, 1);
    next.release().await.unwrap();
    let loss = timeout(ttl, known.lost()).await;
    assert!(loss.is_err(), "{known:?}");
    assert_eq!(known.lease().state(), LeaseState::Held);
    known.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unresponsive_host_does_not_block_master_discovery() {
    let group = Group::pair().await;
    let builder = long_timeouts().response_timeout(Duration::from_millis(500));
    let client = builder.connect(&group.url()).await.unwrap();
    let [old, new] = group.servers.as_slice() else {
        panic!("there are two servers");
    };
    let before = new.calls("role").await;
    old.pause();
    let mutex = client.mutex("x");
    let waiting = spawn(async move { mutex.lock().await.unwrap() });
    eventually("the client queries the other host", async || {
        new.calls("role").await > before
    })
    .await;
    new.query::<()>(&["REPLICAOF", "NO", "ONE"]).await;
    let guard = step("the waiter", waiting).await.unwrap();
    guard.release().await.unwrap();
    old.resume();
}

/// Report: <https://github.com/conductor-oss/conductor/issues/665>
#[tokio::test]
async fn the_error_names_a_missing_sentinel_permission() {
    let group = Group::start().await;
    for sentinel in &group.sentinels {
        let set = ["ACL", "SETUSER", "default", "-sentinel"];
        sentinel.query::<()>(&set).await;
    }
    let error = Client::connect(&group.url()).await.unwrap_err();
    let is_named = matches!(
        &error,
        Error::Refused(Refusal::Permission(message)) if message.contains("sentinel")
    );
    assert!(is_named, "{error:?}");
}
