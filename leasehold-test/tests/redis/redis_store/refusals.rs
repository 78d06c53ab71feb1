//! Server rejections: authentication, ACLs, disabled scripting, read-only replicas and memory.

use std::time::Duration;

use leasehold::{Client, Error, LeaseState, OptionalExtension, Refusal};
use leasehold_test::{HANG, Port, Server, WAIT, eventually};
use tokio::time::{Instant, timeout};

use super::{MILLI, Raw, client, commands, locks, raw, rejected_calls, subscribed, waiter};

/// Asserts that the debug output omits the password.
fn assert_redacted(shown: &dyn std::fmt::Debug) {
    let shown = format!("{shown:?} {shown:#?}");
    assert!(!shown.contains("hunter2"), "{shown}");
}

#[tokio::test]
async fn a_wrong_or_missing_password_is_a_redacted_authentication_error() {
    let server = Server::start_with(&["--requirepass", "right"]).await;
    for credentials in ["", ":hunter2@", "nobody:hunter2@"] {
        let url = format!("redis://{credentials}127.0.0.1:{}", server.port());
        let error = Client::connect(&url).await.unwrap_err();
        let auth = matches!(error, Error::Refused(Refusal::Auth(_)));
        assert!(auth, "{credentials} {error:?}");
        assert!(!error.to_string().contains("hunter2"));
        assert_redacted(&error);
    }
}

#[tokio::test]
async fn a_changed_password_fails_calls_immediately_after_a_reconnect() {
    let server = Server::start_with(&["--requirepass", "hunter2"]).await;
    let url = format!("redis://:hunter2@127.0.0.1:{}", server.port());
    let client = Client::connect(&url).await.unwrap();
    assert_redacted(&client);
    let mut raw = Raw::connect(&url).await;
    let _: () = raw.query("CONFIG SET requirepass other").await;
    let _: u64 = raw.query("CLIENT KILL TYPE normal SKIPME yes").await;
    let lock = timeout(HANG, client.mutex("x").lock()).await.unwrap();
    let error = lock.unwrap_err();
    assert!(
        matches!(error, Error::Refused(Refusal::Auth(_))),
        "{error:?}"
    );
    assert_redacted(&error);
    let _: () = raw.query("CONFIG SET requirepass hunter2").await;
    eventually("the client authenticates again", async || {
        let lock = client.mutex("x").try_lock().await.optional();
        lock.is_ok_and(|guard| guard.is_some())
    })
    .await;
}

#[tokio::test]
async fn user_password_and_database_number_are_used() {
    let server = Server::start().await;
    let mut raw = raw(&server).await;
    let _: () = raw.query("ACL SETUSER ann on >hunter2 ~* &* +@all").await;
    let url = format!("redis://ann:hunter2@127.0.0.1:{}/3", server.port());
    let client = Client::builder()
        .key_tracking(false)
        .connect(&url)
        .await
        .unwrap();
    assert_redacted(&client);
    let guard = client.mutex("third").lock().await.unwrap();
    assert_eq!(raw.query::<u64>("EXISTS third").await, 0);
    let mut third = Raw::connect(&format!("{}3", server.url())).await;
    assert_eq!(third.query::<u64>("EXISTS third").await, 1);
    let list: String = raw.query("CLIENT LIST").await;
    assert!(list.contains("user=ann"), "{list}");
    // A reconnect uses the same credentials and database.
    assert_eq!(raw.query::<u64>("CLIENT KILL USER ann").await, 1);
    guard.release().await.unwrap();
    assert_eq!(third.query::<u64>("EXISTS third").await, 0);
    let error = Client::connect(&format!("{}99", server.url())).await;
    assert!(matches!(error, Err(Error::Config(_))), "{error:?}");
}

