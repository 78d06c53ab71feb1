//! Calls whose futures are polled regularly, but not when they are woken.

use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::join_all;
use leasehold_sim::sim::time::{now, sleep, timeout};
use leasehold_sim::{Client, Mutex, OptionalExtension, RedLock};
use tokio::task::JoinSet;

use super::calls::{Call, Kind, Limit, Process, ROUND_TRIP, TTL, poll_once, poll_slowly};
use super::support::{App, millis, secs};
use crate::world::deployment::{Deployment, Topology};
use crate::world::link::Effect;
use crate::world::runner::simulate;

/// The longest time for which others wait for a slow caller, and the time to notice that.
const MAX_DELAY: Duration = secs(12);

/// Returns whether a slowly polled `call` has got the lock.
async fn gets_lock(call: Call, offset: Duration, gap: Duration) -> bool {
    poll_slowly(call, offset, gap).await.unwrap().is_some()
}

/// Starts two tasks that keep taking the lock for 20 ms, until the result is dropped.
async fn start_rivals(process: &'static Process, kind: Kind, name: &str) -> JoinSet<()> {
    let mut rivals = JoinSet::new();
    for _ in 0..2 {
        let name = name.to_owned();
        rivals.spawn(async move {
            loop {
                let _guard = process.acquire(kind, &name, secs(3600)).await;
                sleep(millis(20)).await;
            }
        });
    }
    sleep(secs(1)).await;
    rivals
}

#[test]
fn a_slow_caller_loses_one_poll_to_the_rivals_in_its_client() {
    simulate(async {
        let process = Box::leak(Box::new(Process::pair().await.0));
        for kind in Kind::ALL {
            // Three more polls rejoin the queue, send and read. Some kinds need further requests.
            let gaps = match kind {
                Kind::Candidate => 5,
                Kind::Multi | Kind::FencedRedLock | Kind::Permit => 4,
                _ => 3,
            };
            let cases = [
                (secs(1), Limit::Wait(secs(5))),
                (secs(4), Limit::Outage(TTL)),
                (secs(5), Limit::Outage(TTL)),
                (secs(9), Limit::Outage(TTL)),
            ];
            for (gap, limit) in cases {
                let name = &format!("{kind:?}:{gap:?}");
                let _rivals = start_rivals(process, kind, name).await;
                let slow = gets_lock(process.call_with(kind, name, limit), Duration::ZERO, gap);
                let limit = gap * gaps + millis(100);
                assert_eq!(timeout(limit, slow).await, Some(true), "{name}");
            }
        }
    });
}

#[test]
fn a_slow_caller_outlasts_the_further_commands_of_its_request() {
    simulate(async {
        let deployment = Deployment::start(Topology::HostList, "").await;
        let app = App::connect(Client::builder().replicas(1), &deployment.urls()[0]).await;
        let _link = app.impair(Effect::Delay(ROUND_TRIP));
        let mutex = app.client.mutex("x").fenced();
        // Each reply is read after the call timeout: a missing script, the grant, and that of `WAIT`.
        let slow = poll_slowly(Box::pin(mutex.try_lock()), Duration::ZERO, secs(6));
        let guard = timeout(secs(25), slow).await.unwrap().unwrap();
        assert!(guard.is_held());
    });
}

#[test]
fn a_caller_that_is_too_slow_for_its_ttl_gets_an_error() {
    simulate(async {
        let (process, _) = Process::pair().await;
        let (ttl, gap) = (secs(1), secs(2));
        let mutex = process.client().mutex("x").ttl(ttl);
        let red_lock = RedLock::new(process.apps.iter().map(|app| &app.client), "y").ttl(ttl);
        let calls = [
            mutex.try_lock().map(Result::err).boxed(),
            red_lock.try_lock().map(Result::err).boxed(),
        ];
        for call in calls {
            let error = timeout(gap * 12, poll_slowly(call, Duration::ZERO, gap)).await;
            assert!(error.unwrap().unwrap().is_retryable());
        }
    });
}

#[test]
fn equally_slow_callers_do_not_keep_preempting_each_other() {
    simulate(async {
        let (process, _) = Process::pair().await;
        let cases = Kind::ALL.into_iter().flat_map(|kind| {
            [secs(6), secs(13)].map(|gap| [(kind, gap, Duration::ZERO), (kind, gap, gap / 2)])
        });
        let pairs = cases.flatten().map(async |(kind, gap, offset)| {
            let name = &format!("{kind:?}:{gap:?}:{offset:?}");
            drop(process.acquire(kind, name, secs(1)).await);
            sleep(secs(1)).await;
            let slow = |offset| gets_lock(process.call(kind, name, secs(3600)), offset, gap);
            let both = timeout(gap * 10, join_all([slow(Duration::ZERO), slow(offset)]));
            assert_eq!(both.await, Some(vec![true; 2]), "{name}");
        });
        join_all(pairs).await;
    });
}

#[test]
fn a_slow_caller_takes_over_from_one_that_has_stalled() {
    simulate(async {
        let (process, other) = Process::pair().await;
        for gap in [millis(250), secs(6)] {
            let held = other.acquire(Kind::Mutex, "x", secs(1)).await;
            let _stalled = process.stall(Kind::Mutex, "x", secs(1)).await;
            drop(held);
            let slow = gets_lock(process.call(Kind::Mutex, "x", secs(3600)), secs(1), gap);
            assert_eq!(timeout(secs(2) + gap * 5, slow).await, Some(true));
        }
    });
}

