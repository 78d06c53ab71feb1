//! A server fails between its grant and the write of the fencing token.

use leasehold_sim::sim::time::{now, sleep};

use super::{Caller, NAME, set_stale_keys, start_servers};
use crate::scenarios::support::{millis, secs};
use crate::world::runner::simulate;
use crate::world::server::Server;

/// Makes the server with the lowest token `fail`. The last grant has the highest token.
async fn assert_another_majority_stores_the_token(fail: impl AsyncFn(Server)) {
    for is_third_busy in [false, true] {
        let servers = start_servers(3).await;
        let caller = Caller::connect(&servers).await;
        let lock = caller.lock.clone().fenced();
        let earlier = lock.lock().await.unwrap().token();
        sleep(secs(2)).await;
        let _links = [(0, 10), (1, 20), (2, 30)]
            .map(|(index, time)| caller.delay(servers[index], millis(time)));
        set_stale_keys(&servers, if is_third_busy { &[2] } else { &[] }).await;
        let started = now();
        let faults = async {
            sleep(millis(22)).await;
            assert!(servers[0].has_key(NAME).await);
            fail(servers[0]).await;
            if is_third_busy {
                set_stale_keys(&servers[2..], &[]).await;
            }
        };
        let (guard, ()) = tokio::join!(lock.try_lock(), faults);
        let token = guard.unwrap().token();
        assert!(now() - started < millis(150), "{:?}", now() - started);
        assert!(earlier < token && token < lock.lock().await.unwrap().token());
    }
}

#[test]
fn a_fenced_acquire_outlasts_a_server_that_dies_after_its_grant() {
    simulate(assert_another_majority_stores_the_token(
        async |server: Server| server.kill(),
    ));
}

#[test]
fn a_fenced_acquire_outlasts_a_server_that_freezes_after_its_grant() {
    simulate(assert_another_majority_stores_the_token(
        async |server: Server| server.set_paused(true),
    ));
}

#[test]
fn a_fenced_acquire_outlasts_a_server_that_rejects_the_token() {
    simulate(assert_another_majority_stores_the_token(
        async |server: Server| {
            let () = server.query(&["ACL", "SETUSER", "default", "-set"]).await;
        },
    ));
}
