//! Tests of the fault-injecting proxy itself.

use std::time::Duration;

use leasehold::Client;
use leasehold_test::proxy::{Action, Direction, Flow, Point, Proxy, Trigger};
use leasehold_test::{LONG, Server, eventually, spawn, within};
use redis::aio::MultiplexedConnection;
use redis::{AsyncConnectionConfig, RedisResult};
use tokio::task::JoinHandle;
use tokio::time::Instant;

const DELAY: Duration = Duration::from_millis(200);

async fn set_up() -> (Server, Proxy) {
    let server = Server::start().await;
    let proxy = Proxy::start(server.port()).await;
    (server, proxy)
}

async fn connect(proxy: &Proxy) -> MultiplexedConnection {
    let client = redis::Client::open(proxy.url()).expect("the URL is well formed");
    let config = AsyncConnectionConfig::new().set_response_timeout(Some(Duration::from_secs(20)));
    client
        .get_multiplexed_async_connection_with_config(&config)
        .await
        .expect("the server accepts a connection")
}

/// Sends `INCR key` in a background task.
fn incr(connection: &MultiplexedConnection, key: &str) -> JoinHandle<RedisResult<u64>> {
    let mut connection = connection.clone();
    let mut command = redis::cmd("INCR");
    command.arg(key);
    spawn(async move { command.query_async(&mut connection).await })
}

async fn counter_value(server: &Server, key: &str) -> u64 {
    server
        .query::<Option<u64>>(&["GET", key])
        .await
        .unwrap_or(0)
}

#[tokio::test]
async fn a_request_executes_only_if_the_fault_point_is_after_execution() {
    let (server, proxy) = set_up().await;
    for (point, executed) in [
        (Point::BeforeExecution, 0),
        (Point::HalfSent, 0),
        (Point::AfterExecution, 1),
    ] {
        let key = format!("{point:?}");
        let connection = connect(&proxy).await;
        let fault = proxy.inject(Trigger::command("incr"), point, Action::Disconnect);
        assert!(!fault.has_fired());
        within("the call", incr(&connection, &key))
            .await
            .unwrap()
            .unwrap_err();
        fault.fired().await;
        assert_eq!(counter_value(&server, &key).await, executed, "{point:?}");
    }
}

#[tokio::test]
async fn a_fault_fires_once_on_the_matching_request() {
    let (server, proxy) = set_up().await;
    let (first, second) = (connect(&proxy).await, connect(&proxy).await);
    let trigger = Trigger::matching(|words| words == ["INCR", "x"])
        .on(1)
        .nth(2);
    let fault = proxy.inject(trigger, Point::BeforeExecution, Action::Disconnect);
    for (connection, key) in [(&first, "x"), (&first, "x"), (&second, "y"), (&second, "x")] {
        incr(connection, key).await.unwrap().unwrap();
        assert!(!fault.has_fired());
    }
    incr(&second, "x").await.unwrap().unwrap_err();
    assert!(fault.has_fired());
    assert_eq!(incr(&connect(&proxy).await, "x").await.unwrap().unwrap(), 4);
    assert_eq!(server.calls("incr").await, 5);
}

#[tokio::test]
async fn a_muted_connection_buffers_traffic_until_resumed() {
    let (server, proxy) = set_up().await;
    for (point, executed) in [
        (Point::BeforeExecution, 1),
        (Point::HalfSent, 1),
        (Point::AfterExecution, 3),
    ] {
        let key = format!("{point:?}");
        let connection = connect(&proxy).await;
        let fault = proxy.inject(Trigger::command("INCR").nth(2), point, Action::Stall);
        let calls: Vec<_> = (0..3).map(|_| incr(&connection, &key)).collect();
        fault.fired().await;
        eventually("the unmuted traffic is delivered", async || {
            counter_value(&server, &key).await == executed && calls[0].is_finished()
        })
        .await;
        tokio::time::sleep(DELAY).await;
        assert_eq!(
            calls.iter().filter(|call| call.is_finished()).count(),
            1,
            "{point:?}"
        );
        assert_eq!(counter_value(&server, &key).await, executed, "{point:?}");
        fault.resume();
        for (call, reply) in calls.into_iter().zip(1..) {
            assert_eq!(
                within("the reply", call).await.unwrap().unwrap(),
                reply,
                "{point:?}"
            );
        }
    }
}

