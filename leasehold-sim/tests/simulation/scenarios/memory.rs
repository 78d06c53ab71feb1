//! Canceled calls, notifications and large writes do not accumulate in a client.

use futures_util::FutureExt;
use futures_util::future::join_all;
use leasehold_sim::Client;
use leasehold_sim::sim::time::sleep;
use tokio::task::yield_now;

use super::support::{App, secs};
use crate::world::heap;
use crate::world::runner::simulate;
use crate::world::server::Server;

#[test]
fn canceled_requests_leave_the_queue() {
    simulate(async {
        let server = Server::start("").await;
        let app = App::connect(Client::builder(), &server.url()).await;
        server.set_paused(true);
        let mutex = app.client.mutex("lock:a");
        // These fill the window of requests in flight.
        for _ in 0..200 {
            let mutex = mutex.clone();
            app.host.spawn(async move { mutex.is_locked().await });
        }
        sleep(secs(1)).await;
        let before = heap::reset_peak();
        for _ in 0..20_000 {
            assert!(mutex.is_locked().now_or_never().is_none());
            yield_now().await;
        }
        let growth = heap::peak() - before;
        assert!(growth < 100_000, "{growth} bytes");
    });
}

#[test]
fn a_flood_of_notifications_needs_no_more_memory_than_its_bytes() {
    simulate(async {
        let server = Server::start("").await;
        let app = App::connect(Client::builder(), &server.url()).await;
        let holder = App::connect(Client::builder(), &server.url()).await;
        let guard = holder.client.mutex("lock:a").lock().await.unwrap();
        let mutex = app.client.mutex("lock:a");
        let waiter = app.host.spawn(async move { mutex.lock().await });
        sleep(secs(1)).await;
        let channels: Vec<String> = server.query(&["PUBSUB", "CHANNELS"]).await;
        let block = app.host.block();
        // About 4 MB.
        let flood = "for i = 1, 60000 do redis.call('publish', ARGV[1], '0') end";
        let () = server.query(&["EVAL", flood, "0", &channels[0]]).await;
        sleep(secs(1)).await;
        let before = heap::reset_peak();
        drop(block);
        sleep(secs(1)).await;
        let growth = heap::peak() - before;
        assert!(growth < 6_000_000, "{growth} bytes");
        drop(guard);
        assert!(waiter.await.unwrap().is_ok());
    });
}

#[test]
fn a_burst_of_large_writes_leaves_no_large_buffer() {
    simulate(async {
        let server = Server::start("").await;
        let app = App::connect(Client::builder(), &server.url()).await;
        let before = heap::reset_peak();
        let commit = async |number| {
            let mutex = app.client.value_mutex(&format!("lock:{number}"));
            let guard = mutex.lock().await.unwrap();
            guard.commit(vec![b'x'; 500_000]).await.unwrap();
        };
        join_all((0..8).map(commit)).await;
        let growth = heap::reset_peak().saturating_sub(before);
        assert!(growth < 500_000, "{growth} bytes");
    });
}
