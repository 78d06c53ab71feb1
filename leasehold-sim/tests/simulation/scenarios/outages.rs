//! Outages during which callers, or their whole runtime, are not polled.

use std::future::poll_fn;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{join_all, try_join_all};
use leasehold_sim::sim::Suspension;
use leasehold_sim::sim::time::{advance_to, now, sleep, timeout};
use tokio::task::JoinHandle;

use super::calls::{Call, Kind, Limit, Process, ROUND_TRIP, poll_once, poll_slowly};
use super::support::{App, millis, secs};
use crate::world::link::Effect;
use crate::world::runner::simulate;
use crate::world::server::Server;

const OUTAGE: Duration = secs(4);
const DEFAULT_OUTAGE: Duration = secs(30);
/// The default time of a request whose caller has no time left.
const MIN_REQUEST_TIME: Duration = secs(1);

#[derive(Clone, Copy, Debug)]
enum Fault {
    Killed,
    Stopped,
    Refusing,
}

impl Fault {
    const ALL: [Self; 3] = [Self::Killed, Self::Stopped, Self::Refusing];

    /// Returns a process whose servers have just failed.
    async fn start(self) -> Process {
        let (process, _) = Process::pair().await;
        for server in &process.servers {
            match self {
                Self::Killed => server.kill(),
                Self::Stopped => server.set_paused(true),
                Self::Refusing => refuse_writes(&[*server], true).await,
            }
        }
        process
    }
}

async fn refuse_writes(servers: &[Server], refuses: bool) {
    let replicas = if refuses { "1" } else { "0" };
    for server in servers {
        server.set_config("min-replicas-to-write", replicas).await;
    }
}

/// Runs `call` in a task of `process`. Returns when it has failed with a transient error.
fn spawn_failing(process: &Process, call: Call) -> JoinHandle<Duration> {
    process.apps[0].host.spawn(call.map(|result| {
        assert!(result.is_err_and(|error| error.is_retryable()));
        now()
    }))
}

/// Returns how long it takes until all `calls` have failed, which must not be before `limit`.
async fn time_to_fail(process: &Process, calls: Vec<Call>, limit: Duration) -> Duration {
    let started = now();
    let tasks = calls.into_iter().map(|call| spawn_failing(process, call));
    let ends = timeout(secs(300), try_join_all(tasks)).await;
    let ends = ends.expect("a call still waits").unwrap();
    // A call does not begin a retry that would be too late.
    assert!(*ends.iter().min().unwrap() - started > limit - millis(600));
    *ends.iter().max().unwrap() - started
}

/// Runs `work`, while `suspend` lets a process run only once per `gap`.
async fn with_gaps<T>(
    gap: Duration,
    suspend: impl Fn() -> Suspension,
    work: impl Future<Output = T>,
) -> T {
    let interruptions = async {
        loop {
            sleep(millis(1)).await;
            let _suspension = suspend();
            sleep(gap).await;
        }
    };
    tokio::select! {
        output = work => output,
        () = interruptions => unreachable!(),
    }
}

#[test]
fn waiters_on_a_runtime_that_is_often_blocked_fail_by_their_limit() {
    simulate(async {
        // The limit then falls into the middle of a block.
        let gap = millis(420);
        for fault in Fault::ALL {
            let process = fault.start().await;
            for kind in Kind::ALL {
                for limit in [Limit::Outage(OUTAGE), Limit::Wait(OUTAGE)] {
                    let calls = (0..10).map(|_| process.call_with(kind, "x", limit));
                    let failures = time_to_fail(&process, calls.collect(), OUTAGE);
                    let time = with_gaps(gap, || process.apps[0].host.block(), failures).await;
                    let bound = match kind {
                        // Each of its waiters has a round of its own, which takes several polls.
                        Kind::RedLock | Kind::FencedRedLock => OUTAGE * 2 + gap,
                        _ => OUTAGE + MIN_REQUEST_TIME + gap * 2,
                    };
                    assert!(time < bound, "{fault:?}, {kind:?}, {limit:?}: {time:?}");
                }
            }
        }
    });
}

