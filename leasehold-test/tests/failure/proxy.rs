//! The proxy does to a connection what it is told, and nothing else.

use std::time::Duration;

use leasehold::Client;
use leasehold_test::proxy::{Aim, Lane, Pace, Point, Proxy, Then};
use leasehold_test::{LONG, Server, eventually, within};
use redis::aio::MultiplexedConnection;
use redis::{AsyncConnectionConfig, RedisResult};
use tokio::task::JoinHandle;
use tokio::time::Instant;

const SOON: Duration = Duration::from_millis(200);

async fn set_up() -> (Server, Proxy) {
    let server = Server::start().await;
    let proxy = Proxy::start(server.port()).await;
    (server, proxy)
}

async fn connect(proxy: &Proxy) -> MultiplexedConnection {
    let client = redis::Client::open(proxy.url()).expect("the URL is well formed");
    let patient = AsyncConnectionConfig::new().set_response_timeout(Some(Duration::from_secs(20)));
    client
        .get_multiplexed_async_connection_with_config(&patient)
        .await
        .expect("the server takes a connection")
}

/// Counts `key` up without waiting for the answer.
fn count(connection: &MultiplexedConnection, key: &str) -> JoinHandle<RedisResult<u64>> {
    let mut connection = connection.clone();
    let mut command = redis::cmd("INCR");
    command.arg(key);
    tokio::spawn(async move { command.query_async(&mut connection).await })
}

async fn counted(server: &Server, key: &str) -> u64 {
    server
        .query::<Option<u64>>(&["GET", key])
        .await
        .unwrap_or(0)
}

#[tokio::test]
async fn a_request_is_executed_only_where_the_fault_comes_after_it() {
    let (server, proxy) = set_up().await;
    for (point, executed) in [
        (Point::BeforeExecution, 0),
        (Point::HalfSent, 0),
        (Point::AfterExecution, 1),
    ] {
        let key = format!("{point:?}");
        let connection = connect(&proxy).await;
        let fault = proxy.plan(Aim::command("incr"), point, Then::Cut);
        assert!(!fault.has_fired());
        within("the call", count(&connection, &key))
            .await
            .unwrap()
            .unwrap_err();
        fault.fired().await;
        assert_eq!(counted(&server, &key).await, executed, "{point:?}");
    }
}

#[tokio::test]
async fn an_aim_waits_for_its_request_and_strikes_once() {
    let (server, proxy) = set_up().await;
    let (first, second) = (connect(&proxy).await, connect(&proxy).await);
    let aim = Aim::fitting(|words| words == ["INCR", "x"]).on(1).nth(2);
    let fault = proxy.plan(aim, Point::BeforeExecution, Then::Cut);
    for (connection, key) in [(&first, "x"), (&first, "x"), (&second, "y"), (&second, "x")] {
        count(connection, key).await.unwrap().unwrap();
        assert!(!fault.has_fired());
    }
    count(&second, "x").await.unwrap().unwrap_err();
    assert!(fault.has_fired());
    assert_eq!(
        count(&connect(&proxy).await, "x").await.unwrap().unwrap(),
        4
    );
    assert_eq!(server.calls("incr").await, 5);
}

#[tokio::test]
async fn a_mute_keeps_back_all_that_follows_until_it_is_resumed() {
    let (server, proxy) = set_up().await;
    for (point, meanwhile) in [
        (Point::BeforeExecution, 1),
        (Point::HalfSent, 1),
        (Point::AfterExecution, 3),
    ] {
        let key = format!("{point:?}");
        let connection = connect(&proxy).await;
        let fault = proxy.plan(Aim::command("INCR").nth(2), point, Then::Mute);
        let calls: Vec<_> = (0..3).map(|_| count(&connection, &key)).collect();
        fault.fired().await;
        eventually("what passes has passed", async || {
            counted(&server, &key).await == meanwhile && calls[0].is_finished()
        })
        .await;
        tokio::time::sleep(SOON).await;
        assert_eq!(
            calls.iter().filter(|call| call.is_finished()).count(),
            1,
            "{point:?}"
        );
        assert_eq!(counted(&server, &key).await, meanwhile, "{point:?}");
        fault.resume();
        for (call, reply) in calls.into_iter().zip(1..) {
            assert_eq!(
                within("the answer", call).await.unwrap().unwrap(),
                reply,
                "{point:?}"
            );
        }
    }
}

