//! What ends a call that waits for a reply, if the server sends none.

use std::time::Duration;

use leasehold_sim::sim::time::{now, sleep};
use leasehold_sim::{Client, Error, OptionalExtension};

use super::support::{App, millis, secs};
use crate::world::runner::simulate;
use crate::world::server::Server;

/// The timers of tokio round up.
const RESOLUTION: Duration = millis(5);

/// Returns a client that keeps a silent connection for longer than any test lasts.
async fn start(call_timeout: Duration) -> (Server, App) {
    let server = Server::start("").await;
    let builder = Client::builder()
        .response_timeout(secs(60))
        .call_timeout(call_timeout);
    // With more time than the call timeout, a call would retry its request.
    let builder = builder.min_request_time(millis(100));
    (server, App::connect(builder, &server.url()).await)
}

#[test]
fn close_ends_an_acquire_and_a_release_at_once() {
    for wait in [100, 1300, 2000].map(millis) {
        simulate(async move {
            let (server, app) = start(secs(5)).await;
            let guard = app.client.mutex("held").lock().await.unwrap();
            server.set_paused(true);
            let mutex = app.client.mutex("free");
            let calls = [
                app.host
                    .spawn(async move { (mutex.lock().await.map(drop), now()) }),
                app.host
                    .spawn(async move { (guard.release().await, now()) }),
            ];
            sleep(wait).await;
            let closed_at = now();
            app.client.close().await;
            for call in calls {
                let (result, ended_at) = call.await.unwrap();
                assert!(matches!(result, Err(Error::Closed(_))), "{result:?}");
                assert!(ended_at - closed_at < RESOLUTION, "{ended_at:?}");
            }
        });
    }
}

#[test]
fn each_of_several_calls_fails_at_its_own_deadline() {
    for timeout in [300, 1000, 1001, 3500].map(millis) {
        simulate(async move {
            let (server, app) = start(timeout).await;
            server.set_paused(true);
            let mut calls = vec![];
            for index in 0..7 {
                let mutex = app.client.mutex(&format!("{index}"));
                calls.push(app.host.spawn(async move {
                    let started = now();
                    (mutex.try_lock().await.optional().map(drop), now() - started)
                }));
                sleep(millis(330)).await;
            }
            for call in calls {
                let (result, time) = call.await.unwrap();
                assert!(matches!(result, Err(Error::Timeout(_))), "{result:?}");
                assert!((timeout..timeout + RESOLUTION).contains(&time), "{time:?}");
            }
        });
    }
}
