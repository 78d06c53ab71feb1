//! Clients with a failover grace.

mod conversions;
mod eras;
mod exclusion;
mod fencing;
mod holders;
mod search_control;
mod sentinels;
mod successors;
mod three_nodes;
mod url;
mod waiters;

use std::time::Duration;

use leasehold_sim::{Client, ClientBuilder};

use super::support::App;
use crate::world::deployment::Deployment;
use crate::world::marker::{self, GRACE_SLACK};
use crate::world::server::Server;

/// Returns a builder whose TTL is also its longest lease.
fn builder(ttl: Duration) -> ClientBuilder {
    Client::builder().ttl(ttl).failover_grace(ttl)
}

/// Connects, and waits until the grace of the first use has ended.
async fn connect(builder: ClientBuilder, url: &str) -> App {
    let app = App::connect(builder, url).await;
    let guard = app.client.mutex("lock:x").lock().await.unwrap();
    guard.release().await.unwrap();
    app
}

/// Returns when the latest era of `master` began.
async fn era_start(master: Server) -> Duration {
    let latest = marker::eras(master).await.into_iter().max();
    latest.unwrap().start
}

async fn grace_end(master: Server, longest_lease: Duration) -> Duration {
    era_start(master).await + longest_lease + GRACE_SLACK
}

/// Makes the next request start a new era, and keeps all locks.
async fn delete_marker(master: Server) {
    assert!(master.query::<bool>(&["DEL", "leasehold:era"]).await);
}

/// Returns the master that serves `lock:x`, and its replica.
async fn shard_of_lock(servers: &Deployment) -> (Server, Option<Server>) {
    for shard in 0..servers.shards.len() {
        let (master, replica) = servers.roles(shard).await;
        if master.try_query::<()>(&["EXISTS", "lock:x"]).await.is_ok() {
            return (master, replica);
        }
    }
    panic!("no master serves the lock");
}