#[tokio::test]
async fn a_request_on_the_way_may_outlive_its_client() {
    let (server, proxy) = set_up().await;
    let connection = connect(&proxy).await;
    let fault = proxy.plan(Aim::command("INCR"), Point::BeforeExecution, Then::Mute);
    let call = count(&connection, "x");
    fault.fired().await;
    call.abort();
    drop(connection);
    assert_eq!(counted(&server, "x").await, 0);
    fault.resume();
    eventually("it arrives", async || counted(&server, "x").await == 1).await;
}

#[tokio::test]
async fn a_connection_can_end_for_one_side_alone() {
    let (server, proxy) = set_up().await;
    let (kept, left) = (connect(&proxy).await, connect(&proxy).await);
    let connections = async || {
        let list: String = server.query(&["CLIENT", "LIST", "TYPE", "normal"]).await;
        // One of them asks.
        list.lines().count() - 1
    };
    // The server may still list the connection of an earlier query.
    eventually("two are connected", async || connections().await == 2).await;
    let fault = proxy.plan(Aim::command("INCR"), Point::AfterExecution, Then::CutServer);
    let call = count(&kept, "x");
    fault.fired().await;
    eventually("the server has seen its end", async || {
        connections().await == 1
    })
    .await;
    tokio::time::sleep(SOON).await;
    assert!(!call.is_finished());
    proxy.plan(Aim::command("INCR"), Point::AfterExecution, Then::CutClient);
    within("the end", count(&left, "x"))
        .await
        .unwrap()
        .unwrap_err();
    tokio::time::sleep(SOON).await;
    eventually("one stays connected", async || connections().await == 1).await;
    assert_eq!(counted(&server, "x").await, 2);
}

#[tokio::test]
async fn a_refusal_comes_in_the_servers_place_and_in_its_turn() {
    let (server, proxy) = set_up().await;
    let connection = connect(&proxy).await;
    let fault = proxy.refuse(Aim::command("INCR").nth(2), "ERR not now");
    let calls = [(); 3].map(|()| count(&connection, "x"));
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
async fn each_direction_has_its_pace() {
    let (server, proxy) = set_up().await;
    let (slow, free) = (connect(&proxy).await, connect(&proxy).await);
    for lane in [Lane::Requests, Lane::Replies] {
        // The shortest reply has four bytes.
        for pace in [Pace::Delayed(SOON), Pace::Slow(20)] {
            proxy.pace_of(0, lane, Pace::Delayed(LONG));
            let call = count(&slow, "x");
            count(&free, "x").await.unwrap().unwrap();
            assert!(!call.is_finished(), "{lane:?} {pace:?}");
            let begun = Instant::now();
            proxy.pace_of(0, lane, pace);
            call.await.unwrap().unwrap();
            assert!(begun.elapsed() >= SOON, "{lane:?} {pace:?}");
        }
        proxy.pace_of(0, lane, Pace::Free);
    }
    proxy.pace(Lane::Replies, Pace::Stopped);
    let before = counted(&server, "x").await;
    let calls = [count(&slow, "x"), count(&free, "x")];
    eventually("both are executed", async || {
        counted(&server, "x").await == before + 2
    })
    .await;
    assert!(calls.iter().all(|call| !call.is_finished()));
    proxy.pace(Lane::Replies, Pace::Free);
    for call in calls {
        within("the reply", call).await.unwrap().unwrap();
    }
}

#[tokio::test]
async fn scripts_are_known_by_their_names() {
    let (_server, proxy) = set_up().await;
    let client = Client::connect(&proxy.url()).await.unwrap();
    let guard = client.mutex("x").lock().await.unwrap();
    let [acquire, release] = ["mutex_acquire", "mutex_release"]
        .map(|name| proxy.plan(Aim::script(name), Point::AfterExecution, Then::Cut));
    guard.release().await.unwrap();
    assert!(release.has_fired() && !acquire.has_fired());
    proxy.calm();
    client
        .mutex("x")
        .lock()
        .await
        .unwrap()
        .release()
        .await
        .unwrap();
    assert!(!acquire.has_fired());
}
