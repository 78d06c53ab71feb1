//! ACL users with access to a lock's key but not to its channel or helper keys.

use std::time::Duration;

use leasehold::{Client, Error, Refusal, testing};
use leasehold_test::{HANG, Server, TTL, eventually};
use tokio::time::{Instant, timeout};

use crate::bug_cases::keys::assert_idle;
use crate::bug_cases::{on_server, waiter};

on_server! {
    a_release_succeeds_without_permission_to_publish: current_thread,
    a_release_needs_access_only_to_the_lock_key: current_thread,
}

/// Returns a client restricted by these ACL rules, and an unrestricted one.
async fn restricted_clients(server: &Server, rules: &[&str]) -> (Client, Client) {
    let user = [
        "ACL",
        "SETUSER",
        "few",
        "on",
        "nopass",
        "resetchannels",
        "+@all",
    ];
    server.query::<()>(&[&user, rules].concat()).await;
    let url = format!("redis://few@127.0.0.1:{}", server.port());
    let restricted = Client::connect(&url).await.unwrap();
    let unrestricted = Client::connect(&server.url()).await.unwrap();
    (restricted, unrestricted)
}

/// Report: <https://github.com/redis/redis/issues/12418>
async fn a_release_succeeds_without_permission_to_publish(server: Server) {
    let (a, b) = restricted_clients(&server, &["~*"]).await;
    let lease = Duration::from_secs(2);
    let mutex = a.mutex("x").ttl(lease);
    let guard = mutex.lock().await.unwrap();
    let hold = guard.hold_id().clone();
    let waiting = waiter(&b, &b.mutex("x")).await;

    // Each attempt on a busy lock calls HLEN. B makes one before and one after subscribing.
    eventually("B has retried", async || server.calls("hlen").await >= 2).await;
    let begun = Instant::now();
    guard.release().await.unwrap();
    assert_eq!(server.keys().await, Vec::<String>::new());
    assert_idle(&a, "the release");
    let again = mutex.adopt(hold).await.map(drop);
    assert!(matches!(again, Err(Error::Lost(_))), "{again:?}");
    // B retries when the TTL from its last reply elapses.
    let next = timeout(HANG, waiting).await.expect("B retries");
    next.unwrap().release().await.unwrap();
    assert_eq!(
        testing::stats(&b).woken_by_message,
        0,
        "{:?}",
        begun.elapsed()
    );
}

/// Report: <https://github.com/redisson/redisson/issues/5439>
async fn a_release_needs_access_only_to_the_lock_key(server: Server) {
    let (a, b) = restricted_clients(&server, &["~app:*"]).await;
    let guard = a.mutex("app:x").ttl(TTL).lock().await.unwrap();
    let waiting = waiter(&b, &b.mutex("app:x")).await;
    guard.release().await.unwrap();
    let next = timeout(HANG, waiting).await.expect("B acquires the lock");
    next.unwrap().release().await.unwrap();

    // A lock that needs an inaccessible key fails at acquisition.
    for mutex in [a.mutex("app:x").fenced(), a.mutex("y")] {
        let refused = mutex.lock().await;
        let denied = matches!(refused, Err(Error::Refused(Refusal::Permission(_))));
        assert!(denied, "{refused:?}");
    }
    assert_eq!(server.keys().await, Vec::<String>::new());
    assert_idle(&a, "a refusal");
}