#[tokio::test]
async fn an_in_flight_request_can_outlive_its_client() {
    let (server, proxy) = set_up().await;
    let connection = connect(&proxy).await;
    let fault = proxy.inject(
        Trigger::command("INCR"),
        Point::BeforeExecution,
        Action::Stall,
    );
    let call = incr(&connection, "x");
    fault.fired().await;
    call.abort();
    drop(connection);
    assert_eq!(counter_value(&server, "x").await, 0);
    fault.resume();
    eventually("the request executes", async || {
        counter_value(&server, "x").await == 1
    })
    .await;
}

#[tokio::test]
async fn a_connection_can_be_closed_on_one_side_only() {
    let (server, proxy) = set_up().await;
    let (kept, left) = (connect(&proxy).await, connect(&proxy).await);
    let connections = async || {
        let list: String = server.query(&["CLIENT", "LIST", "TYPE", "normal"]).await;
        // Exclude the connection that sent this query.
        list.lines().count() - 1
    };
    // The server may still list the connection of an earlier query.
    eventually("two are connected", async || connections().await == 2).await;
    let fault = proxy.inject(
        Trigger::command("INCR"),
        Point::AfterExecution,
        Action::DisconnectServer,
    );
    let call = incr(&kept, "x");
    fault.fired().await;
    eventually("the server sees the disconnect", async || {
        connections().await == 1
    })
    .await;
    tokio::time::sleep(DELAY).await;
    assert!(!call.is_finished());
    proxy.inject(
        Trigger::command("INCR"),
        Point::AfterExecution,
        Action::DisconnectClient,
    );
    within("the disconnect", incr(&left, "x"))
        .await
        .unwrap()
        .unwrap_err();
    tokio::time::sleep(DELAY).await;
    eventually("one stays connected", async || connections().await == 1).await;
    assert_eq!(counter_value(&server, "x").await, 2);
}

#[tokio::test]
async fn an_injected_error_replaces_the_reply_in_pipeline_order() {
    let (server, proxy) = set_up().await;
    let connection = connect(&proxy).await;
    let fault = proxy.reject(Trigger::command("INCR").nth(2), "ERR not now");
    let calls = [(); 3].map(|()| incr(&connection, "x"));
    let mut replies = Vec::new();
    for call in calls {
        replies.push(call.await.unwrap().map_err(|error| error.to_string()));
    }
    assert!(fault.has_fired());
    assert_eq!((&replies[0], &replies[2]), (&Ok(1), &Ok(2)));
    assert!(
        replies[1].as_ref().unwrap_err().contains("not now"),
        "{replies:?}"
    );
    assert_eq!(server.calls("incr").await, 2);
}

#[tokio::test]
async fn each_direction_is_throttled_independently() {
    let (server, proxy) = set_up().await;
    let (slow, free) = (connect(&proxy).await, connect(&proxy).await);
    for direction in [Direction::Requests, Direction::Replies] {
        // The shortest reply has four bytes.
        for flow in [Flow::Delayed(DELAY), Flow::Throttled(20)] {
            proxy.set_connection_flow(0, direction, Flow::Delayed(LONG));
            let call = incr(&slow, "x");
            incr(&free, "x").await.unwrap().unwrap();
            assert!(!call.is_finished(), "{direction:?} {flow:?}");
            let started = Instant::now();
            proxy.set_connection_flow(0, direction, flow);
            call.await.unwrap().unwrap();
            assert!(started.elapsed() >= DELAY, "{direction:?} {flow:?}");
        }
        proxy.set_connection_flow(0, direction, Flow::Immediate);
    }
    proxy.set_flow(Direction::Replies, Flow::Stopped);
    let before = counter_value(&server, "x").await;
    let calls = [incr(&slow, "x"), incr(&free, "x")];
    eventually("both are executed", async || {
        counter_value(&server, "x").await == before + 2
    })
    .await;
    assert!(calls.iter().all(|call| !call.is_finished()));
    proxy.set_flow(Direction::Replies, Flow::Immediate);
    for call in calls {
        within("the reply", call).await.unwrap().unwrap();
    }
}

#[tokio::test]
async fn a_fault_can_target_a_script_by_name() {
    let (_server, proxy) = set_up().await;
    let client = Client::connect(&proxy.url()).await.unwrap();
    let guard = client.rw_lock("x").read().await.unwrap();
    let [acquire, release] = ["rw_read", "rw_release"].map(|name| {
        proxy.inject(
            Trigger::script(name),
            Point::AfterExecution,
            Action::Disconnect,
        )
    });
    guard.release().await.unwrap();
    assert!(release.has_fired() && !acquire.has_fired());
    proxy.clear_faults();
    drop(client.rw_lock("x").read().await.unwrap());
    assert!(!acquire.has_fired());
}