#[test]
fn thousands_of_waiters_fail_together() {
    simulate(async {
        let costs = [50, 400].map(Duration::from_micros);
        let cases = Fault::ALL.map(|fault| costs.map(|cost| (fault, cost)));
        for (fault, cost) in cases.concat() {
            let process = fault.start().await;
            let calls = (0..3000).map(|_| {
                let mut call = process.call_with(Kind::Mutex, "x", Limit::Outage(OUTAGE));
                // Each poll takes time, so most replies and timers are read late.
                let costly = poll_fn(move |context| {
                    advance_to(now() + cost);
                    call.poll_unpin(context)
                });
                costly.boxed()
            });
            let time = time_to_fail(&process, calls.collect(), OUTAGE).await;
            let bound = OUTAGE + MIN_REQUEST_TIME + cost * 3000 * 3;
            assert!(time < bound, "{fault:?}, {cost:?}: {time:?}");
        }
    });
}

#[test]
fn waiters_whose_clock_advances_in_large_steps_fail_by_their_limit() {
    simulate(async {
        let step = secs(7);
        for fault in Fault::ALL {
            let process = fault.start().await;
            let limit = Limit::Outage(DEFAULT_OUTAGE);
            let calls = (0..10).map(|_| process.call_with(Kind::Mutex, "x", limit));
            let failures = time_to_fail(&process, calls.collect(), DEFAULT_OUTAGE);
            let time = with_gaps(step, || process.apps[0].host.pause(), failures).await;
            assert!(time < DEFAULT_OUTAGE + step * 2, "{fault:?}: {time:?}");
        }
    });
}

#[test]
fn a_slow_caller_fails_by_its_limit_also_after_the_others_have_left() {
    simulate(async {
        let gap = secs(5);
        for fault in Fault::ALL {
            let process = fault.start().await;
            for kind in Kind::ALL {
                let limit = Limit::Outage(DEFAULT_OUTAGE);
                let slow = poll_slowly(process.call_with(kind, "x", limit), Duration::ZERO, gap);
                // This call preempts the slow one shortly before its limit, and then leaves.
                let rival = async {
                    sleep(secs(26)).await;
                    assert!(process.call(kind, "x", secs(2)).await.is_err());
                };
                let failure = time_to_fail(&process, vec![slow.boxed()], DEFAULT_OUTAGE);
                let (time, ()) = tokio::join!(failure, rival);
                // A RedLock's outage begins when its first round has failed.
                let gaps = if matches!(kind, Kind::RedLock | Kind::FencedRedLock) {
                    3
                } else {
                    2
                };
                let bound = DEFAULT_OUTAGE + MIN_REQUEST_TIME + gap * gaps;
                assert!(time < bound, "{fault:?}, {kind:?}: {time:?}");
            }
        }
    });
}

#[test]
fn slow_callers_that_preempt_each_other_fail_a_few_polls_after_their_limit() {
    simulate(async {
        for fault in Fault::ALL {
            let process = fault.start().await;
            for (gap, limit) in [(1, OUTAGE), (2, OUTAGE), (3, OUTAGE), (3, DEFAULT_OUTAGE)] {
                let (gap, stagger) = (secs(gap), millis(37));
                let calls = (0..10).map(|index| {
                    let call = process.call_with(Kind::Mutex, "x", Limit::Outage(limit));
                    poll_slowly(call, stagger * index, gap).boxed()
                });
                let time = time_to_fail(&process, calls.collect(), limit).await;
                // Unless connecting fails, the outage begins with a head that is not preempted.
                let gaps = if matches!(fault, Fault::Killed) { 2 } else { 4 };
                let bound = limit + MIN_REQUEST_TIME + gap * gaps + stagger * 10;
                assert!(time < bound, "{fault:?}, {gap:?}, {limit:?}: {time:?}");
            }
        }
    });
}

#[test]
fn a_multi_lock_that_becomes_the_head_during_an_outage_keeps_its_limit() {
    simulate(async {
        let process = Fault::Refusing.start().await;
        let head = process.call(Kind::Mutex, "{a}1", OUTAGE - secs(1));
        let _head = spawn_failing(&process, head);
        sleep(millis(100)).await;
        // One request acquires both members.
        let multi = process.client().multi_lock(["{a}1", "{a}2"]).outage(OUTAGE);
        let call = async move { multi.lock().await.map(|_| None) };
        let time = time_to_fail(&process, vec![call.boxed()], OUTAGE).await;
        assert!(time < OUTAGE + MIN_REQUEST_TIME, "{time:?}");
    });
}

