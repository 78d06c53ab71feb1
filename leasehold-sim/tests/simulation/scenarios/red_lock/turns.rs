//! Callers wait at the same server, where they take turns.

use std::time::Duration;

use futures_util::future::try_join_all;
use leasehold_sim::sim::time::{now, sleep};

use super::{Caller, connect_callers, start_servers};
use crate::scenarios::support::{millis, secs};
use crate::world::runner::simulate;
use crate::world::server::Server;

/// The length of a run. A cycle has time for one hold of each caller.
const CYCLES: usize = 12;

/// Lets `callers` compete. Each must get a quarter of its even share of the holds.
async fn assert_none_starves(callers: &[Caller], hold: Duration, timeout: Duration) {
    let end = now() + hold * u32::try_from(CYCLES * callers.len()).unwrap();
    let compete = |caller: &Caller| {
        let lock = caller.lock.clone();
        caller.host.spawn(async move {
            let mut holds = 0;
            while now() < end {
                if let Some(guard) = lock.try_lock_for(timeout).await.unwrap() {
                    holds += usize::from(now() < end);
                    sleep(hold).await;
                    guard.release().await.unwrap();
                }
            }
            holds
        })
    };
    let holds = try_join_all(callers.iter().map(compete)).await.unwrap();
    assert!(
        holds.iter().all(|&count| count >= CYCLES / 4),
        "{holds:?} holds of {hold:?} with a timeout of {timeout:?}"
    );
}

#[test]
fn a_caller_that_gets_the_first_servers_reply_last_does_not_starve() {
    simulate(async {
        let servers = start_servers(3).await;
        let round_trips = [[1, 2, 2], [5, 6, 6], [9, 10, 10], [22, 20, 20]];
        let round_trip = |caller: usize, server: usize| millis(round_trips[caller][server]);
        let (callers, _links) = connect_callers(&servers, 4, round_trip).await;
        assert_none_starves(&callers, millis(2_500), secs(600)).await;
    });
}

#[test]
fn no_caller_starves_at_random_distances_and_hold_times() {
    simulate(async {
        for _ in 0..6 {
            let servers = start_servers(fastrand::usize(3..=5)).await;
            let distances = [(); 4].map(|()| millis(fastrand::u64(1..=20)));
            let round_trip = |caller: usize, _| {
                distances[caller] + Duration::from_micros(fastrand::u64(..4_000))
            };
            let (callers, _links) =
                connect_callers(&servers, fastrand::usize(2..=4), round_trip).await;
            let hold = millis(fastrand::u64(200..3_000));
            let timeout = fastrand::choice([secs(1), secs(600)]).unwrap();
            assert_none_starves(&callers, hold, timeout).await;
            servers.into_iter().for_each(Server::kill);
        }
    });
}

#[test]
fn a_much_slower_first_server_delays_a_waiter_only_briefly_and_try_lock_not_at_all() {
    simulate(async {
        let servers = start_servers(3).await;
        let round_trip = |_, server: usize| millis([30, 0, 0][server]);
        let (callers, _links) = connect_callers(&servers, 2, round_trip).await;
        let guard = callers[0].lock.lock().await.unwrap();
        let started = now();
        assert!(callers[1].lock.try_lock().await.unwrap().is_none());
        assert!(now() - started < millis(2), "{:?}", now() - started);

        let release = async {
            sleep(millis(1)).await;
            drop(guard);
        };
        let (next, ()) = tokio::join!(callers[1].lock.lock(), release);
        let _next = next.unwrap();
        assert!(now() - started < millis(10), "{:?}", now() - started);
    });
}
