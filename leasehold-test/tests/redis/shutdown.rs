//! A closed client stops its tasks and connections.

use std::time::Duration;

use leasehold::{Client, Error, OptionalExtension};
use leasehold_test::{Cluster, LONG, Server, WAIT, eventually, long_timeouts};
use tokio::runtime::Handle;

/// The reaper and the deferred task queue wait for work until the last handle is dropped.
const IDLE_TASKS: usize = 2;

/// Waits until the runtime of this test has at most `count` tasks.
async fn assert_tasks_drop_to(count: usize) {
    let metrics = Handle::current().metrics();
    let stopped = async || metrics.num_alive_tasks() <= count;
    eventually("the client's tasks have stopped", stopped).await;
}

async fn connect(server: &Server, call_timeout: Duration) -> Client {
    let builder = long_timeouts().call_timeout(call_timeout);
    builder.connect(&server.url()).await.unwrap()
}

#[tokio::test]
async fn close_reports_a_damaged_lock_as_unreleased() {
    let server = Server::start().await;
    let client = connect(&server, LONG).await;
    let writer = client.rw_lock("x").fixed_lease(LONG).write().await.unwrap();
    let mut fields: Vec<String> = server.query(&["HKEYS", "x"]).await;
    fields.retain(|field| field != "mode");
    server.query::<()>(&["HSET", "x", &fields[0], "text"]).await;
    drop(writer);
    let report = client.close().await;
    assert_eq!((report.released, report.unreleased), (0, 1));
}

#[tokio::test]
async fn close_abandons_releases_for_an_unreachable_server() {
    let mut server = Server::start().await;
    let client = connect(&server, WAIT).await;
    let lock = async |name| client.mutex(name).fixed_lease(LONG).lock().await.unwrap();
    let (before, after) = (lock("before").await, lock("after").await);
    server.kill();
    drop(before);
    let report = client.close().await;
    assert_eq!((report.unreleased, report.outstanding), (1, 1));
    drop(after);
    assert_tasks_drop_to(0).await;
}

#[tokio::test]
async fn a_lock_handle_does_not_keep_a_closed_client_connected() {
    let server = Cluster::single_node(&[]).await;
    for scheme in ["redis", "redis-cluster"] {
        let url = format!("{scheme}://127.0.0.1:{}", server.port());
        let client = long_timeouts().connect(&url).await.unwrap();
        let mutex = client.mutex("x");
        client.close().await;
        assert_tasks_drop_to(IDLE_TASKS).await;
        assert!(matches!(mutex.lock().await, Err(Error::Closed(_))));
    }
}

#[tokio::test]
async fn a_closed_client_stays_connected_until_its_last_guard_is_gone() {
    let server = Server::start().await;
    let client = connect(&server, LONG).await;
    let lock = async |name| client.mutex(name).fixed_lease(LONG).lock().await.unwrap();
    let (dropped, forgotten) = (lock("dropped").await, lock("forgotten").await);
    client.clone().close().await;
    client.clone().close().await;
    server
        .query::<u64>(&["CLIENT", "KILL", "TYPE", "normal"])
        .await;
    drop(dropped);
    eventually("the lock is released", async || {
        server.keys().await == ["forgotten"]
    })
    .await;
    let _ = forgotten.forget();
    assert_tasks_drop_to(IDLE_TASKS).await;
}

#[tokio::test]
async fn a_cancelled_close_still_disconnects() {
    let server = Server::start().await;
    let client = connect(&server, LONG).await;
    drop(client.mutex("x").lock().await.unwrap());
    tokio::select! {
        biased;
        report = client.clone().close() => panic!("a release is pending: {report:?}"),
        () = std::future::ready(()) => {}
    }
    assert_tasks_drop_to(IDLE_TASKS).await;
    assert!(server.keys().await.is_empty());
}

#[tokio::test]
async fn try_lock_waits_for_the_release_of_a_guard_that_was_dropped_while_disconnected() {
    let server = Server::start().await;
    let client = connect(&server, LONG).await;
    let mutex = client.mutex("x").ttl(LONG);
    for pass in 0..5 {
        let guard = mutex.try_lock().await.optional().unwrap();
        assert!(guard.is_some(), "pass {pass}");
        server
            .query::<u64>(&["CLIENT", "KILL", "TYPE", "normal"])
            .await;
    }
}
