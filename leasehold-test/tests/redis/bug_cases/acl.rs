//! AU: users whose rights cover a lock, but not all that belongs to it.

use std::time::Duration;

use leasehold::{Client, Error, Refusal, testing};
use leasehold_test::{HANG, Server, TTL, eventually};
use tokio::time::{Instant, timeout};

use crate::bug_cases::keys::nothing_left;
use crate::bug_cases::{on_server, waiter};

on_server! {
    au_01_a_release_that_may_not_be_announced_is_a_release: current_thread,
    au_02_a_lock_needs_no_key_but_its_own_to_be_released: current_thread,
}

/// A client of a user with these keys and channels, and one that may do everything.
async fn limited(server: &Server, rights: &[&str]) -> (Client, Client) {
    let user = [
        "ACL",
        "SETUSER",
        "few",
        "on",
        "nopass",
        "resetchannels",
        "+@all",
    ];
    server.query::<()>(&[&user, rights].concat()).await;
    let url = format!("redis://few@127.0.0.1:{}", server.port());
    let few = Client::connect(&url).await.unwrap();
    let all = Client::connect(&server.url()).await.unwrap();
    (few, all)
}

async fn au_01_a_release_that_may_not_be_announced_is_a_release(server: Server) {
    let (a, b) = limited(&server, &["~*"]).await;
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
    nothing_left(&a, "the release");
    let again = mutex.adopt(hold).await.map(drop);
    assert!(matches!(again, Err(Error::Lost(_))), "{again:?}");
    // B was told that the lock is held so long.
    let next = timeout(HANG, waiting).await.expect("B looks");
    next.unwrap().release().await.unwrap();
    assert_eq!(
        testing::stats(&b).woken_by_message,
        0,
        "{:?}",
        begun.elapsed()
    );
}

async fn au_02_a_lock_needs_no_key_but_its_own_to_be_released(server: Server) {
    let (a, b) = limited(&server, &["~app:*"]).await;
    let guard = a.mutex("app:x").ttl(TTL).lock().await.unwrap();
    let waiting = waiter(&b, &b.mutex("app:x")).await;
    guard.release().await.unwrap();
    let next = timeout(HANG, waiting).await.expect("B gets in");
    next.unwrap().release().await.unwrap();

    // A kind that does need another key says so when it is taken.
    for mutex in [a.mutex("app:x").fenced(), a.mutex("y")] {
        let refused = mutex.lock().await;
        let denied = matches!(refused, Err(Error::Refused(Refusal::Permission(_))));
        assert!(denied, "{refused:?}");
    }
    assert_eq!(server.keys().await, Vec::<String>::new());
    nothing_left(&a, "a refusal");
}
