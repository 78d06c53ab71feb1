//! A client of the second release, which counts the turns of others by their notifications.

use std::cell::Cell;

use futures_util::future::join_all;
use leasehold_test::{Driver, LONG, Library, Object, Peer, Server};

use crate::fixture::PEER_BINARY;

pub(crate) const OLD_DRIVER: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../target/interop/old-leasehold/driver"
);

/// Returns an old client and a current one.
async fn connect(server: &Server) -> Vec<Peer> {
    let connect = async |program| {
        let driver = Driver::start(Library::Leasehold, program);
        driver
            .connect(Library::Leasehold, &server.url(), LONG)
            .await
    };
    join_all([OLD_DRIVER, PEER_BINARY].map(connect)).await
}

#[tokio::test]
async fn busy_old_and_new_clients_take_turns() {
    let server = Server::start().await;
    let peers = connect(&server).await;
    for kind in ["mutex", "plain", "fair", "write"] {
        let lock = Object::new(kind, kind);
        let (is_held, last_client, turns) = (Cell::new(false), Cell::new(0), Cell::new(0));
        let work = async |(client, actor): (usize, u64)| {
            let peer = peers[client].other(actor);
            while turns.get() < 20 {
                peer.lock(&lock).await;
                assert!(!is_held.replace(true), "{kind} has two holders");
                turns.set(turns.get() + u32::from(last_client.replace(client) != client));
                assert!(server.query::<bool>(&["EXISTS", kind]).await);
                is_held.set(false);
                peer.unlock(&lock).await;
            }
        };
        let workers = (0..4).flat_map(|actor| [(0, actor), (1, actor)]);
        join_all(workers.map(work)).await;
        assert!(!server.query::<bool>(&["EXISTS", kind]).await);
    }
}

#[tokio::test]
async fn one_reader_excludes_writers_after_many_readers_of_the_other_version() {
    let server = Server::start().await;
    let peers = connect(&server).await;
    let (read, write) = (Object::new("read", "r"), Object::new("write", "r"));
    for (one, other) in [(&peers[0], &peers[1]), (&peers[1], &peers[0])] {
        one.lock(&read).await;
        let readers: Vec<_> = (1..=64).map(|actor| other.other(actor)).collect();
        join_all(readers.iter().map(|reader| reader.lock(&read))).await;
        join_all(readers.iter().map(|reader| reader.unlock(&read))).await;
        assert!(!other.try_lock(&write).await);
        one.unlock(&read).await;
        assert!(other.try_lock(&write).await);
        other.unlock(&write).await;
    }
}
