//! A hold that the caller has released must not make a server busy for its next vote.

use leasehold_sim::sim::time::sleep;

use super::{Caller, set_stale_keys, start_servers};
use crate::scenarios::support::{millis, secs};
use crate::world::runner::simulate;

#[test]
fn a_discarded_grant_does_not_make_its_restarted_server_busy() {
    simulate(async {
        let servers = start_servers(3).await;
        let caller = Caller::connect(&servers).await;
        let _link = caller.delay(servers[2], millis(950));
        set_stale_keys(&servers, &[1]).await;
        for _ in 0..20 {
            let restart = async {
                sleep(millis(50)).await;
                servers[0].kill();
                sleep(millis(fastrand::u64(100..200))).await;
                servers[0].launch(&[]);
            };
            let (guard, ()) = tokio::join!(caller.lock.try_lock(), restart);
            guard.unwrap().unwrap().release().await.unwrap();
            sleep(secs(5)).await;
        }
    });
}

#[test]
fn a_vote_does_not_overtake_a_release_when_both_are_sent_again() {
    simulate(async {
        let servers = start_servers(3).await;
        let caller = Caller::connect(&servers).await;
        for is_dropped in [true, false].repeat(15) {
            set_stale_keys(&servers, &[]).await;
            let guard = caller.lock.lock().await.unwrap();
            sleep(millis(1)).await;
            servers[0].set_paused(true);
            if is_dropped {
                drop(guard);
            } else {
                // On another runtime, the unanswered release would continue as a dropped guard's.
                caller.host.spawn(guard.release()).await.unwrap().unwrap();
            }
            set_stale_keys(&servers[1..2], &[0]).await;
            let restart = async {
                sleep(millis(50)).await;
                servers[0].kill();
                servers[0].launch(&[]);
            };
            let (guard, ()) = tokio::join!(caller.lock.try_lock(), restart);
            guard.unwrap().unwrap().release().await.unwrap();
            sleep(secs(5)).await;
        }
    });
}
