//! Servers that cannot be used as configured. The error must give the cause.

use std::time::Duration;

use leasehold::{ClientBuilder, Error, RedLock, Refusal};
use leasehold_test::{DURABLE, LONG, Server, long_timeouts, step};

use crate::service::{PASSWORD, raw_connection};
use crate::{fronts, profiles};

/// Returns the error from connecting or, if that succeeds, from the first acquire.
async fn first_error(builder: ClientBuilder, url: &str) -> Error {
    let acquire = async { builder.connect(url).await?.mutex("lock:a").lock().await };
    step("the error", acquire).await.unwrap_err()
}

#[tokio::test]
async fn a_redis_url_for_a_sentinel_names_the_sentinel_url() {
    let (master, sentinel) = (
        Server::start().await,
        Server::start_with(&["--sentinel"]).await,
    );
    let port = master.port().to_string();
    let monitor = ["SENTINEL", "MONITOR", "locks", "127.0.0.1", &port, "1"];
    sentinel.query::<()>(&monitor).await;
    let error = first_error(long_timeouts(), &sentinel.url()).await;
    assert!(error.to_string().contains("redis-sentinel://"), "{error}");
}

#[tokio::test]
async fn a_wrong_password_is_permanent_on_every_kind_of_server() {
    let with_password = format!("requirepass {PASSWORD}");
    for (service, user) in [
        (profiles::kvrocks().await, ""),
        (profiles::kvrocks_with(&with_password).await, ""),
        (profiles::kvrocks_with(&with_password).await, "app"),
        (profiles::twemproxy_with_password().await, ""),
        (profiles::envoy_without_hello().await, ""),
        (profiles::redis_software_without_hello().await, "app"),
        (profiles::redis_software_without_resp3().await, "app"),
    ] {
        let address = service.urls[0].rsplit(['/', '@']).next().unwrap();
        let url = format!("redis://{user}:hunter2@{address}");
        let error = first_error(service.builder(), &url).await;
        assert!(matches!(error, Error::Refused(Refusal::Auth(_))), "{error}");
        assert!(!format!("{error:?}").contains("hunter2"));
    }
}

#[tokio::test]
async fn garnet_without_lua_is_reported_as_having_scripts_disabled() {
    let service = profiles::behind(fronts::garnet_without_lua).await;
    let error = first_error(service.builder(), &service.urls[0]).await;
    let is_disabled = matches!(error, Error::Refused(Refusal::ScriptsDisabled(_)));
    assert!(is_disabled, "{error:?}");
    assert!(error.to_string().contains("Lua scripting"), "{error}");
}

#[tokio::test]
async fn a_keydb_active_replica_is_refused() {
    for masters in [1, 2] {
        let service = profiles::behind(fronts::keydb_active_replica(masters)).await;
        let error = first_error(service.builder(), &service.urls[0]).await;
        let message = error.to_string().replace('-', " ");
        assert!(message.contains("active replica"), "{masters}: {error}");
        assert!(service.keys().await.concat().is_empty());
    }
}

#[tokio::test]
async fn waiting_for_replicas_is_a_configuration_error_without_wait() {
    for service in [
        profiles::garnet().await,
        profiles::elasticache_serverless().await,
        profiles::envoy_without_hello().await,
        profiles::twemproxy().await,
    ] {
        let error = first_error(service.builder().replicas(1), &service.urls[0]).await;
        assert!(matches!(error, Error::Config { .. }), "{error:?}");
        assert!(error.to_string().contains("WAIT"), "{error}");
    }
}

#[tokio::test]
async fn listing_locks_fails_and_names_the_command_without_scan() {
    for service in [
        profiles::envoy_without_info().await,
        profiles::twemproxy().await,
    ] {
        let [client, _] = service.clients().await;
        let guard = step("the acquire", client.mutex("lock:a").lock()).await;
        let error = step("the error", client.list("*")).await.unwrap_err();
        assert!(error.to_string().to_uppercase().contains("SCAN"), "{error}");
        step("the release", guard.unwrap().release()).await.unwrap();
    }
}

/// The proxy keeps the client's connection open while a shard restarts and loses its locks.
#[tokio::test]
async fn a_red_lock_is_refused_behind_a_proxy_that_hides_restarts() {
    for service in [
        profiles::envoy_without_info().await,
        profiles::twemproxy().await,
    ] {
        let [client, _] = service.clients().await;
        let lock = RedLock::new(std::slice::from_ref(&client), "lock:a").answer_timeout(LONG);
        let error = step("the error", lock.lock()).await.unwrap_err();
        assert!(error.to_string().contains("behind a proxy"), "{error}");
        client.close().await;
        assert!(service.keys().await.concat().is_empty());
    }
}

#[tokio::test]
async fn a_server_behind_a_proxy_does_not_keep_a_red_lock_held() {
    let service = profiles::twemproxy().await;
    let [proxied, _] = service.clients().await;
    let mut servers = [
        Server::start_with(&DURABLE).await,
        Server::start_with(&DURABLE).await,
    ];
    let mut clients = vec![proxied];
    for server in &servers {
        clients.push(long_timeouts().connect(&server.url()).await.unwrap());
    }
    let lock = RedLock::new(&clients, "lock:a").ttl(Duration::from_secs(2));
    let guard = step("the acquire", lock.answer_timeout(LONG).lock())
        .await
        .unwrap();
    servers[0].kill();
    step("the loss", guard.lost()).await;
    assert!(matches!(guard.release().await, Err(Error::Lost(_))));
}

#[tokio::test]
async fn a_proxy_without_a_reachable_shard_is_an_outage() {
    let service = profiles::twemproxy().await;
    let [client, _] = service.clients().await;
    client.check_health().await.unwrap();
    for shard in &service.shards {
        let mut connection = raw_connection(shard).await;
        let reply = redis::cmd("SHUTDOWN").exec_async(&mut connection).await;
        assert!(reply.is_err(), "the server closes the connection");
    }
    let error = step("the check", client.check_health()).await.unwrap_err();
    assert!(matches!(error, Error::Unavailable { .. }), "{error:?}");
}