#[tokio::test]
async fn a_missing_acl_rule_is_a_permission_error() {
    let server = Server::start().await;
    let mut raw = raw(&server).await;
    let _: () = raw
        .query("ACL SETUSER bob on >hunter2 ~* &* +@all -evalsha -eval")
        .await;
    let url = format!("redis://bob:hunter2@127.0.0.1:{}", server.port());
    let client = Client::connect(&url).await.unwrap();
    let error = client.mutex("x").lock().await.unwrap_err();
    let denied = matches!(error, Error::Refused(Refusal::Permission(_)));
    assert!(denied, "{error:?}");
    assert_redacted(&error);
    assert_eq!(client.close().await.unreleased, 0);
}

#[tokio::test]
async fn a_permission_error_mid_script_leaves_no_lock() {
    let server = Server::start().await;
    let mut raw = raw(&server).await;
    for missing in ["-pexpire", "-pexpire -hdel", "-pexpire -del"] {
        let _: () = raw
            .query(&format!(
                "ACL SETUSER bob reset on nopass ~* &* +@all {missing}"
            ))
            .await;
        let url = format!("redis://bob@127.0.0.1:{}", server.port());
        let client = Client::connect(&url).await.unwrap();
        let error = client.mutex("half").lock().await.unwrap_err();
        let denied = matches!(error, Error::Refused(Refusal::Permission(_)));
        assert!(denied, "{missing}: {error:?}");
        assert_eq!(raw.query::<u64>("EXISTS half").await, 0, "{missing}");
    }
}

/// A rejection reveals nothing about the hold, so it counts as neither a loss nor a renewal.
#[tokio::test]
async fn a_rejected_renewal_makes_a_hold_uncertain_until_it_expires() {
    let server = Server::start().await;
    let mut raw = raw(&server).await;
    let _: () = raw.query("ACL SETUSER cy on nopass ~* &* +@all").await;
    let url = format!("redis://cy@127.0.0.1:{}", server.port());
    let client = Client::connect(&url).await.unwrap();
    let ttl = MILLI * 3000;
    let guard = client.mutex("x").ttl(ttl).lock().await.unwrap();
    let _: () = raw.query("ACL SETUSER cy -evalsha -eval").await;
    eventually("the hold is uncertain", async || {
        guard.lease().state() == LeaseState::Uncertain
    })
    .await;
    assert!(guard.lease().remaining() > Duration::ZERO);
    timeout(HANG, guard.lost()).await.unwrap();
    assert!(matches!(guard.release().await, Err(Error::Lost(_))));

    let _: () = raw.query("ACL SETUSER cy +evalsha +eval").await;
    let guard = client.mutex("y").ttl(ttl).lock().await.unwrap();
    let _: () = raw.query("ACL SETUSER cy -evalsha -eval").await;
    eventually("the hold is uncertain", async || {
        guard.lease().state() == LeaseState::Uncertain
    })
    .await;
    let _: () = raw.query("ACL SETUSER cy +evalsha +eval").await;
    eventually("the lease state is `Held` again", async || {
        guard.lease().state() == LeaseState::Held
    })
    .await;
    guard.release().await.unwrap();
}

#[tokio::test]
async fn a_minimal_acl_is_sufficient() {
    let server = Server::start().await;
    let mut raw = raw(&server).await;
    let rules = "ACL SETUSER few on nopass ~* &* -@all +hello +evalsha +script|load +hdel +hget \
                  +hset +hlen +hgetall +exists +pttl +pexpire +del +publish +subscribe \
                  +unsubscribe +ping";
    let _: () = raw.query(rules).await;
    let url = format!("redis://few@127.0.0.1:{}", server.port());
    let client = Client::connect(&url).await.unwrap();
    let other = Client::connect(&url).await.unwrap();
    let guard = client.mutex("few").lock().await.unwrap();
    let waiting = waiter(&other, "few");
    subscribed(&mut raw, "few").await;
    guard.release().await.unwrap();
    let guard = timeout(HANG, waiting).await.unwrap().unwrap();
    guard.release().await.unwrap();
}

#[tokio::test]
async fn missing_eval_and_evalsha_are_reported_as_disabled_scripting() {
    let renames = ["EVAL", "EVALSHA"].map(|name| ["--rename-command", name, ""]);
    let server = Server::start_with(&renames.concat()).await;
    let client = client(&server).await;
    let error = client.mutex("x").lock().await.unwrap_err();
    let disabled = matches!(error, Error::Refused(Refusal::ScriptsDisabled(_)));
    assert!(disabled, "{error:?}");
}

