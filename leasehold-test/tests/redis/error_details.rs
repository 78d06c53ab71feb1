//! A program can read the cause of an error without its message.

use std::time::Duration;

use leasehold::{Client, Error, Loss, OptionalExtension, RedLock, UnavailableKind};
use leasehold_test::{Server, long_timeouts, step};

fn kind_of(error: Error) -> UnavailableKind {
    match error {
        Error::Unavailable { kind, .. } => kind,
        other => panic!("{other:?}"),
    }
}

fn address_of(server: &Server) -> String {
    format!("127.0.0.1:{}", server.port())
}

#[tokio::test]
async fn a_pause_a_full_server_and_an_outage_have_different_kinds() {
    let mut server = Server::start().await;
    let grace = Duration::from_secs(3600);
    let builder = long_timeouts().ttl(grace).failover_grace(grace);
    let client = builder.connect(&server.url()).await.unwrap();
    let error = client.mutex("x").try_lock().await.optional().unwrap_err();
    let remaining = error.grace_remaining();
    let kind = kind_of(error);
    assert!(
        matches!(&kind, UnavailableKind::Pause(pause) if Some(pause.remaining()) == remaining),
        "{kind:?}"
    );

    server
        .query::<()>(&["CONFIG", "SET", "maxclients", "1"])
        .await;
    let kind = kind_of(Client::connect(&server.url()).await.unwrap_err());
    assert!(matches!(kind, UnavailableKind::LoginRefused), "{kind:?}");

    server.kill();
    let kind = kind_of(Client::connect(&server.url()).await.unwrap_err());
    assert!(matches!(kind, UnavailableKind::Outage), "{kind:?}");
}

#[tokio::test]
async fn a_lost_lock_has_the_same_cause_in_its_error_and_its_lease() {
    let server = Server::start().await;
    for cause in [Loss::Expired, Loss::Removed, Loss::ClientClosed] {
        let client = long_timeouts().connect(&server.url()).await.unwrap();
        let mut mutex = client.mutex(&format!("{cause:?}"));
        if cause == Loss::Expired {
            mutex = mutex.fixed_lease(Duration::from_millis(500));
        }
        let guard = mutex.lock().await.unwrap();
        match cause {
            Loss::Removed => assert!(mutex.force_unlock().await.unwrap()),
            Loss::ClientClosed => assert_eq!(client.close_and_release().await.released, 1),
            _ => {}
        }
        let lease = guard.lease();
        let work = step("the loss", lease.while_held(std::future::pending::<()>())).await;
        assert!(
            matches!(work, Err(Error::Lost(lost)) if lost.loss() == Some(cause)),
            "{work:?}"
        );
        assert_eq!(lease.loss(), Some(cause));
    }
}

#[tokio::test]
async fn a_timeout_names_its_server() {
    let server = Server::start().await;
    let builder = long_timeouts().call_timeout(Duration::from_millis(200));
    let client = builder.connect(&server.url()).await.unwrap();
    server.pause();
    for error in [
        client.mutex("x").try_lock().await.optional().unwrap_err(),
        client.counter("n").load().await.unwrap_err(),
        client.counting_semaphore("s").release().await.unwrap_err(),
        client.value_mutex("v").get().await.unwrap_err(),
    ] {
        let Error::Timeout(timeout) = &error else {
            panic!("{error:?}");
        };
        assert_eq!(timeout.address(), Some(&*address_of(&server)));
    }
}

#[tokio::test]
async fn a_missing_quorum_names_each_server() {
    let (mut clients, mut addresses) = (vec![], vec![]);
    for _ in 0..3 {
        let server = Server::start().await;
        let builder = Client::builder().call_timeout(Duration::from_millis(200));
        clients.push(builder.connect(&server.url()).await.unwrap());
        addresses.push(address_of(&server));
    }
    // The servers have stopped.
    let lock = RedLock::new(&clients, "x");
    for error in [
        lock.try_lock().await.optional().unwrap_err(),
        lock.is_locked().await.unwrap_err(),
        lock.force_unlock().await.unwrap_err(),
    ] {
        let Error::NoQuorum(quorum) = &error else {
            panic!("{error:?}");
        };
        assert_eq!(quorum.addresses(), addresses);
        assert_eq!(quorum.answers().len(), 3);
    }
}

#[tokio::test]
async fn an_invalid_setting_is_named() {
    let (builder, url) = (Client::builder, "rediss://127.0.0.1:1");
    for (builder, url, settings) in [
        (builder(), "nonsense:", &["url"][..]),
        (builder().prefix("{}"), url, &["prefix"]),
        (
            builder().call_timeout(Duration::ZERO),
            url,
            &["call_timeout"],
        ),
        (builder().ca_certificate("text"), url, &["ca_certificate"]),
        (
            builder().password("a"),
            "redis://:b@127.0.0.1:1",
            &["url", "password"],
        ),
    ] {
        let error = builder.connect_lazy(url).unwrap_err();
        assert!(
            matches!(&error, Error::Config(invalid) if invalid.settings() == settings),
            "{error:?}"
        );
    }
}
