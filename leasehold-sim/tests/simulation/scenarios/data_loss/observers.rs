//! Callers that wait for a free lock without acquiring it.

use std::time::Duration;

use leasehold_sim::Error;
use leasehold_sim::sim::time::{now, sleep};

use super::{USUAL_PAUSE, connect, lock, restart, time_to_lock};
use crate::scenarios::support::{App, millis, secs};
use crate::world::link::Effect;
use crate::world::runner::simulate;
use crate::world::server::Server;
use crate::world::wire;

/// Restarts the server, which the `holder` reaches a second after the others.
async fn restart_before(holder: &App, server: Server) {
    let _silence = holder.impair(Effect::Silence);
    restart(server, millis(10)).await;
    sleep(secs(1)).await;
}

#[test]
fn a_wait_ends_with_the_release_and_not_with_any_restart() {
    for (has_snapshot, gap) in [(false, secs(10)), (true, secs(10)), (false, millis(900))] {
        simulate(async move {
            let server = Server::start("").await;
            let (holder, waiter) = (connect(server).await, connect(server).await);
            time_to_lock(&holder).await;
            if has_snapshot {
                let () = server.query(&["SAVE"]).await;
            }
            let guard = lock(&holder, "lock:x").await;
            let wait = async {
                let wait = waiter.client.wait_until_free("lock:x", Duration::MAX);
                wait.await.unwrap();
                now()
            };
            let work = async {
                for _ in 0..3 {
                    sleep(gap).await;
                    restart_before(&holder, server).await;
                }
                sleep(secs(10)).await;
                guard.release().await.unwrap();
                now()
            };
            let (ended, released) = tokio::join!(wait, work);
            assert!(
                ended.abs_diff(released) < millis(10),
                "{ended:?} {released:?}"
            );
        });
    }
}

#[test]
fn a_wait_outlasts_a_second_restart_before_the_restore() {
    for downtime in [millis(600), millis(2500)] {
        simulate(async move {
            let server = Server::start("").await;
            let (holder, waiter) = (connect(server).await, connect(server).await);
            let _guard = lock(&holder, "lock:x").await;
            let restarts = async {
                sleep(secs(5)).await;
                let _silence = holder.impair(Effect::Silence);
                for downtime in [millis(10), downtime] {
                    restart(server, downtime).await;
                    sleep(millis(1200)).await;
                }
            };
            let wait = waiter.client.wait_until_free("lock:x", secs(20));
            let (result, ()) = tokio::join!(wait, restarts);
            assert!(matches!(result, Err(Error::Busy)), "{result:?}");
        });
    }
}

#[test]
fn a_wait_that_expires_before_the_restore_reports_a_busy_lock() {
    simulate(async {
        let server = Server::start("").await;
        let (holder, waiter) = (connect(server).await, connect(server).await);
        let _guard = lock(&holder, "lock:x").await;
        let restart = async {
            sleep(secs(10)).await;
            restart_before(&holder, server).await;
        };
        let (result, ()) = tokio::join!(
            waiter.client.wait_until_free("lock:x", millis(10_900)),
            restart
        );
        assert!(matches!(result, Err(Error::Busy)), "{result:?}");
    });
}

#[test]
fn a_wait_ends_if_the_holder_does_not_return() {
    simulate(async {
        let server = Server::start("").await;
        let (holder, waiter) = (connect(server).await, connect(server).await);
        let _guard = lock(&holder, "lock:x").await;
        let crash = async {
            sleep(secs(10)).await;
            wire::kill(holder.host);
            restart(server, millis(10)).await;
            now()
        };
        let (result, restarted) = tokio::join!(
            waiter.client.wait_until_free("lock:x", Duration::MAX),
            crash
        );
        result.unwrap();
        assert!(now() - restarted < USUAL_PAUSE, "{:?}", now() - restarted);
    });
}
