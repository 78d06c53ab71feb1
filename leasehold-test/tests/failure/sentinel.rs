//! A client finds the master by its sentinels, and follows it from one server to the next.

use std::time::Duration;

use leasehold::{Client, Error, LeaseState, Refusal};
use leasehold_test::{Group, LONG, NO_SYNC_DELAY, Port, Server, eventually, long_timeouts, step};
use tokio::time::timeout;

use crate::support::connect;

/// Returns once the replicas have all that the master has.
async fn replicated(group: &Group) {
    let master = group.master().await;
    let replicas = group.servers.len() - 1;
    group.servers[master].is_replicated_to(replicas).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_master_is_followed_by_holders_and_waiters() {
    let mut group = Group::start().await;
    let (one, two) = (connect(&group.url()).await, connect(&group.url()).await);
    let guard = one.mutex("x").ttl(LONG).lock().await.unwrap();
    let mutex = two.mutex("x");
    let waiting = tokio::spawn(async move { mutex.lock().await.unwrap() });
    replicated(&group).await;
    let before = group.master().await;
    group.servers[before].kill();
    group.has_another_master_than(before).await;
    let other = step("the lock", one.mutex("y").lock()).await.unwrap();
    other.release().await.unwrap();
    eventually("the hold is certain again", async || {
        guard.lease().state() == LeaseState::Held
    })
    .await;
    guard.release().await.unwrap();
    let next = step("the waiter", waiting).await.unwrap();
    next.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_by_hand_is_followed_at_once() {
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
    replicated(&group).await;
    // What the old master takes from now on is forgotten.
    group.fail_over().await;
    let master = &group.servers[group.master().await];
    while master.query::<u64>(&["EXISTS", "x"]).await == 0 {
        let guard = step("the lock", client.mutex("x").ttl(LONG).lock())
            .await
            .unwrap();
        let _left_there = guard.forget();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_master_that_hangs_is_left_as_soon_as_there_is_another() {
    let group = Group::start().await;
    let client = connect(&group.url()).await;
    let before = group.master().await;
    group.servers[before].pause();
    let mutex = client.mutex("x");
    let waiting = tokio::spawn(async move { mutex.lock().await.unwrap() });
    group.has_another_master_than(before).await;
    let guard = step("the waiter", waiting).await.unwrap();
    group.servers[before].resume();
    guard.release().await.unwrap();
}

#[tokio::test]
async fn a_hold_that_the_new_master_does_not_have_is_lost() {
    let group = Group::start().await;
    let client = connect(&group.url()).await;
    let guard = client.mutex("x").ttl(LONG).lock().await.unwrap();
    replicated(&group).await;
    let before = group.master().await;
    for (number, replica) in group.servers.iter().enumerate() {
        if number != before {
            // As if it had not heard of it in time.
            replica
                .query::<()>(&["CONFIG", "SET", "replica-read-only", "no"])
                .await;
            assert_eq!(replica.query::<u64>(&["DEL", "x"]).await, 1);
        }
    }
    group.fail_over().await;
    step("the loss", guard.lost()).await;
}

#[tokio::test]
async fn one_sentinel_is_enough_and_a_wrong_name_is_told() {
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
    let told = matches!(&error, Error::Config(words) if words.contains("\"others\""));
    assert!(told, "{error:?}");
}

#[tokio::test]
async fn passwords_of_servers_and_of_sentinels_are_used() {
    let args = ["--requirepass", "one", "--masterauth", "one"];
    let group = Group::start_with(&args, &[("auth-pass", "one")]).await;
    let url = |login: &str, query: &str| {
        let url = group.url().replace("//", &format!("//{login}"));
        format!("{url}{query}")
    };
    let use_it = async |url: &str| {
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
    use_it(&url(":one@", "")).await;
    for sentinel in &group.sentinels {
        let set = ["ACL", "SETUSER", "default", ">two"];
        sentinel.query::<()>(&set).await;
    }
    use_it(&url(":one@", "?sentinels=:two")).await;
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
async fn of_several_servers_the_master_is_taken_wherever_it_stands() {
    let mut master = Server::start_with(&NO_SYNC_DELAY).await;
    let port = master.port().to_string();
    let replica = Server::start_with(&["--replicaof", "127.0.0.1", &port]).await;
    let url = format!("redis://127.0.0.1:{},127.0.0.1:{port}/", replica.port());
    let client = connect(&url).await;
    let guard = client.mutex("x").ttl(LONG).lock().await.unwrap();
    assert_eq!(master.query::<u64>(&["EXISTS", "x"]).await, 1);
    master.is_replicated_to(1).await;
    // By hand, as without sentinels.
    replica.query::<()>(&["REPLICAOF", "NO", "ONE"]).await;
    master.kill();
    eventually("the hold is certain again", async || {
        guard.lease().state() == LeaseState::Held && client.mutex("y").is_locked().await.is_ok()
    })
    .await;
    guard.release().await.unwrap();
    assert_eq!(replica.query::<u64>(&["EXISTS", "x"]).await, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fo_01_a_master_that_was_demoted_is_left() {
    let group = Group::pair().await;
    let (one, two) = (connect(&group.url()).await, connect(&group.url()).await);
    replicated(&group).await;
    let ttl = Duration::from_secs(6);
    let guard = one.mutex("x").ttl(ttl).lock().await.unwrap();
    // Only the release can wake the waiter for this lock.
    let contended = one.mutex("y").ttl(LONG).lock().await.unwrap();
    let mutex = two.mutex("y");
    let waiting = tokio::spawn(async move { mutex.lock().await.unwrap() });
    // Nobody's connection ends.
    group.fail_over().await;
    let master = &group.servers[group.master().await];
    assert_eq!(master.query::<u64>(&["EXISTS", "x"]).await, 1);
    // Only renewals keep it for so long.
    tokio::time::sleep(ttl + ttl / 10).await;
    assert_eq!(master.query::<u64>(&["EXISTS", "x"]).await, 1);
    guard.release().await.unwrap();
    contended.release().await.unwrap();
    let next = step("the waiter", waiting).await.unwrap();
    next.release().await.unwrap();
}

/// The old master has become a replica that hears nothing: there the lock is held, and a hold that
/// the next master has is not known.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fo_02_a_stale_replica_is_not_believed() {
    let group = Group::pair().await;
    let (one, two) = (connect(&group.url()).await, connect(&group.url()).await);
    replicated(&group).await;
    let gone = one.mutex("x").fixed_lease(LONG).lock().await.unwrap();
    let _left_there = gone.forget();
    let ttl = Duration::from_secs(6);
    let known = one.mutex("y").ttl(ttl).lock().await.unwrap();
    let mutex = two.mutex("x");
    let waiting = tokio::spawn(async move { mutex.lock().await.unwrap() });
    eventually("it listens", async || {
        leasehold::testing::stats(&two).live == 1
    })
    .await;
    replicated(&group).await;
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
    let told = timeout(ttl, known.lost()).await;
    assert!(told.is_err(), "{known:?}");
    assert_eq!(known.lease().state(), LeaseState::Held);
    known.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_silent_server_of_a_list_hides_no_other() {
    let group = Group::pair().await;
    let builder = long_timeouts().response_timeout(Duration::from_millis(500));
    let client = builder.connect(&group.url()).await.unwrap();
    let [old, new] = group.servers.as_slice() else {
        panic!("there are two servers");
    };
    let before = new.calls("role").await;
    old.pause();
    let mutex = client.mutex("x");
    let waiting = tokio::spawn(async move { mutex.lock().await.unwrap() });
    eventually("the other one was asked", async || {
        new.calls("role").await > before
    })
    .await;
    new.query::<()>(&["REPLICAOF", "NO", "ONE"]).await;
    let guard = step("the waiter", waiting).await.unwrap();
    guard.release().await.unwrap();
    old.resume();
}

#[tokio::test]
async fn au_04_a_right_that_sentinels_do_not_give_is_named() {
    let group = Group::start().await;
    for sentinel in &group.sentinels {
        let set = ["ACL", "SETUSER", "default", "-sentinel"];
        sentinel.query::<()>(&set).await;
    }
    let error = Client::connect(&group.url()).await.unwrap_err();
    let told =
        matches!(&error, Error::Refused(Refusal::Permission(words)) if words.contains("sentinel"));
    assert!(told, "{error:?}");
}
