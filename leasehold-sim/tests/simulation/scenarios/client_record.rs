//! When a client writes its record, and the order of those writes and of reads.

use std::collections::BTreeSet;

use leasehold_sim::Client;
use leasehold_sim::sim::time::sleep;

use super::support::{App, eventually, millis, secs};
use crate::world::link::Effect;
use crate::world::runner::simulate;
use crate::world::server::Server;
use crate::world::wire;

async fn holder_label(observer: &App, name: &str) -> Option<String> {
    let status = observer.client.status(name).await.unwrap().unwrap();
    status.holders[0].label.clone()
}

/// Returns when the server's only client record was last refreshed.
async fn written_at(server: Server) -> Option<String> {
    let records: Vec<String> = server.query(&["KEYS", "leasehold:client:*"]).await;
    server.query(&["HGET", records.first()?, "ages_at"]).await
}

#[test]
fn a_client_with_short_holds_keeps_its_name_with_one_write_per_twenty_seconds() {
    simulate(async {
        let server = Server::start("").await;
        let app = App::connect(Client::builder(), &server.url()).await;
        let mut writes = BTreeSet::new();
        for _ in 0..750 {
            let mutex = app.client.mutex("x");
            mutex
                .with(async |_| sleep(millis(200)).await)
                .await
                .unwrap();
            writes.extend(written_at(server).await);
        }
        assert_eq!(writes.len(), 7, "{writes:?}");
        assert_eq!(wire::open_connections(app.host).len(), 1);
        // An idle client lets its record expire.
        sleep(secs(55)).await;
        assert_eq!(written_at(server).await, None);
    });
}

#[test]
fn a_client_is_named_at_its_first_hold_after_idleness_and_while_it_waits() {
    simulate(async {
        let server = Server::start("").await;
        let app = App::connect(Client::builder().label("orders"), &server.url()).await;
        let observer = App::connect(Client::builder(), &server.url()).await;
        sleep(secs(100)).await;
        let guard = app.client.mutex("x").lock().await.unwrap();
        sleep(millis(10)).await;
        assert_eq!(holder_label(&observer, "x").await.unwrap(), "orders");
        guard.release().await.unwrap();

        let _held = observer.client.fair_mutex("y").lock().await.unwrap();
        let mutex = app.client.fair_mutex("y");
        let _waiter = app.host.spawn(async move { drop(mutex.lock().await) });
        sleep(secs(200)).await;
        let status = observer.client.status("y").await.unwrap().unwrap();
        assert_eq!(status.waiters[0].label.as_deref(), Some("orders"));
    });
}

#[test]
fn a_delayed_refresh_does_not_overwrite_the_record_of_a_closed_client() {
    simulate(async {
        let server = Server::start("").await;
        let app = App::connect(Client::builder(), &server.url()).await;
        let records: Vec<String> = server.query(&["KEYS", "leasehold:client:*"]).await;
        let guard = app.hold(1).await.remove(0);
        // The hold's first check has its reply by then, and the refresh is the next request.
        sleep(millis(550)).await;
        let silence = wire::impair(app.connection(1), Effect::Silence);
        eventually(secs(2), "the refresh is sent", || async {
            let renewal_connection = &wire::open_connections(app.host)[1];
            renewal_connection.unanswered_since.is_some()
        })
        .await;

        let _hold = guard.forget();
        let client = app.client.clone();
        let closing = app.host.spawn(async move { client.close().await });
        sleep(millis(500)).await;
        drop(silence);
        closing.await.unwrap();
        sleep(secs(1)).await;
        let ttls: String = server.query(&["HGET", &records[0], "ttls"]).await;
        assert_eq!(ttls, "-");
    });
}

#[test]
fn a_distant_observer_does_not_take_a_raised_ttl_for_a_missed_renewal() {
    simulate(async {
        let server = Server::start("").await;
        let app = App::connect(Client::builder().ttl(secs(3)), &server.url()).await;
        let observer = App::connect(Client::builder(), &server.url()).await;
        let _link = observer.impair(Effect::Delay(secs(2)));
        for step in 0..20 {
            let name = format!("lock:{step}");
            let mutex = app.client.mutex(&name).owner(&app.client.owner());
            let _outer = mutex.lock().await.unwrap();
            sleep(secs(5)).await;
            // The lock is read after 1 s, and the record 2 s later.
            let reentry = async {
                sleep(millis(150) * step).await;
                mutex.clone().ttl(secs(30)).lock().await.unwrap()
            };
            let (status, _inner) = tokio::join!(observer.client.status(&name), reentry);
            let stopped = status.unwrap().unwrap().holders[0].stopped_renewing;
            assert_ne!(stopped, Some(true), "step {step}");
        }
    });
}