#[test]
fn waiters_that_are_polled_fail_at_their_deadlines() {
    simulate(async {
        for fault in Fault::ALL {
            let process = fault.start().await;
            let head = process.call_with(Kind::Mutex, "x", Limit::Outage(secs(60)));
            let head = spawn_failing(&process, head);
            sleep(secs(6)).await;
            let waiters = (1..=200).map(async |index| {
                sleep(millis(index * 50)).await;
                let (started, wait) = (now(), millis(10 + index % 7 * 150));
                let call = process.call(Kind::Mutex, "x", wait);
                let time = spawn_failing(&process, call).await.unwrap() - started;
                assert!(time < wait + millis(5), "{fault:?}, {wait:?}: {time:?}");
            });
            join_all(waiters).await;
            head.abort();
        }
    });
}

/// Returns the head of the queue for `name`. It has seen a request fail, and is not polled, but the
/// others will wait 10 s for it.
async fn patient_head(process: &Process, kind: Kind, name: &str) -> Call {
    drop(process.acquire(kind, name, secs(1)).await);
    sleep(secs(1)).await;
    let mut head = process.stall(kind, name, ROUND_TRIP / 2).await;
    drop(process.acquire(kind, name, secs(1)).await);
    sleep(secs(5)).await;
    refuse_writes(&process.servers, true).await;
    assert!(timeout(millis(500), &mut head).await.is_none());
    head
}

#[test]
fn waiters_get_the_lock_if_the_store_recovers_while_their_head_is_not_polled() {
    simulate(async {
        let (process, _) = Process::pair().await;
        for kind in Kind::ALL {
            for limit in [Limit::Outage(secs(2)), Limit::Wait(secs(2))] {
                let name = &format!("{kind:?}:{limit:?}");
                let _head = patient_head(&process, kind, name).await;
                let waiters = (0..5).map(|_| {
                    let call = process.call_with(kind, name, limit);
                    process.apps[0]
                        .host
                        .spawn(call.map(|it| it.map(|guard| guard.is_some())))
                });
                let waiters = Vec::from_iter(waiters);
                sleep(secs(1)).await;
                refuse_writes(&process.servers, false).await;
                let results = try_join_all(waiters).await.unwrap();
                // A timed wait can find the lock held by the waiter that has gone first.
                let is_right = |result: &Result<_, _>| match limit {
                    Limit::Outage(_) => matches!(result, Ok(true)),
                    Limit::Wait(_) => result.is_ok(),
                };
                assert!(results.iter().all(is_right), "{name}: {results:?}");
            }
        }
    });
}

#[test]
fn one_request_confirms_an_outage_to_all_waiters_behind_a_head_that_is_not_polled() {
    simulate(async {
        let (process, _) = Process::pair().await;
        let server = process.servers[0];
        for limit in [Limit::Outage(secs(2)), Limit::Wait(secs(2))] {
            let name = &format!("{limit:?}");
            let _head = patient_head(&process, Kind::Mutex, name).await;
            sleep(millis(100)).await;
            let () = server.query(&["CONFIG", "RESETSTAT"]).await;
            let calls = (0..100).map(|_| process.call_with(Kind::Mutex, name, limit));
            let time = time_to_fail(&process, calls.collect(), secs(2)).await;
            assert!(time < secs(2) + ROUND_TRIP * 3, "{name}: {time:?}");
            let refusals = server.info("errorstats", "errorstat_NOREPLICAS").await;
            // The client also tries to read the roster four times per second.
            let refusals: u32 = refusals.strip_prefix("count=").unwrap().parse().unwrap();
            assert!((1..=1 + 2 * 4).contains(&refusals), "{name}: {refusals}");
            refuse_writes(&process.servers, false).await;
        }
    });
}

#[test]
fn a_call_gets_the_lock_if_the_store_recovers_while_its_process_is_paused() {
    simulate(async {
        let (process, _) = Process::pair().await;
        let (server, host) = (process.servers[0], process.apps[0].host);
        // Some of these pauses end just before or after the limit.
        let ends = (3900..4200).step_by(20).chain([60_000]).map(millis);
        // The first pause begins before the client has probed any caller.
        for (start, end) in ends.flat_map(|end| [(millis(20), end), (secs(1), end)]) {
            refuse_writes(&[server], true).await;
            let calls = (0..3).map(|_| {
                let call = process.call_with(Kind::Mutex, "x", Limit::Outage(OUTAGE));
                host.spawn(call.map(|result| result.map(drop)))
            });
            let calls = Vec::from_iter(calls);
            sleep(start).await;
            let pause = host.pause();
            refuse_writes(&[server], false).await;
            sleep(end - start).await;
            drop(pause);
            let results = try_join_all(calls).await.unwrap();
            assert!(
                results.iter().all(Result::is_ok),
                "{start:?} to {end:?}: {results:?}"
            );
        }
    });
}

