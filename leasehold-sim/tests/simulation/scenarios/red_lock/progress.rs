//! Callers compete for the lock while a minority of its servers fails.

use std::time::Duration;

use futures_util::future::select_all;
use leasehold_sim::sim::time::{now, sleep, timeout};
use leasehold_sim::{Backoff, Wait};

use super::workload::Workload;
use super::{
    Caller, NAME, NODE_TIMEOUT, connect_callers, notify_waiters, set_stale_keys, start_servers,
};
use crate::scenarios::support::{millis, secs};
use crate::world::runner::simulate;
use crate::world::server::Server;
use crate::world::timeline::note;

const HOLD: Duration = millis(20);

#[derive(Clone, Copy, Debug)]
enum Method {
    Wait,
    Poll,
}

/// Lets `callers` compete for `duration`, and returns the longest time without a new holder.
async fn longest_gap(callers: &[Caller], method: Method, duration: Duration) -> Duration {
    let timeout = match method {
        Method::Wait => Some(secs(10)),
        Method::Poll => None,
    };
    let workload = Workload {
        timeout,
        hold: HOLD,
        sleeps_between_calls: true,
    };
    let grants = workload.run(callers, duration).await;
    if let Method::Wait = method {
        assert!(!grants.iter().any(Vec::is_empty), "a caller has starved");
    }
    let mut times = [grants.concat(), vec![Duration::ZERO, duration]].concat();
    times.sort();
    let gaps = times.windows(2).map(|pair| pair[1] - pair[0]);
    let gap = gaps.max().unwrap();
    note!("longest_unused: {gap:?}");
    gap
}

#[derive(Clone, Copy, Debug)]
enum Fault {
    Kill,
    Pause,
    /// The server returns an error that ends a vote.
    OutOfMemory,
    /// The server returns an error that a vote retries.
    NoReplicas,
    /// The server is quarantined for the rest of the test.
    RestartWithoutData,
    StaleKey,
}

impl Fault {
    const ALL: [Self; 6] = [
        Self::StaleKey,
        Self::Kill,
        Self::Pause,
        Self::OutOfMemory,
        Self::NoReplicas,
        Self::RestartWithoutData,
    ];

    async fn inject(self, server: Server) {
        match self {
            Self::StaleKey => set_stale_keys(&[server], &[0]).await,
            Self::Kill => server.kill(),
            Self::Pause => server.set_paused(true),
            Self::OutOfMemory => server.set_config("maxmemory", "1").await,
            Self::NoReplicas => server.set_config("min-replicas-to-write", "1").await,
            Self::RestartWithoutData => {
                server.kill();
                server.launch(&["--appendonly", "no"]);
            }
        }
    }
}

/// Every caller is nearest to a different server, so that concurrent requests split the votes.
fn callers_make_progress(size: usize, failed: &'static [usize], fault: Fault) {
    simulate(async move {
        let servers = start_servers(size).await;
        let round_trip =
            |caller, server| millis(3) * u32::try_from((caller + server) % size).unwrap();
        let (callers, _links) = connect_callers(&servers, 6, round_trip).await;
        for &index in failed {
            fault.inject(servers[index]).await;
        }
        // A tie can take the whole timeout until the clients have closed their silent connections.
        let gap = longest_gap(&callers, Method::Wait, secs(5)).await;
        assert!(
            gap < NODE_TIMEOUT * 3 / 2,
            "no holder for {gap:?} after the fault"
        );
        for method in [Method::Wait, Method::Poll] {
            let gap = longest_gap(&callers, method, secs(5)).await;
            assert!(gap < NODE_TIMEOUT / 2, "{method:?}: no holder for {gap:?}");
        }
    });
}

#[test]
fn callers_make_progress_without_the_first_of_three_servers() {
    callers_make_progress(3, &[0], Fault::Kill);
}

