//! An adopter and recovery never both get a hold.

use std::time::Duration;

use leasehold::{Client, Error, HoldId, Wire};
use leasehold_test::{LONG, eventually, long_timeouts};

use super::Host;

async fn adopter(host: &Host) -> Client {
    long_timeouts().connect(&host.server.url()).await.unwrap()
}

async fn holder_of(client: &Client, name: &str) -> HoldId {
    let status = client.status(name).await.unwrap().unwrap();
    status.holders[0].hold.clone()
}

async fn custody_keys(host: &Host) -> Vec<String> {
    host.server.query(&["KEYS", "*:custody"]).await
}

#[tokio::test]
async fn recovery_leaves_every_kind_of_adopted_hold() {
    let host = Host::start().await;
    let kinds = [
        "mutex", "plain", "fair", "read", "write", "permits", "leader",
    ];
    host.holder(&kinds).await.kill().await;
    let client = adopter(&host).await;
    let id = async |name| holder_of(&client, name).await;
    let plain = client.mutex("plain").wire(Wire::Plain);
    let fixed = client.mutex("leader").fixed_lease(LONG);
    let (reader, writer) = (client.rw_lock("read"), client.rw_lock("write"));
    let semaphore = client.permit_semaphore("permits");
    let _guards = (
        client
            .mutex("mutex")
            .adopt(id("mutex").await)
            .await
            .unwrap(),
        plain.adopt(id("plain").await).await.unwrap(),
        fixed.adopt(id("leader").await).await.unwrap(),
        client
            .fair_mutex("fair")
            .adopt(id("fair").await)
            .await
            .unwrap(),
        reader.adopt_read(id("read").await).await.unwrap(),
        writer.adopt_write(id("write").await).await.unwrap(),
        semaphore.adopt(id("permits").await).await.unwrap(),
    );
    assert_eq!(host.recover().await, 0);
    assert_eq!(client.list("*").await.unwrap().len(), kinds.len() - 1);
    assert!(plain.is_locked().await.unwrap());
}

#[tokio::test]
async fn the_custody_follows_the_lease_and_ends_with_the_hold() {
    let host = Host::start().await;
    let _holder = host.holder(&["mutex", "leader"]).await;
    let client = adopter(&host).await;

    let renewed = client.mutex("mutex").ttl(Duration::from_secs(3));
    let guard = renewed
        .adopt(holder_of(&client, "mutex").await)
        .await
        .unwrap();
    let key = custody_keys(&host).await.remove(0);
    let () = host.server.query(&["DEL", &key]).await;
    eventually("a renewal", async || host.has(&key).await).await;
    drop(guard);
    eventually("the release", async || !host.has(&key).await).await;

    let fixed = client.mutex("leader").fixed_lease(LONG);
    let guard = fixed
        .adopt(holder_of(&client, "leader").await)
        .await
        .unwrap();
    guard.extend(LONG * 10).await.unwrap();
    let key = custody_keys(&host).await.remove(0);
    assert!(Duration::from_millis(host.server.query(&["PTTL", &key]).await) > LONG * 10);
    guard.release().await.unwrap();
    client.close().await;
    assert!(!host.has(&key).await);
}

#[tokio::test]
async fn a_hold_cannot_be_adopted_while_its_release_may_arrive() {
    let host = Host::start().await;
    host.holder(&["mutex"]).await.kill().await;
    let client = adopter(&host).await;
    let id = holder_of(&client, "mutex").await;
    assert_eq!(host.recover().await, 1);
    // This is the state before the release.
    let () = host
        .server
        .query(&["HSET", "mutex", id.as_str(), "1"])
        .await;
    for mutex in [
        client.mutex("mutex"),
        client.mutex("mutex").fixed_lease(LONG),
    ] {
        assert!(matches!(mutex.adopt(id.clone()).await, Err(Error::Lost(_))));
    }
}

#[tokio::test]
async fn both_sides_work_on_a_server_that_refuses_the_custody_key() {
    for refusal in [
        "CONFIG SET maxmemory 1",
        "ACL SETUSER default resetkeys ~mutex ~leader",
    ] {
        let host = Host::start().await;
        host.holder(&["mutex", "leader"]).await.kill().await;
        let client = adopter(&host).await;
        let id = holder_of(&client, "mutex").await;
        let () = host.server.query(&Vec::from_iter(refusal.split(' '))).await;
        let guard = client.mutex("mutex").adopt(id).await.unwrap();
        guard.release().await.unwrap();
        assert_eq!(host.recover().await, 1, "{refusal}");
    }
}

#[tokio::test]
async fn an_existing_custody_key_still_decides_on_a_full_server() {
    let host = Host::start().await;
    host.holder(&["mutex"]).await.kill().await;
    let client = adopter(&host).await;
    let id = holder_of(&client, "mutex").await;
    let guard = client.mutex("mutex").adopt(id).await.unwrap();
    let () = host
        .server
        .query(&["CONFIG", "SET", "maxmemory", "1"])
        .await;
    assert_eq!(host.recover().await, 0);
    guard.release().await.unwrap();
    client.close().await;
    assert_eq!(custody_keys(&host).await, [""; 0]);
}

#[tokio::test]
async fn an_existing_custody_key_still_decides_for_a_user_without_set() {
    let host = Host::start().await;
    host.holder(&["mutex"]).await.kill().await;
    let client = adopter(&host).await;
    let id = holder_of(&client, "mutex").await;
    let guard = client.mutex("mutex").adopt(id).await.unwrap();
    let deny_set = ["ACL", "SETUSER", "default", "-set"];
    let () = host.server.query(&deny_set).await;
    assert_eq!(host.recover().await, 0);

    let id = guard.forget();
    let key = custody_keys(&host).await.remove(0);
    let recovery: u8 = host.server.query(&["INCR", &key]).await;
    assert_eq!(recovery, 2);
    let error = client.mutex("mutex").adopt(id).await.unwrap_err();
    assert!(matches!(error, Error::Lost(_)), "{error:?}");
}

#[tokio::test]
async fn recovery_does_not_wait_for_replicas() {
    let host = Host::start().await;
    host.holder(&["mutex"]).await.kill().await;
    let builder = host.builder().replicas(1);
    let client = builder.connect(&host.server.url()).await.unwrap();
    assert_eq!(client.recover().await.unwrap(), 1);
}