#[test]
fn an_outage_that_a_preempted_call_has_seen_does_not_count_toward_a_later_one() {
    simulate(async {
        let (process, other) = Process::pair().await;
        let server = process.servers[0];
        let _held = other.acquire(Kind::Mutex, "x", secs(1)).await;
        let call = || process.call_with(Kind::Mutex, "x", Limit::Outage(OUTAGE));
        refuse_writes(&[server], true).await;
        let mut away = call();
        assert!(timeout(secs(1), &mut away).await.is_none());
        leasehold_sim::testing::set_slow_poll(process.client(), true);
        let mut live = call();
        assert!(timeout(secs(1), &mut live).await.is_none());
        refuse_writes(&[server], false).await;
        assert!(timeout(secs(60), &mut live).await.is_none());
        poll_once(&mut away).await;
        drop(live);
        refuse_writes(&[server], true).await;
        assert!(timeout(OUTAGE - secs(1), &mut away).await.is_none());
    });
}

#[test]
fn a_call_that_is_preempted_twice_keeps_its_outage() {
    simulate(async {
        let process = Fault::Refusing.start().await;
        let mut slow = process.call_with(Kind::Mutex, "x", Limit::Outage(DEFAULT_OUTAGE));
        // Each rival outlasts the patience that the call has earned, and leaves an empty queue.
        for wait in [secs(2), secs(12)] {
            assert!(timeout(secs(1), &mut slow).await.is_none());
            assert!(process.call(Kind::Mutex, "x", wait).await.is_err());
        }
        let result = timeout(DEFAULT_OUTAGE - secs(15), slow).await;
        assert!(matches!(result, Some(Err(_))));
    });
}

#[test]
fn a_call_that_was_preempted_in_an_outage_has_time_for_a_request_after_its_wait() {
    simulate(async {
        let (process, _) = Process::pair().await;
        let slow_down = |app: &App| app.impair(Effect::Delay(millis(200)));
        for kind in Kind::ALL {
            let name = &format!("{kind:?}");
            drop(process.acquire(kind, name, secs(1)).await);
            sleep(secs(1)).await;
            refuse_writes(&process.servers, true).await;
            let mut away = process.call(kind, name, secs(2));
            assert!(timeout(secs(1), &mut away).await.is_none());
            assert!(process.call(kind, name, secs(2)).await.is_err());
            refuse_writes(&process.servers, false).await;
            sleep(secs(5)).await;
            let _links = Vec::from_iter(process.apps.iter().map(slow_down));
            let result = away.await.map(|guard| guard.is_some());
            assert!(matches!(result, Ok(true)), "{name}: {result:?}");
        }
    });
}

#[test]
fn the_unread_reply_of_a_preempted_call_does_not_count_toward_a_later_outage() {
    simulate(async {
        let (process, _) = Process::pair().await;
        for kind in Kind::ALL {
            let name = &format!("{kind:?}");
            let mut away = process.call_with(kind, name, Limit::Outage(OUTAGE));
            poll_once(&mut away).await;
            drop(process.acquire(kind, name, secs(2)).await);
            sleep(OUTAGE * 2).await;
            refuse_writes(&process.servers, true).await;
            assert!(timeout(OUTAGE / 2, &mut away).await.is_none(), "{name}");
            refuse_writes(&process.servers, false).await;
            assert!(away.await.unwrap().is_some(), "{name}");
        }
    });
}

#[test]
fn callers_that_are_canceled_under_overload_get_the_lock_again_after_an_outage() {
    simulate(async {
        let process = &*Box::leak(Box::new(Fault::Killed.start().await));
        let (server, host) = (process.servers[0], process.apps[0].host);
        let mut calls = vec![];
        // The oldest waiter always has less time left than a round trip takes.
        for index in 0..2500 {
            if index == 250 {
                server.launch(&[]);
            }
            let call = process.call_with(Kind::Mutex, "x", Limit::Outage(DEFAULT_OUTAGE));
            calls.push(
                host.spawn(timeout(millis(100), call).map(|it| it.is_some_and(|it| it.is_ok()))),
            );
            sleep(millis(1)).await;
        }
        let results = try_join_all(calls).await.unwrap();
        // The last calls succeed in any case, because no more arrive.
        assert!(results[1500..2300].contains(&true));
    });
}