#[test]
fn callers_make_progress_while_the_last_of_three_servers_is_paused() {
    callers_make_progress(3, &[2], Fault::Pause);
}

#[test]
fn callers_make_progress_without_one_of_five_servers() {
    callers_make_progress(5, &[1], Fault::Kill);
}

#[test]
fn callers_make_progress_while_two_of_five_servers_are_paused() {
    callers_make_progress(5, &[0, 3], Fault::Pause);
}

#[test]
fn callers_make_progress_while_the_last_of_three_servers_is_out_of_memory() {
    callers_make_progress(3, &[2], Fault::OutOfMemory);
}

#[test]
fn callers_make_progress_while_the_first_of_three_servers_is_quarantined() {
    callers_make_progress(3, &[0], Fault::RestartWithoutData);
}

#[test]
fn callers_make_progress_at_random_distances_with_any_fault() {
    simulate(async {
        for fault in Fault::ALL {
            let servers = start_servers(fastrand::usize(3..=5)).await;
            // Clients take turns only while their round trips differ by less than 130 ms.
            let round_trips = fastrand::choice([0..20, 0..120, 100..150]).unwrap();
            let round_trip = |_, _| millis(fastrand::u64(round_trips.clone()));
            let (callers, _links) =
                connect_callers(&servers, fastrand::usize(2..=4), round_trip).await;
            for server in fastrand::choose_multiple(&servers, (servers.len() - 1) / 2) {
                fault.inject(*server).await;
            }
            let gap = longest_gap(&callers, Method::Wait, secs(20)).await;
            assert!(gap < NODE_TIMEOUT * 3, "{fault:?}: no holder for {gap:?}");
            servers.into_iter().for_each(Server::kill);
        }
    });
}

#[test]
fn distant_callers_make_progress_without_one_server() {
    simulate(async {
        let servers = start_servers(3).await;
        let round_trip = |caller, server| {
            if server == caller % 2 {
                NODE_TIMEOUT / 4
            } else {
                Duration::ZERO
            }
        };
        let (callers, _links) = connect_callers(&servers, 4, round_trip).await;
        servers[2].kill();
        let gap = longest_gap(&callers, Method::Wait, secs(30)).await;
        // Each split costs about a second at this distance.
        assert!(gap < NODE_TIMEOUT * 8, "no holder for {gap:?}");
    });
}

#[test]
fn two_callers_that_split_the_usable_servers_do_not_keep_swapping_them() {
    simulate(async {
        for fault in [
            Fault::OutOfMemory,
            Fault::RestartWithoutData,
            Fault::StaleKey,
        ] {
            let servers = start_servers(3).await;
            let round_trips = [[180, 190, 0], [190, 180, 0]];
            let round_trip = |caller: usize, server: usize| millis(round_trips[caller][server]);
            let (callers, _links) = connect_callers(&servers, 2, round_trip).await;
            fault.inject(servers[2]).await;
            let gap = longest_gap(&callers, Method::Wait, secs(10)).await;
            assert!(
                gap < NODE_TIMEOUT * 5 / 2,
                "{fault:?}: no holder for {gap:?}"
            );
        }
    });
}

/// Starts a waiter that loses a split vote, and then finds only the second server busy.
async fn wait_after_split(servers: &[Server]) -> impl Future<Output = ()> {
    let Caller { host, lock } = Caller::connect(servers).await;
    set_stale_keys(servers, &[0]).await;
    Fault::OutOfMemory.inject(servers[2]).await;
    let waiter = host.spawn(async move { lock.lock().await });
    sleep(millis(10)).await;
    set_stale_keys(&servers[..2], &[1]).await;
    notify_waiters(servers[0]).await;
    sleep(millis(100)).await;
    async { drop(waiter.await.unwrap().unwrap()) }
}

