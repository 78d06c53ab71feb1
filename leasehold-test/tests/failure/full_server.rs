//! A server that has reached `maxmemory` and evicts nothing.

use leasehold::{Error, OptionalExtension, Refusal};
use leasehold_test::Server;

use crate::support::connect;

#[tokio::test]
async fn a_full_server_rejects_a_mutex_but_creates_multi_locks_and_counts() {
    let server = Server::start_with(&["--maxmemory-policy", "noeviction"]).await;
    let client = connect(&server.url()).await;
    server
        .query::<()>(&["CONFIG", "SET", "maxmemory", "1"])
        .await;
    let refused = client.mutex("mutex").try_lock().await.optional();
    let is_full = matches!(refused, Err(Error::Refused(Refusal::OutOfMemory(_))));
    assert!(is_full, "{refused:?}");

    let _guard = client.multi_lock(["a", "b"]).lock().await.unwrap();
    client.counter("counter").fetch_add(1).await.unwrap();
    assert!(client.latch("latch").try_set(1).await.unwrap());
    assert!(
        client
            .counting_semaphore("semaphore")
            .try_set_permits(1)
            .await
            .unwrap()
    );
    let exists = ["EXISTS", "a", "b", "counter", "latch", "semaphore"];
    assert_eq!(server.query::<usize>(&exists).await, 5);
}
