//! The order of the writes and reads of a client record.

use leasehold_sim::Client;
use leasehold_sim::sim::time::sleep;

use super::support::{App, eventually, millis, secs};
use crate::world::link::Effect;
use crate::world::runner::simulate;
use crate::world::server::Server;
use crate::world::wire;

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