#[tokio::test]
async fn a_waiter_without_subscribe_permission_polls() {
    let server = Server::start().await;
    let mut raw = raw(&server).await;
    let _: () = raw
        .query("ACL SETUSER deaf on nopass ~* &* +@all -subscribe")
        .await;
    let url = format!("redis://deaf@127.0.0.1:{}", server.port());
    let (client, other) = (client(&server).await, Client::connect(&url).await.unwrap());
    let guard = client.mutex("deaf").lock().await.unwrap();
    let begun = Instant::now();
    let waiting = waiter(&other, "deaf");
    eventually("the subscription was refused", async || {
        commands(&mut raw).await.contains("cmdstat_subscribe")
    })
    .await;
    guard.release().await.unwrap();
    drop(timeout(HANG, waiting).await.unwrap().unwrap());
    // The client retries a rejected subscription every five seconds.
    let rejected = rejected_calls(&mut raw, "subscribe").await;
    assert!(rejected <= 2 + begun.elapsed().as_secs() / 5, "{rejected}");
}

#[tokio::test]
async fn a_replica_is_refused_and_a_demoted_master_is_waited_for() {
    let server = Server::start().await;
    let port = server.port().to_string();
    let replica = Server::start_with(&["--replicaof", "127.0.0.1", &port]).await;
    let error = Client::connect(&replica.url()).await.unwrap_err();
    let read_only = matches!(error, Error::Refused(Refusal::ReadOnly(_)));
    assert!(read_only, "{error:?}");

    let client = client(&server).await;
    let mut raw = raw(&server).await;
    let closed = Port::reserve();
    let demote = format!("REPLICAOF 127.0.0.1 {}", closed.number());
    let _: () = raw.query(&demote).await;
    let mutex = client.mutex("demoted").outage(WAIT);
    let error = mutex.lock().await.unwrap_err();
    let read_only = matches!(error, Error::Refused(Refusal::ReadOnly(_)));
    assert!(read_only, "{error:?}");
    let waiting = waiter(&client, "demoted");
    let _: () = raw.query("REPLICAOF NO ONE").await;
    let guard = timeout(HANG, waiting).await.unwrap().unwrap();
    guard.release().await.unwrap();
}

#[tokio::test]
async fn a_dropped_guard_is_released_once_its_server_accepts_writes_again() {
    let server = Server::start().await;
    let client = client(&server).await;
    let mut raw = raw(&server).await;
    let guard = client.mutex("x").lock().await.unwrap();
    let closed = Port::reserve();
    let demote = format!("REPLICAOF 127.0.0.1 {}", closed.number());
    let _: () = raw.query(&demote).await;
    drop(guard);
    eventually("the release is refused", async || {
        server.calls("evalsha").await > 1
    })
    .await;
    let _: () = raw.query("REPLICAOF NO ONE").await;
    eventually("the lock is free", async || {
        raw.query::<u64>("EXISTS x").await == 0
    })
    .await;
    assert_eq!(client.close().await.released, 1);
}

/// Redis skips its memory check for a script whose first write cannot allocate memory.
#[tokio::test]
async fn locks_are_rejected_and_releases_succeed_when_out_of_memory() {
    let server = Server::start_with(&["--maxmemory-policy", "noeviction"]).await;
    let client = client(&server).await;
    let mut raw = raw(&server).await;
    let before = client.mutex("before").lock().await.unwrap();
    let _: () = raw.query("CONFIG SET maxmemory 1").await;
    for result in [
        client.mutex("after").lock().await.map(drop),
        client.mutex("after").try_lock().await.optional().map(drop),
    ] {
        let full = matches!(result, Err(Error::Refused(Refusal::OutOfMemory(_))));
        assert!(full, "{result:?}");
    }
    before.release().await.unwrap();
    assert_eq!(locks(&mut raw).await, Vec::<String>::new());
}
