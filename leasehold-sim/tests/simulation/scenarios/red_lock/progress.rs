//! Callers compete for the lock while a minority of its servers fails.

use std::time::Duration;

use futures_util::future::try_join_all;
use leasehold_sim::sim::time::{now, sleep};

use super::{Caller, NODE_TIMEOUT, set_stale_keys, start_servers};
use crate::scenarios::support::{millis, secs};
use crate::world::runner::simulate;
use crate::world::server::Server;

const HOLD: Duration = millis(20);

#[derive(Clone, Copy, Debug)]
enum Method {
    Wait,
    Poll,
}

/// Lets `callers` compete for `duration`, and returns the longest time without a new holder.
async fn longest_gap(callers: &[Caller], method: Method, duration: Duration) -> Duration {
    let (start, end) = (now(), now() + duration);
    let compete = |caller: &Caller| {
        let lock = caller.lock.clone();
        caller.host.spawn(async move {
            let mut acquired_at = vec![];
            while now() < end {
                let guard = match method {
                    Method::Wait => lock.try_lock_for(secs(10)).await,
                    Method::Poll => lock.try_lock().await,
                };
                if let Some(guard) = guard.unwrap() {
                    acquired_at.push(now().min(end));
                    sleep(HOLD).await;
                    guard.release().await.unwrap();
                }
                sleep(millis(fastrand::u64(1..20))).await;
            }
            acquired_at
        })
    };
    let acquired_at = try_join_all(callers.iter().map(compete)).await.unwrap();
    if let Method::Wait = method {
        let is_served = |times: &Vec<_>| times.iter().any(|&at| at < end);
        assert!(acquired_at.iter().all(is_served), "a caller has starved");
    }
    let mut times = [acquired_at.concat(), vec![start, end]].concat();
    times.sort();
    let gaps = times.windows(2).map(|pair| pair[1] - pair[0]);
    gaps.max().unwrap()
}

/// Every caller is nearest to a different server, so that concurrent requests split the votes.
fn callers_make_progress(size: usize, failed: &'static [usize], fail: fn(Server)) {
    simulate(async move {
        let servers = start_servers(size).await;
        let (mut callers, mut links) = (vec![], vec![]);
        for position in 0..6 {
            let caller = Caller::connect(&servers).await;
            for (index, server) in servers.iter().enumerate() {
                let distance = u32::try_from((position + index) % size).unwrap();
                links.push(caller.delay(*server, millis(3) * distance));
            }
            callers.push(caller);
        }
        failed.iter().for_each(|&index| fail(servers[index]));
        // A tie takes longer until the clients have closed their silent connections.
        let gap = longest_gap(&callers, Method::Wait, secs(5)).await;
        assert!(gap < NODE_TIMEOUT, "no holder for {gap:?} after the fault");
        for method in [Method::Wait, Method::Poll] {
            let gap = longest_gap(&callers, method, secs(3)).await;
            assert!(gap < NODE_TIMEOUT / 2, "{method:?}: no holder for {gap:?}");
        }
    });
}

#[test]
fn callers_make_progress_without_the_first_of_three_servers() {
    callers_make_progress(3, &[0], Server::kill);
}

#[test]
fn callers_make_progress_while_the_last_of_three_servers_is_paused() {
    callers_make_progress(3, &[2], |server| server.set_paused(true));
}

#[test]
fn callers_make_progress_without_one_of_five_servers() {
    callers_make_progress(5, &[1], Server::kill);
}

#[test]
fn callers_make_progress_while_two_of_five_servers_are_paused() {
    callers_make_progress(5, &[0, 3], |server| server.set_paused(true));
}

#[test]
fn distant_callers_make_progress_without_one_server() {
    simulate(async {
        let servers = start_servers(3).await;
        let (mut callers, mut links) = (vec![], vec![]);
        for position in 0..4 {
            let caller = Caller::connect(&servers).await;
            links.push(caller.delay(servers[position % 2], NODE_TIMEOUT / 4));
            callers.push(caller);
        }
        servers[2].kill();
        let gap = longest_gap(&callers, Method::Wait, secs(30)).await;
        assert!(gap < NODE_TIMEOUT * 3, "no holder for {gap:?}");
    });
}

#[test]
fn callers_make_progress_with_a_stale_key_and_a_slow_server() {
    simulate(async {
        let servers = start_servers(3).await;
        let (mut callers, mut links) = (vec![], vec![]);
        for _ in 0..6 {
            let caller = Caller::connect(&servers).await;
            links.push(caller.delay(servers[2], millis(100)));
            callers.push(caller);
        }
        set_stale_keys(&servers, &[0]).await;
        let gap = longest_gap(&callers, Method::Poll, secs(10)).await;
        assert!(gap < NODE_TIMEOUT / 2, "no holder for {gap:?}");
    });
}
