//! More concurrent calls than the link can carry neither lose a lock nor leave one behind.

use futures_util::future::{join_all, try_join_all};
use leasehold::{Client, OptionalExtension};
use leasehold_test::proxy::{Direction, Flow};
use leasehold_test::{LONG, Proxy, Server, TTL, eventually, long_timeouts};

#[tokio::test]
async fn a_backlog_on_the_only_connection_does_not_delay_a_renewal() {
    tokio::join!(renew_behind_a_backlog(true), renew_behind_a_backlog(false));
}

async fn renew_behind_a_backlog(renewal_thread: bool) {
    let server = Server::start().await;
    let proxy = Proxy::start(server.port()).await;
    let builder = long_timeouts().renewal_thread(renewal_thread);
    let client = builder.connect(&proxy.url()).await.unwrap();
    let guard = client.mutex("x").ttl(TTL * 3).lock().await.unwrap();
    proxy.set_upstream(0);
    proxy.set_flow(Direction::Requests, Flow::Throttled(20_000));
    // The throttle makes this take about 10 s, which is longer than the lease.
    let lock = async |n| {
        client
            .mutex(&format!("m{n}"))
            .ttl(LONG)
            .try_lock()
            .await
            .optional()
    };
    let backlog = try_join_all((0..1_200).map(lock));
    backlog.await.unwrap();
    assert!(guard.lease().is_held());
}

#[tokio::test]
async fn a_release_passes_a_backlog_in_which_other_calls_keep_their_place() {
    let server = Server::start().await;
    let proxy = Proxy::start(server.port()).await;
    let builder = Client::builder().call_timeout(LONG).ttl(LONG);
    let client = builder.connect(&proxy.url()).await.unwrap();
    let awaited = client.mutex("x").lock().await.unwrap();
    let dropped = client.mutex("y").lock().await.unwrap();
    let mutex = client.mutex("z");
    let mut canceled = Box::pin(mutex.lock());
    assert!(futures_util::poll!(&mut canceled).is_pending());
    eventually("the grant", async || server.query(&["EXISTS", "z"]).await).await;
    proxy.set_flow(Direction::Requests, Flow::Throttled(50_000));
    // A counter update is not retried, so it would fail if it lost its place.
    let counter = client.counter("calls");
    let backlog = join_all((0..2_500).map(|_| counter.fetch_add(1)));
    let backlog = tokio::task::coop::unconstrained(backlog);
    let release = async {
        drop((dropped, canceled));
        awaited.release().await.unwrap();
        assert_eq!(server.query::<u32>(&["EXISTS", "x", "y", "z"]).await, 0);
        server.query::<Option<u32>>(&["GET", "calls"]).await
    };
    let (updates, updates_before) = tokio::join!(biased; backlog, release);
    assert!(updates_before < Some(2_000), "{updates_before:?}");
    assert_eq!(updates.iter().filter(|result| result.is_err()).count(), 0);
}

#[tokio::test]
async fn only_the_canceled_acquires_that_were_written_are_rolled_back() {
    let server = Server::start().await;
    let proxy = Proxy::start(server.port()).await;
    let client = long_timeouts().connect(&proxy.url()).await.unwrap();
    proxy.set_flow(Direction::Replies, Flow::Stopped);
    let lock = async |n| client.mutex(&format!("m{n}")).ttl(LONG).lock().await;
    let locks = async || server.query::<Vec<String>>(&["KEYS", "m*"]).await.len();
    tokio::select! {
        _ = join_all((0..1_000).map(lock)) => panic!("no reply has arrived"),
        () = eventually("the first grants", async || locks().await > 50) => {}
    }
    proxy.set_flow(Direction::Replies, Flow::Immediate);
    client.close().await;
    assert_eq!(locks().await, 0);
    assert!(server.calls("evalsha").await < 200);
}

#[tokio::test]
async fn a_flushed_script_is_loaded_ahead_of_a_backlog() {
    let server = Server::start().await;
    let client = long_timeouts().connect(&server.url()).await.unwrap();
    let counter = client.counter("calls");
    counter.fetch_add(1).await.unwrap();
    server.query::<()>(&["SCRIPT", "FLUSH"]).await;
    try_join_all((0..5_000).map(|_| counter.fetch_add(1)))
        .await
        .unwrap();
    assert!(server.calls("evalsha").await < 7_500);
}
