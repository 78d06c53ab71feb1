//! One script passes a hot lock between the tasks of a client, and notifies nobody.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use futures_util::future::join_all;
use leasehold::{Client, Mutex, Wire};
use leasehold_test::proxy::{Action, Point, Trigger};
use leasehold_test::{HANG, LONG, NO_SYNC_DELAY, Proxy, Server, eventually, long_timeouts};

const FORMATS: [(Wire, &str); 2] = [
    (Wire::Redisson, "redisson_lock__channel:{x}"),
    (Wire::Plain, "leasehold_plain:{x}"),
];

/// Matches the script, whose keys name the lock twice.
fn is_hand_off(words: &[String]) -> bool {
    words[0] == "EVALSHA" && words.get(3..5).is_some_and(|keys| keys == ["x"; 2])
}

fn hand_off() -> Trigger {
    Trigger::matching(is_hand_off)
}

/// Returns a proxy, and a function that returns how often the script has passed it.
async fn count_hand_offs(server: &Server) -> (Proxy, impl Fn() -> u64) {
    let (proxy, count) = (
        Proxy::start(server.port()).await,
        Arc::new(AtomicU64::new(0)),
    );
    let seen = Arc::clone(&count);
    let never = Trigger::matching(move |words| {
        seen.fetch_add(is_hand_off(words).into(), Relaxed);
        false
    });
    proxy.reject(never, "ERR");
    (proxy, move || count.load(Relaxed))
}

async fn connect(url: &str) -> Client {
    let builder = long_timeouts().ttl(LONG).key_tracking(false);
    builder.connect(url).await.unwrap()
}

/// Lets four tasks take turns until `is_done`, and returns the number of holds. Checks that
/// no two holds overlap, and that their tokens rise.
async fn contend(mutex: &Mutex, is_done: impl Fn() -> bool) -> u64 {
    let (holds, is_held, token) = (Cell::new(0), Cell::new(false), Cell::new(None));
    let task = async |()| {
        while !is_done() {
            let guard = mutex.lock().await.unwrap();
            assert!(!is_held.replace(true));
            assert!(guard.token().is_none() || token.replace(guard.token()) < guard.token());
            // The next waiter finds the lock busy meanwhile, and subscribes.
            assert!(mutex.is_locked().await.unwrap());
            is_held.set(false);
            holds.set(holds.get() + 1);
            guard.release().await.unwrap();
        }
    };
    let tasks = tokio::time::timeout(HANG, join_all([(); 4].map(task)));
    tasks.await.unwrap();
    holds.get()
}

async fn assert_free(server: &Server) {
    assert!(!server.query::<bool>(&["EXISTS", "x"]).await);
}

#[tokio::test]
async fn hand_offs_publish_nothing_and_another_client_still_gets_the_lock() {
    for (wire, _) in FORMATS {
        let server = Server::start().await;
        let (proxy, hand_offs) = count_hand_offs(&server).await;
        let mutex = connect(&proxy.url()).await.mutex("x").wire(wire);
        let mut holds = contend(&mutex, || hand_offs() >= 10).await;
        holds += contend(&mutex.clone().fenced(), || hand_offs() >= 20).await;
        assert_eq!(server.calls("publish").await, holds - hand_offs());

        let other = connect(&server.url()).await.mutex("x").wire(wire);
        let is_served = Cell::new(false);
        tokio::join!(contend(&mutex, || is_served.get()), async {
            for _ in 0..5 {
                other.lock().await.unwrap().release().await.unwrap();
            }
            is_served.set(true);
        });
        assert_free(&server).await;
    }
}

/// Queues a call of each handle behind a holder, and returns the number of grants and the number
/// of notifications.
async fn serve(server: &Server, channel: &str, handles: &[Mutex]) -> (usize, u64) {
    server.query::<()>(&["CONFIG", "RESETSTAT"]).await;
    let holder = handles[0].lock().await.unwrap();
    let cycle = async |mutex: &Mutex| mutex.lock().await?.release().await;
    let (results, ()) = tokio::join!(join_all(handles.iter().map(cycle)), async {
        eventually("a waiter", async || server.subscribers(channel).await > 0).await;
        holder.release().await.unwrap();
    });
    assert_free(server).await;
    (
        results.iter().flatten().count(),
        server.calls("publish").await,
    )
}

