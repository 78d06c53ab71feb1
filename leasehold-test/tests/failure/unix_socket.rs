//! On a Unix socket, all clients have the same address.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;

use futures_util::poll;
use leasehold_test::{Server, eventually, long_timeouts, step};

#[tokio::test]
async fn a_retry_after_a_restart_kills_no_connection_of_another_program() {
    let dir = tempfile::tempdir().unwrap();
    let socket = dir.path().join("socket");
    let link = dir.path().join("link");
    let mut server = Server::start_with(&["--unixsocket", socket.to_str().unwrap()]).await;
    let connect_others =
        |count| Vec::from_iter((0..count).map(|_| UnixStream::connect(&socket).unwrap()));
    // The client gets an ID that one of the other connections has after the restart.
    drop(connect_others(20));
    std::os::unix::fs::symlink(&socket, &link).unwrap();
    let url = format!("unix://{}", link.display());
    let client = long_timeouts().connect(&url).await.unwrap();
    std::fs::remove_file(&link).unwrap();

    server
        .query::<()>(&["CLIENT", "PAUSE", "600000", "WRITE"])
        .await;
    let mutex = client.mutex("x");
    let mut acquire = Box::pin(mutex.lock());
    assert!(poll!(&mut acquire).is_pending());
    eventually("the acquire has arrived", async || {
        let clients: String = server.query(&["INFO", "clients"]).await;
        clients.contains("blocked_clients:1")
    })
    .await;
    server.restart().await;
    let others = connect_others(40);
    std::os::unix::fs::symlink(&socket, &link).unwrap();
    let _guard = step("the acquire", acquire).await.unwrap();
    for mut other in others {
        let mut reply = [0; 7];
        other.write_all(b"PING\r\n").unwrap();
        other.read_exact(&mut reply).unwrap();
        assert_eq!(&reply, b"+PONG\r\n");
    }
}
