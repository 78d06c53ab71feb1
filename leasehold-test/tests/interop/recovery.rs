//! Waiters that know nothing of crash recovery get the lock of a killed process.
#![allow(clippy::unwrap_used, reason = "test helpers fail by panicking")]

use std::sync::Arc;

use leasehold_test::{
    Driver, HolderProcess, LONG, Library, Object, Server, eventually, long_timeouts,
};
use tokio::time::Instant;

use crate::fixture::{PEER_BINARY, Waiter};
use crate::old_leasehold::old;

/// The kinds of the holder and of the waiter.
const KINDS: [(&str, &str); 6] = [
    ("mutex", "mutex"),
    ("fair", "fair"),
    ("read", "write"),
    ("write", "write"),
    ("permits", "permits"),
    ("plain", "plain"),
];

async fn take_over(driver: Arc<Driver>, library: Library, kinds: &[(&str, &str)]) {
    let (server, dir) = (Server::start().await, tempfile::tempdir().unwrap());
    let (url, dir) = (server.url(), dir.path().to_str().unwrap());
    let _recovering = long_timeouts()
        .recovery_dir(dir)
        .connect(&url)
        .await
        .unwrap();
    let peer = driver.connect(library, &url, LONG).await;
    for (held, wanted) in kinds {
        let options = ["--delay", "500"];
        let mut holder = HolderProcess::spawn(env!("CARGO_BIN_EXE_crashing"), &url, dir, &options);
        holder.take(held, held).await;
        let waiter = Waiter::begin(&peer, &Object::new(wanted, held));
        eventually("the waiter has subscribed", async || {
            let channels = server.channels().await;
            channels.iter().any(|channel| channel.contains(held))
        })
        .await;
        let killed_at = Instant::now();
        holder.kill().await;
        waiter.held().await;
        eprintln!(
            "{} took over {held} in {:?}",
            library.name(),
            killed_at.elapsed()
        );
    }
    peer.close().await;
}

#[tokio::test]
async fn redisson_gets_the_locks_of_a_killed_process() {
    let driver = Driver::shared(Library::Redisson, PEER_BINARY);
    // It has no plain format.
    take_over(driver, Library::Redisson, &KINDS[..5]).await;
}

#[tokio::test]
async fn the_previous_release_gets_the_locks_of_a_killed_process() {
    let driver = Driver::start(Library::Leasehold, &old("peer"));
    take_over(driver, Library::Leasehold, &KINDS).await;
}
