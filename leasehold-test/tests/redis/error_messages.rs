//! Errors name the real cause and the offending value.

use std::error::Error as _;
use std::io;
use std::time::Duration;

use leasehold::{Backoff, Client, Error, OptionalExtension, Wait};
use leasehold_test::{LONG, Server};

#[track_caller]
fn assert_mentions(error: &Error, parts: &[&str]) {
    let message = error.to_string();
    for part in parts {
        assert!(message.contains(part), "{part:?} is not in {message:?}");
    }
}

#[tokio::test]
async fn a_sentinel_or_cluster_url_for_a_standalone_server_suggests_the_right_scheme() {
    let server = Server::start().await;
    let address = format!("127.0.0.1:{}", server.port());
    for (url, cause) in [
        (
            format!("redis-sentinel://{address}/main"),
            "is not a sentinel",
        ),
        (
            format!("redis-cluster://{address}"),
            "is not in cluster mode",
        ),
    ] {
        let error = Client::connect(&url).await.unwrap_err();
        let blames_url = matches!(&error, Error::Config(invalid) if invalid.settings() == ["url"]);
        assert!(blames_url, "{error:?}");
        assert_mentions(&error, &[cause, "redis://"]);
    }
}

#[tokio::test]
async fn a_standalone_server_does_not_show_that_a_stopped_sentinel_is_wrong_too() {
    let (server, mut stopped) = (Server::start().await, Server::start().await);
    stopped.kill();
    let ports = [server.port(), stopped.port()].map(|port| format!("127.0.0.1:{port}"));
    let url = format!("redis-sentinel://{}/main", ports.join(","));
    let error = Client::connect(&url).await.unwrap_err();
    assert!(error.is_retryable(), "{error:?}");
    assert_mentions(&error, &["is not a sentinel", "Connection refused"]);
}

#[tokio::test]
async fn the_error_is_that_of_the_first_sentinel_in_the_url_whichever_replies_first() {
    let ordinary = Server::start().await;
    let protected = Server::start_with(&["--requirepass", "secret"]).await;
    let connect = async |first: &Server, second: &Server| {
        let (first, second) = (first.port(), second.port());
        let url = format!("redis-sentinel://127.0.0.1:{first},127.0.0.1:{second}/main");
        Client::connect(&url).await.unwrap_err()
    };
    for _ in 0..20 {
        let error = connect(&ordinary, &protected).await;
        assert!(matches!(error, Error::Config(_)), "{error:?}");
        let error = connect(&protected, &ordinary).await;
        assert!(matches!(error, Error::Refused(_)), "{error:?}");
    }
}

#[tokio::test]
async fn a_standalone_url_for_a_sentinel_suggests_the_right_scheme() {
    let sentinel = Server::start_with(&["--sentinel"]).await;
    let error = Client::connect(&sentinel.url()).await.unwrap_err();
    assert_mentions(&error, &["is a sentinel", "redis-sentinel://"]);
}

#[tokio::test]
async fn a_disabled_command_is_not_reported_as_disabled_scripting() {
    let server = Server::start_with(&["--rename-command", "SCAN", ""]).await;
    let client = Client::connect(&server.url()).await.unwrap();
    let error = client.list("*").await.unwrap_err();
    assert_mentions(&error, &["disabled", "SCAN"]);
    assert!(!error.to_string().contains("script"), "{error}");
}

#[tokio::test]
async fn a_wrong_type_error_names_the_key() {
    let server = Server::start().await;
    let _: i64 = server.query(&["RPUSH", "orders", "1"]).await;
    let client = Client::connect(&server.url()).await.unwrap();
    let error = client
        .mutex("orders")
        .try_lock()
        .await
        .optional()
        .unwrap_err();
    assert_mentions(&error, &["\"orders\"", "wrong type"]);
}

#[tokio::test(start_paused = true)]
async fn a_lost_lock_names_its_cause() {
    let mutex = Client::memory().mutex("lock:a").fixed_lease(LONG);
    let guard = mutex.lock().await.unwrap();
    tokio::time::sleep(LONG * 2).await;
    let error = guard.release().await.unwrap_err();
    assert_mentions(&error, &["fixed lease expired"]);

    let guard = mutex.lock().await.unwrap();
    mutex.force_unlock().await.unwrap();
    let error = guard.release().await.unwrap_err();
    assert_mentions(&error, &["force-unlock", "evicted", "failover"]);
}

#[tokio::test]
async fn an_out_of_range_setting_reports_its_limit_and_value() {
    let client = Client::memory();
    let (short, long) = (Duration::from_millis(5), Duration::from_secs(7200));
    let mutex = || client.mutex("lock:a");
    let polling = |backoff| mutex().wait(Wait::Poll(backoff));
    for (mutex, expected) in [
        (
            mutex().ttl(short),
            "`ttl` must be between 150ms and 100 years, got 5ms",
        ),
        (
            mutex().fixed_lease(short),
            "between 10ms and 100 years, got 5ms",
        ),
        (
            polling(Backoff::constant(long)),
            "at most 1 hour, got 7200s",
        ),
        (
            polling(Backoff::constant(Duration::ZERO)),
            "greater than zero",
        ),
        (
            polling(Backoff::exponential(long, short, 2)),
            "(7200s) must not exceed",
        ),
        (
            polling(Backoff::exponential(short, short, 0)),
            "at least 1, got 0",
        ),
    ] {
        assert_mentions(&mutex.try_lock().await.optional().unwrap_err(), &[expected]);
    }
    let fair = client.fair_mutex("lock:a").keep_place(short);
    assert_mentions(
        &fair.try_lock().await.optional().unwrap_err(),
        &["`keep_place`", "150ms", "got 5ms"],
    );
}

#[tokio::test]
async fn a_connection_error_reports_its_cause_once() {
    let mut server = Server::start().await;
    server.kill();
    let error = Client::connect(&server.url()).await.unwrap_err();
    assert_mentions(&error, &["Connection refused"]);
    assert!(error.source().is_none(), "{error:?}");

    let Error::Unavailable { source, .. } = error else {
        panic!("{error:?}");
    };
    assert!(source.unwrap().is::<io::Error>());
}
