//! A server that stops at any point of a multi-lock's round.

use std::time::Duration;

use leasehold_sim::sim::time::{now, sleep};
use leasehold_sim::{Client, MultiLock, OptionalExtension};

use super::calls::{Kind, Process, ROUND_TRIP};
use super::support::{App, millis, secs};
use crate::world::link::Effect;
use crate::world::runner::simulate;

const OUTAGE: Duration = secs(4);
/// One call timeout, and the time for a release and a final request.
const BOUND: Duration = secs(8);

/// A call for the members `a` to `d`.
#[derive(Clone, Copy, Debug, Default)]
struct Case {
    is_try: bool,
    /// Another call holds `c` for this long.
    busy_for: Duration,
    /// `c` is on a server that keeps running.
    has_two_servers: bool,
    fixed_lease: Option<Duration>,
    /// The outage limit of `b`, if it has one of its own.
    outage_of_b: Option<Duration>,
}

/// Returns for how long the call goes on if its server stops `delay` after its start.
async fn time_after_stop(case: Case, delay: Duration, processes: [&Process; 2]) -> Duration {
    let [stopping, of_c] = [processes[0], processes[usize::from(case.has_two_servers)]];
    let prefix = now().as_micros();
    // Each fair member needs a request of its own.
    let members = ["a", "b", "c", "d"].map(|member| {
        let process = if member == "c" { of_c } else { stopping };
        let outage = case.outage_of_b.filter(|_| member == "b").unwrap_or(OUTAGE);
        let name = format!("{prefix}:{member}");
        let mutex = process.client().fair_mutex(&name).outage(outage);
        match case.fixed_lease {
            Some(lease) => mutex.fixed_lease(lease),
            None => mutex,
        }
    });
    let multi = MultiLock::of(members);
    let held = of_c
        .acquire(Kind::Mutex, &format!("{prefix}:c"), secs(1))
        .await;
    let call = stopping.apps[0].host.spawn(async move {
        let _result = if case.is_try {
            multi.try_lock().await.optional()
        } else {
            multi.lock().await.map(Some)
        };
        now()
    });
    let release = async {
        sleep(case.busy_for).await;
        drop(held);
    };
    let stop = async {
        sleep(delay).await;
        stopping.servers[0].set_paused(true);
        now()
    };
    let ((), stopped) = tokio::join!(release, stop);
    let end = call.await.unwrap();
    stopping.servers[0].set_paused(false);
    sleep(secs(6)).await;
    end.saturating_sub(stopped)
}

/// Stops the server in each half round trip of the round that starts after `start`.
fn assert_ends_within(bound: Duration, start: Duration, cases: Vec<Case>) {
    simulate(async move {
        let ((stopping, _), (healthy, _)) = (Process::pair().await, Process::pair().await);
        for case in cases {
            for delay in (0..14).map(|count| start + ROUND_TRIP * count / 2) {
                let time = time_after_stop(case, delay, [&stopping, &healthy]).await;
                assert!(time < bound, "{case:?}, {delay:?}: {time:?}");
            }
        }
    });
}

#[test]
fn a_stop_in_the_first_round_ends_the_call_by_its_limit() {
    let case = |bits: u8| Case {
        is_try: bits & 1 > 0,
        busy_for: millis(if bits & 2 > 0 { 500 } else { 0 }),
        has_two_servers: bits & 4 > 0,
        ..Case::default()
    };
    assert_ends_within(BOUND, Duration::ZERO, (0..8).map(case).collect());
}

#[test]
fn a_stop_in_a_round_that_extends_fixed_leases_ends_the_call_by_its_limit() {
    let case = Case {
        busy_for: millis(200),
        fixed_lease: Some(millis(4500)),
        ..Case::default()
    };
    assert_ends_within(BOUND, case.busy_for, vec![case]);
}

#[test]
fn a_member_with_a_long_limit_does_not_extend_that_of_the_others() {
    let case = Case {
        busy_for: millis(500),
        outage_of_b: Some(secs(60)),
        ..Case::default()
    };
    // The outage of `a` begins with its release, after the try of `b` has failed.
    assert_ends_within(BOUND + secs(5), Duration::ZERO, vec![case]);
}

#[test]
fn the_time_of_a_wait_for_a_later_member_does_not_count_toward_an_outage() {
    simulate(async {
        let ((first, _), (second, _)) = (Process::pair().await, Process::pair().await);
        let hold =
            async |process: &Process, name| process.acquire(Kind::Mutex, name, secs(9)).await;
        let members = [first.client().mutex("a"), second.client().mutex("b")];
        let multi = MultiLock::of(members).outage(OUTAGE);
        let mut held = hold(&first, "a").await;
        let call = first.apps[0].host.spawn(async move { multi.lock().await });
        // Each failed round lengthens the wait for `b` during which the call holds `a`.
        for _ in 0..5 {
            for (process, name) in [(&second, "b"), (&first, "a")] {
                sleep(secs(3)).await;
                held = hold(process, name).await;
            }
        }
        let b = hold(&second, "b").await;
        sleep(secs(1)).await;
        drop(held);
        sleep(secs(1)).await;
        second.servers[0].kill();
        drop(b);
        sleep(millis(3200)).await;
        second.servers[0].launch(&[]);
        drop(call.await.unwrap().unwrap());
    });
}

#[test]
fn a_try_that_fails_has_released_its_members_on_a_distant_server() {
    simulate(async {
        let ((distant, observer), (stopped, _)) = (Process::pair().await, Process::pair().await);
        let builder = Client::builder().min_request_time(secs(4));
        let distant =
            App::connect(builder.response_timeout(secs(4)), &distant.servers[0].url()).await;
        let _slow = distant.impair(Effect::Delay(millis(2600)));
        stopped.servers[0].set_paused(true);
        let multi = MultiLock::of([distant.client.mutex("a"), stopped.client().mutex("b")]);
        assert!(multi.try_lock().await.optional().is_err());
        assert!(!observer.client().mutex("a").is_locked().await.unwrap());
    });
}