#[test]
fn a_waiter_does_not_poll_a_holder_that_lacks_the_first_server() {
    simulate(async {
        let servers = start_servers(3).await;
        let waiter = wait_after_split(&servers).await;
        let scripts = async || servers[0].info("commandstats", "cmdstat_evalsha").await;
        let before = scripts().await;
        assert!(before.contains("calls="), "{before}");
        sleep(millis(400)).await;
        assert_eq!(scripts().await, before);

        set_stale_keys(&servers, &[]).await;
        notify_waiters(servers[1]).await;
        assert!(timeout(millis(5), waiter).await.is_some());
    });
}

#[test]
fn a_waiter_leaves_the_first_server_to_the_holder_of_a_majority() {
    simulate(async {
        let servers = start_servers(3).await;
        let caller = Caller::connect(&servers).await;
        let _link = caller.delay(servers[1], millis(50));
        set_stale_keys(&servers, &[1, 2]).await;
        let _waiter = caller.host.spawn(async move { caller.lock.lock().await });
        // The first round has ended, and a second one would hold the server.
        sleep(millis(75)).await;
        assert!(!servers[0].query::<bool>(&["EXISTS", NAME]).await);
    });
}

#[test]
fn a_waiter_notices_that_a_full_server_has_recovered() {
    simulate(async {
        let servers = start_servers(3).await;
        let waiter = wait_after_split(&servers).await;
        servers[2].set_config("maxmemory", "0").await;
        assert!(timeout(secs(2), waiter).await.is_some());
    });
}

#[test]
fn a_caller_stops_pausing_once_its_competitors_have_left() {
    simulate(async {
        for fault in [Fault::Kill, Fault::Pause, Fault::StaleKey] {
            let servers = start_servers(3).await;
            let (callers, _links) = connect_callers(&servers, 5, |_, _| millis(30)).await;
            let cycle = async |caller: &Caller| {
                let guard = caller.lock.lock().await.unwrap();
                sleep(HOLD).await;
                guard.release().await.unwrap();
            };
            // The first caller to finish has just begun to yield. The others are canceled.
            let compete = |caller| {
                Box::pin(async move {
                    for _ in 0..5 {
                        cycle(caller).await;
                    }
                    caller
                })
            };
            let (caller, ..) = select_all(callers.iter().map(compete)).await;
            fault.inject(servers[0]).await;
            for _ in 0..3 {
                cycle(caller).await;
            }
            let started = now();
            let _guard = caller.lock.lock().await.unwrap();
            assert!(
                now() - started < millis(100),
                "{fault:?}: {:?}",
                now() - started
            );
        }
    });
}

#[test]
fn callers_make_progress_with_a_stale_key_and_a_slow_server() {
    simulate(async {
        let servers = start_servers(3).await;
        let round_trip = |_, server: usize| millis([0, 0, 100][server]);
        let (callers, _links) = connect_callers(&servers, 6, round_trip).await;
        set_stale_keys(&servers, &[0]).await;
        let gap = longest_gap(&callers, Method::Poll, secs(10)).await;
        assert!(gap < NODE_TIMEOUT / 2, "no holder for {gap:?}");
    });
}

#[test]
fn a_polling_waiter_finds_a_recovered_server_at_a_poll_or_at_its_deadline() {
    simulate(async {
        for (interval, wait, limit) in [(50, 9_000, 1_200), (5_000, 800, 900)] {
            let servers = start_servers(3).await;
            let lock = Caller::connect(&servers)
                .await
                .lock
                .wait(Wait::Poll(Backoff::constant(millis(interval))));
            set_stale_keys(&servers, &[1]).await;
            Fault::OutOfMemory.inject(servers[2]).await;
            let recover = async {
                sleep(millis(20)).await;
                servers[2].set_config("maxmemory", "0").await;
            };
            let (result, ()) = tokio::join!(
                timeout(millis(limit), lock.try_lock_for(millis(wait))),
                recover
            );
            assert!(matches!(result, Some(Ok(_))), "{interval}: {result:?}");
        }
    });
}