#[test]
fn a_caller_that_has_been_away_for_long_delays_others_for_a_bounded_time() {
    simulate(async {
        let (process, _) = Process::pair().await;
        for kind in Kind::ALL {
            let name = &format!("{kind:?}");
            let mut away = process.stall(kind, name, ROUND_TRIP / 2).await;
            drop(process.acquire(kind, name, secs(2)).await);
            sleep(secs(100)).await;
            poll_once(&mut away).await;
            drop(process.acquire(kind, name, MAX_DELAY).await);
        }
    });
}

#[test]
fn a_sibling_that_has_been_away_for_long_delays_its_owner_for_a_bounded_time() {
    simulate(async {
        let (process, other) = Process::pair().await;
        let client = process.client();
        leasehold_sim::testing::set_slow_poll(client, true);
        let owner = client.owner();
        macro_rules! check {
            ($handle:ident, $method:ident, $exclusive:ident) => {{
                let name = stringify!($handle);
                let lock = client.$handle(name).owner(&owner);
                let rival = other.client().$handle(name);
                let mut away = Box::pin(lock.$method());
                poll_once(&mut away).await;
                drop(lock.$method().await.unwrap());
                sleep(secs(100)).await;
                // The live call is asleep when its sibling sends the request that is granted.
                let held = rival.$exclusive().await.unwrap();
                let mut live = Box::pin(lock.$method());
                assert!(timeout(secs(1), &mut live).await.is_none());
                held.release().await.unwrap();
                poll_once(&mut away).await;
                assert!(timeout(MAX_DELAY, live).await.is_some(), "{name}");
            }};
        }
        check!(mutex, lock, lock);
        check!(fair_mutex, lock, lock);
        check!(rw_lock, read, write);
    });
}

fn compute(process: &Process, name: &str) -> impl Future<Output = Vec<u8>> + Unpin + use<> {
    let mutex = process.client().value_mutex(name);
    let compute = async |_| Ok::<_, ()>(b"value".to_vec());
    async move { mutex.get_or_compute(compute).await.unwrap().unwrap() }.boxed()
}

#[test]
fn many_slow_callers_compute_a_value_after_one_has_come_back() {
    simulate(async {
        let (process, _) = Process::pair().await;
        leasehold_sim::testing::set_slow_poll(process.client(), true);
        compute(&process, "scripts").await;
        for gap in [secs(2), secs(13)] {
            let name = &format!("{gap:?}");
            let slow = |index| poll_slowly(compute(&process, name), gap * index / 200, gap);
            let values = timeout(gap * 5, join_all((0..200).map(slow))).await;
            assert_eq!(values, Some(vec![b"value".to_vec(); 200]), "{name}");
        }
    });
}

#[test]
fn an_attempt_to_compute_a_value_delays_a_live_caller_for_a_bounded_time() {
    simulate(async {
        let (process, other) = Process::pair().await;
        compute(&process, "scripts").await;
        // A caller that is never polled again keeps the group, in which another one earns 200 s.
        let held = other.client().value_mutex("x").lock().await.unwrap();
        let (mut member, mut away) = (compute(&process, "x"), compute(&process, "x"));
        assert!(timeout(secs(1), &mut member).await.is_none());
        assert!(timeout(secs(1), &mut away).await.is_none());
        held.release().await.unwrap();
        sleep(secs(1)).await;
        poll_once(&mut away).await;
        sleep(secs(100)).await;
        poll_once(&mut away).await;
        sleep(secs(1)).await;
        let started = now();
        assert!(timeout(MAX_DELAY, compute(&process, "x")).await.is_some());
        assert!(now() - started > secs(5), "the attempt was not pending");
    });
}

/// The work of a handler that runs once a second. With its wait, it leaves its loop no idle time.
const HANDLER_WORK: Duration = millis(900);

/// Runs a `select!` loop with 30 calls of a handler that locks `mutex`. Its other branch keeps the future
/// from `start`. Returns how many of the handler's calls have run out of time.
async fn count_timeouts<F: Future + Unpin>(mutex: &Mutex, start: impl Fn() -> F) -> usize {
    let (mut kept, mut timeouts) = (start(), 0);
    let started = now();
    for call in 1..=30 {
        loop {
            tokio::select! {
                biased;
                _ = &mut kept => kept = start(),
                () = sleep((started + secs(call)).saturating_sub(now())) => break,
            }
        }
        match mutex.try_lock_for(secs(5)).await.optional().unwrap() {
            Some(_guard) => sleep(HANDLER_WORK).await,
            None => timeouts += 1,
        }
    }
    timeouts
}

#[test]
fn a_future_gets_its_lock_although_the_handler_of_its_busy_loop_waits_for_the_same_one() {
    simulate(async {
        let (process, _) = Process::pair().await;
        let mutex = process.client().mutex("x");
        let last_grant = std::sync::Mutex::new(Duration::ZERO);
        let lock = async || {
            let _guard = mutex.lock().await.unwrap();
            *last_grant.lock().unwrap() = now();
        };
        assert!(count_timeouts(&mutex, || Box::pin(lock())).await > 0);
        assert!(now() - *last_grant.lock().unwrap() < secs(20));
    });
}

#[test]
fn a_handler_gets_its_lock_in_time_if_the_other_work_of_its_loop_has_a_task() {
    simulate(async {
        let (process, _) = Process::pair().await;
        let mutex = process.client().mutex("x");
        let start = || {
            let mutex = mutex.clone();
            tokio::spawn(async move {
                let _guard = mutex.lock().await.unwrap();
                sleep(millis(20)).await;
            })
        };
        assert_eq!(count_timeouts(&mutex, start).await, 0);
    });
}
