//! Unix sockets, connection labels and key prefixes, against real servers.

use leasehold::{Client, Error, Refusal};
use leasehold_test::{HANG, Server, TTL, eventually, spawn};
use tokio::time::timeout;

#[tokio::test]
async fn a_unix_socket_url_supports_database_user_and_password() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("a socket");
    let path = path.to_str().unwrap();
    let server = Server::start_with(&["--unixsocket", path]).await;
    let user = [
        "ACL",
        "SETUSER",
        "ann",
        "on",
        ">hun&ter@2",
        "~*",
        "&*",
        "+@all",
    ];
    server.query::<()>(&user).await;
    let base_url = format!("unix://{}", path.replace(' ', "%20"));
    let url = format!("{base_url}?db=3&user=ann&pass=hun%26ter@2");
    let (one, two) = (
        Client::builder()
            .key_tracking(false)
            .connect(&url)
            .await
            .unwrap(),
        Client::builder()
            .key_tracking(false)
            .connect(&url)
            .await
            .unwrap(),
    );
    let guard = one.mutex("m").lock().await.unwrap();
    assert!(server.keys().await.is_empty(), "database 0");
    let list: String = server.query(&["CLIENT", "LIST"]).await;
    assert_eq!(list.matches("user=ann").count(), 2, "{list}");
    let mutex = two.mutex("m");
    let waiting = spawn(async move { mutex.lock().await.unwrap() });
    eventually("the waiter is subscribed", async || {
        server
            .query::<Vec<String>>(&["PUBSUB", "CHANNELS"])
            .await
            .len()
            == 1
    })
    .await;
    guard.release().await.unwrap();
    let guard = timeout(HANG, waiting).await.unwrap().unwrap();
    // A reconnect uses the same database and credentials.
    server
        .query::<u64>(&["CLIENT", "KILL", "USER", "ann"])
        .await;
    guard.release().await.unwrap();
    assert!(!two.mutex("m").is_locked().await.unwrap());
    let plain = Client::connect(&base_url).await.unwrap();
    assert!(!plain.mutex("m").is_locked().await.unwrap());

    let wrong = Client::connect(&format!("{base_url}?user=ann&pass=hunter2")).await;
    let wrong = wrong.unwrap_err();
    assert!(
        matches!(wrong, Error::Refused(Refusal::Auth(_))),
        "{wrong:?}"
    );
    assert!(!format!("{wrong} {wrong:?}").contains("hunter2"));
    let dir = tempfile::tempdir().unwrap();
    let unix = format!("unix://{}", dir.path().join("missing").display());
    let missing = Client::connect(&unix).await.unwrap_err();
    assert!(matches!(missing, Error::Unavailable { .. }), "{missing:?}");
}

#[tokio::test]
async fn connections_are_named_after_the_label() {
    let server = Server::start().await;
    let builder = || Client::builder().label("night ly\u{e9}");
    let (one, two) = (
        builder().connect(&server.url()).await.unwrap(),
        builder().connect(&server.url()).await.unwrap(),
    );
    let guard = one.mutex("m").lock().await.unwrap();
    let mutex = two.mutex("m");
    let waiting = spawn(async move { mutex.lock().await.unwrap() });
    eventually("all three connections are named", async || {
        let list: String = server.query(&["CLIENT", "LIST"]).await;
        list.matches("name=leasehold:night_ly_ ").count() == 3
    })
    .await;
    guard.release().await.unwrap();
    drop(timeout(HANG, waiting).await.unwrap().unwrap());
    for bad in ["a\nb", &"x".repeat(101)] {
        let error = Client::builder().label(bad).connect(&server.url()).await;
        assert!(matches!(error, Err(Error::Config(_))), "{error:?}");
    }
}

/// Report: <https://github.com/redisson/redisson/issues/4925>
#[tokio::test]
async fn each_key_and_channel_is_prefixed_once() {
    use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
    let server = Server::start().await;
    let builder = || Client::builder().prefix("p:");
    let (one, two) = (
        builder().connect(&server.url()).await.unwrap(),
        builder().connect(&server.url()).await.unwrap(),
    );
    let stream = tokio::net::TcpStream::connect(("127.0.0.1", server.port())).await;
    let mut monitor = BufReader::new(stream.unwrap());
    monitor.write_all(b"MONITOR\r\n").await.unwrap();
    monitor.read_line(&mut String::new()).await.unwrap();
    let guard = one.mutex("m").lock().await.unwrap();
    let mutex = two.mutex("m").ttl(TTL);
    let waiting = spawn(async move { mutex.lock().await.unwrap() });
    eventually("the waiter is subscribed", async || {
        leasehold::testing::stats(&two).listening == 1
    })
    .await;
    guard.release().await.unwrap();
    let guard = timeout(HANG, waiting).await.unwrap().unwrap();
    eventually("the lease is renewed", async || {
        leasehold::testing::stats(&two).renewal_batches > 0
    })
    .await;
    assert!(two.mutex("m").is_locked().await.unwrap());
    assert!(two.mutex("m").force_unlock().await.unwrap());
    drop(guard);
    two.close().await;
    server.query::<()>(&["ECHO", "the end"]).await;
    let (mut seen, mut names) = (String::new(), 0);
    while !seen.contains("the end") {
        seen.clear();
        monitor.read_line(&mut seen).await.unwrap();
        // Keys and channels of the lock are the arguments that end in its name.
        let words = seen.split('"').filter(|word| word.ends_with(['m', '}']));
        for word in words.filter(|word| !word.contains(' ') && word.contains([':', '{'])) {
            let good = ["p:m", "redisson_lock__channel:{p:m}"].contains(&word);
            assert!(good, "{word:?} in {seen}");
            names += 1;
        }
        assert!(!seen.contains("\"m\""), "{seen}");
    }
    assert!(names > 10, "{names}");
}