#[tokio::test]
async fn a_hand_off_publishes_if_the_ttl_falls() {
    for (wire, channel) in FORMATS {
        let server = Server::start().await;
        let (proxy, hand_offs) = count_hand_offs(&server).await;
        let mutex = connect(&proxy.url()).await.mutex("x").wire(wire);
        let handles = [4, 3, 2, 1].map(|factor| mutex.clone().ttl(LONG * factor));
        eventually("a hand-off", async || {
            assert_eq!(serve(&server, channel, &handles).await, (4, 5));
            hand_offs() > 0
        })
        .await;
    }
}

#[tokio::test]
async fn a_hand_off_publishes_if_the_acquire_fails() {
    for (wire, channel) in FORMATS {
        let server = Server::start().await;
        server
            .query::<()>(&["RPUSH", "redisson_lock_token:{x}", "data"])
            .await;
        let (proxy, hand_offs) = count_hand_offs(&server).await;
        let mutex = connect(&proxy.url()).await.mutex("x").wire(wire);
        let handles = [mutex.clone(), mutex.fenced()];
        eventually("a hand-off", async || {
            assert_eq!(serve(&server, channel, &handles).await, (1, 2));
            hand_offs() > 0
        })
        .await;
    }
}

#[tokio::test]
async fn a_release_is_sent_although_neither_it_nor_the_next_waiter_is_polled() {
    let server = Server::start().await;
    let client = connect(&server.url()).await;
    let (mutex, (_, channel)) = (client.mutex("x"), FORMATS[0]);
    let mut guard = mutex.lock().await.unwrap();
    let mut waiter = Box::pin(mutex.lock());
    tokio::select! {
        _ = &mut waiter => panic!("the lock is held"),
        () = eventually("a waiter", async || server.subscribers(channel).await > 0) => {}
    }
    for _ in 0..20 {
        let mut release = Box::pin(guard.release());
        assert!(futures_util::poll!(&mut release).is_pending());
        eventually("the release", async || {
            !server.query::<bool>(&["EXISTS", "x"]).await
        })
        .await;
        release.await.unwrap();
        guard = mutex.try_lock().await.unwrap();
    }
    assert_eq!(server.calls("publish").await, 20);
}

#[tokio::test]
async fn every_call_succeeds_after_a_rejection_or_a_lost_request_or_reply() {
    let server = Server::start().await;
    for (wire, _) in FORMATS {
        for point in [
            None,
            Some(Point::BeforeExecution),
            Some(Point::AfterExecution),
        ] {
            let proxy = Proxy::start(server.port()).await;
            let fault = match point {
                Some(point) => proxy.inject(hand_off(), point, Action::Disconnect),
                None => proxy.reject(hand_off(), "NOSCRIPT flushed"),
            };
            let mutex = connect(&proxy.url()).await.mutex("x").wire(wire).fenced();
            contend(&mutex, || fault.has_fired()).await;
            assert_free(&server).await;
        }
    }
}

#[tokio::test]
async fn canceling_both_calls_frees_the_lock() {
    let server = Server::start().await;
    for (wire, _) in FORMATS {
        for point in [Point::BeforeExecution, Point::AfterExecution] {
            let proxy = Proxy::start(server.port()).await;
            let fault = proxy.inject(hand_off(), point, Action::Stall);
            let client = connect(&proxy.url()).await;
            let mutex = client.mutex("x").wire(wire);
            tokio::select! {
                _ = contend(&mutex, || false) => {}
                () = fault.fired() => {}
            }
            fault.resume();
            client.close().await;
            assert_free(&server).await;
        }
    }
}

#[tokio::test]
async fn every_call_succeeds_on_a_new_master_with_or_without_the_hand_off() {
    for point in [Point::BeforeExecution, Point::AfterExecution] {
        let mut master = Server::start_with(&NO_SYNC_DELAY).await;
        let port = master.port().to_string();
        let replica = Server::start_with(&["--replicaof", "127.0.0.1", &port]).await;
        master.wait_for_replicas(1).await;
        let proxy = Proxy::start(master.port()).await;
        let fault = proxy.inject(hand_off(), point, Action::Stall);
        let mutex = connect(&proxy.url()).await.mutex("x").fenced();
        tokio::join!(contend(&mutex, || fault.has_fired()), async {
            fault.fired().await;
            let holder = async |server: &Server| server.query::<Vec<String>>(&["HKEYS", "x"]).await;
            eventually("replication", async || {
                holder(&master).await == holder(&replica).await
            })
            .await;
            replica.query::<()>(&["REPLICAOF", "NO", "ONE"]).await;
            proxy.set_upstream(replica.port());
            master.kill();
            proxy.disconnect_all();
        });
        assert_free(&replica).await;
    }
}
