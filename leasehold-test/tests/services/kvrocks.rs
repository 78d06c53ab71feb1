//! What Kvrocks does in its own way.

use leasehold_test::server::query;
use leasehold_test::{Daemon, long_timeouts, within};

use crate::service::{raw_connection, url};

#[tokio::test]
async fn a_client_waits_for_a_replica_although_wait_rejects_a_count_of_zero() {
    let master = Daemon::kvrocks("").await;
    let url_of_master = url(master.port());
    let connect = long_timeouts().replicas(1).connect(&url_of_master);
    let mutex = connect.await.unwrap().mutex("lock:a");
    // Kvrocks can reply twice to the client's first `WAIT` if a replica acknowledges it as it times out.
    let replica = Daemon::kvrocks(&format!("slaveof 127.0.0.1 {}", master.port())).await;
    let _guard = within("the lock", mutex.lock()).await.unwrap();
    let mut connection = raw_connection(&url(replica.port())).await;
    let exists: bool = query(&mut connection, &["EXISTS", "lock:a"]).await;
    assert!(exists);
}
