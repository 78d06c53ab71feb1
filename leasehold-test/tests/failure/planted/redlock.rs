//! Tests that detect planted faults in RedLock.

use leasehold::{Client, Error, Memory, RedLock, testing};
use leasehold_test::{HANG, Server};

use crate::support::connect;

/// Returns two sets of clients, each with one client per store.
fn clients(stores: usize) -> (Vec<Client>, Vec<Client>) {
    let memories: Vec<_> = (0..stores).map(|_| Memory::new()).collect();
    let client = |memory| Client::builder().memory(memory);
    let (one, two) = (memories.iter().map(client), memories.iter().map(client));
    (one.collect(), two.collect())
}

#[tokio::test(start_paused = true)]
async fn half_of_the_stores_is_not_a_quorum() {
    let (one, two) = clients(4);
    let _first = one[0].mutex("x").lock().await.unwrap();
    let _second = one[1].mutex("x").lock().await.unwrap();
    assert!(RedLock::new(&two, "x").try_lock().await.unwrap().is_none());
}

#[tokio::test(start_paused = true)]
async fn an_error_does_not_count_as_a_grant() {
    let (one, two) = clients(3);
    for client in &one[..2] {
        testing::plant(client, "x", "no lock").unwrap();
    }
    let refused = RedLock::new(&two, "x").try_lock().await;
    assert!(matches!(refused, Err(Error::NoQuorum(_))), "{refused:?}");
}

#[tokio::test]
async fn a_recently_started_server_is_excluded_from_the_quorum() {
    let server = Server::start().await;
    let client = connect(&server.url()).await;
    // A timeout would also give `NoQuorum`, and hide the planted fault.
    let lock = RedLock::new([client], "x").answer_timeout(HANG);
    let refused = lock.try_lock().await;
    assert!(matches!(refused, Err(Error::NoQuorum(_))), "{refused:?}");
}

#[tokio::test(start_paused = true)]
async fn tokens_increase_across_different_majorities() {
    let (one, two) = clients(3);
    let ahead = one[0].counter("redisson_lock_token:{x}");
    ahead.store(8_000_000_000_000_000).await.unwrap();
    let lock = RedLock::new(&two, "x").fenced();
    let mut tokens = vec![];
    for excluded in [2, 0] {
        let blocker = one[excluded].mutex("x").lock().await.unwrap();
        let guard = lock.lock().await.unwrap();
        tokens.push(guard.token().unwrap());
        guard.release().await.unwrap();
        blocker.release().await.unwrap();
    }
    assert!(tokens[0] < tokens[1], "{tokens:?}");
}
