//! Basic locking on each multi-server deployment. The `failure` suite covers failover.

use leasehold::{Client, testing};
use leasehold_test::{Cluster, Group, Server, eventually};

use crate::support::{LONG, flush_retries, red_lock, step, until_waiting};

/// Checks acquisition, exclusion and wake-up for the lock "x", which must be stored on `master`.
async fn check_mutex(url: &str, master: &Server) {
    let holder = Client::connect(url).await.unwrap();
    let waiter = Client::connect(url).await.unwrap();
    let guard = holder.mutex("x").ttl(LONG).lock().await.unwrap();
    assert_eq!(master.keys().await, ["x"]);

    let mutex = waiter.mutex("x");
    assert!(mutex.try_lock().await.unwrap().is_none());
    let waiting = tokio::spawn(async move { mutex.lock().await.unwrap() });
    until_waiting(&waiter, 1).await;
    assert!(!waiting.is_finished());

    guard.release().await.unwrap();
    let guard = step("the waiter", waiting).await.unwrap();
    assert_eq!(testing::stats(&waiter).woken_by_message, 1);
    guard.release().await.unwrap();
    assert!(master.keys().await.is_empty());
}

#[tokio::test]
async fn sentinel_excludes_a_second_client_and_wakes_it_on_release() {
    let group = Group::start().await;
    check_mutex(&group.url(), &group.servers[group.master().await]).await;
}

#[tokio::test]
async fn cluster_excludes_a_second_client_and_wakes_it_on_release() {
    let cluster = Cluster::start().await;
    let master = cluster.master_of("x", None).await;
    check_mutex(&cluster.url(), &cluster.servers[master]).await;

    // One client reaches all three masters.
    let client = Client::connect(&cluster.url()).await.unwrap();
    let mut masters = vec![];
    for name in ["a", "b", "c"] {
        let master = cluster.master_of(name, None).await;
        assert!(!masters.contains(&master), "{name} shares a master");
        masters.push(master);
        let guard = client.mutex(name).lock().await.unwrap();
        assert_eq!(cluster.servers[master].keys().await, [name]);
        guard.release().await.unwrap();
    }
}

#[tokio::test]
async fn red_lock_excludes_a_second_client_and_wakes_it_on_release() {
    let (mut servers, mut holder, mut waiter) = (vec![], vec![], vec![]);
    for _ in 0..3 {
        // Only a durable server counts towards the quorum immediately after it starts.
        let server = Server::start_with(&["--appendonly", "yes", "--appendfsync", "always"]).await;
        holder.push(Client::connect(&server.url()).await.unwrap());
        waiter.push(Client::connect(&server.url()).await.unwrap());
        servers.push(server);
    }
    // The waiter also polls, and after a stall a poll can precede the notification.
    assert!(notified_handovers(&holder, &waiter, 3).await > 0);
}

/// Passes a RedLock from `holder` to `waiter` repeatedly. Returns the number of rounds in which a
/// notification woke the waiter.
pub(crate) async fn notified_handovers(holder: &[Client], waiter: &[Client], rounds: u32) -> u32 {
    let stats = || waiter.iter().map(testing::stats);
    let messages = || stats().map(|stats| stats.woken_by_message).sum::<u64>();
    let mut notified = 0;
    for _ in 0..rounds {
        let guard = step("the holder", red_lock(holder, "x").lock())
            .await
            .unwrap();
        let everywhere = async || guard.hold_ids().len() == holder.len();
        eventually("every server granted the lock", everywhere).await;

        let lock = red_lock(waiter, "x");
        assert!(step("try_lock", lock.try_lock()).await.unwrap().is_none());
        let waiting = tokio::spawn(async move { lock.lock().await.unwrap() });
        let subscribed = async || stats().any(|stats| stats.live > 0);
        eventually("the waiter is subscribed", subscribed).await;
        for client in waiter {
            flush_retries(client).await;
        }
        assert!(!waiting.is_finished());

        let before = messages();
        guard.release().await.unwrap();
        let guard = step("the waiter", waiting).await.unwrap();
        notified += u32::from(messages() > before);
        guard.release().await.unwrap();
    }
    notified
}
