//! How well five callers use and share a lock on three servers.

use std::time::Duration;

use futures_util::future::{select_all, try_join_all};
use leasehold_sim::sim::time::{now, sleep};

use super::{Caller, NAME, connect_callers, notify_waiters, set_stale_keys, start_servers};
use crate::scenarios::support::{millis, secs};
use crate::world::runner::simulate;
use crate::world::server::Server;
use crate::world::timeline::note;
use crate::world::wire::Impairment;

const CALLERS: u32 = 5;

/// What happens to the first server or caller once the callers are competing.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Fault {
    None,
    /// Each caller lists the servers in another order.
    Reordered,
    Slow,
    Frozen,
    Dead,
    StaleKey,
    /// The first caller is 50 ms further from every server.
    DistantCaller,
}

#[derive(Clone, Copy, Debug)]
struct Case {
    fault: Fault,
    round_trip: Duration,
    /// The mean length of a hold.
    hold: Duration,
    /// The length of the run, in holds.
    holds: u32,
    tasks: usize,
}

const SHORT_HOLDS: Case = Case {
    fault: Fault::None,
    round_trip: millis(10),
    hold: millis(10),
    holds: 150,
    tasks: 1,
};

struct Hold {
    caller: usize,
    start: Duration,
    end: Duration,
    /// How long the holder has lacked a server.
    incomplete: Duration,
}

#[derive(Debug)]
struct Figures {
    /// The time without a holder, for each hold and in round trips.
    trips_per_hold: f64,
    longest_unused: Duration,
    longest_incomplete: Duration,
    /// An equal share is 1.
    smallest_share: f64,
    /// For each hold, at a healthy server.
    requests: f64,
}

impl Case {
    async fn measure(self) -> Figures {
        let servers = start_servers(3).await;
        let (mut callers, mut links) = (vec![], vec![]);
        let mut listed = servers.clone();
        for _ in 0..CALLERS {
            listed.rotate_left(usize::from(self.fault == Fault::Reordered));
            let caller = Caller::connect(&listed).await;
            for server in &servers {
                links.push(caller.delay(
                    *server,
                    self.round_trip.mul_f64(0.9 + fastrand::f64() / 5.0),
                ));
            }
            callers.push(caller);
        }
        let cycle = self.hold + self.round_trip * 2;
        // Without a fault, the figures include the simultaneous start of all callers.
        let has_fault = !matches!(self.fault, Fault::None | Fault::Reordered);
        let start = now() + cycle.mul_f64(10.0 + fastrand::f64()) * u32::from(has_fault);
        let end = start + cycle * self.holds;
        let tasks = callers
            .iter()
            .enumerate()
            .cycle()
            .take(callers.len() * self.tasks);
        let tasks =
            tasks.map(|(index, caller)| caller.host.spawn(self.compete(index, caller, end)));
        let tasks = try_join_all(tasks);
        sleep(start.saturating_sub(now())).await;
        links.extend(self.inject(&servers, &callers).await);
        let before = count_requests(servers[2]).await;
        sleep(end - now()).await;
        let requests = count_requests(servers[2]).await - before;
        let mut holds: Vec<_> = tasks.await.unwrap().into_iter().flatten().collect();
        holds.sort_by_key(|hold| hold.start);
        let figures = self.figures(&holds, start..end, requests);
        note!("{self:?}: {figures:?}");
        figures
    }

    fn compete(
        self,
        index: usize,
        caller: &Caller,
        end: Duration,
    ) -> impl Future<Output = Vec<Hold>> + use<> {
        let lock = caller.lock.clone();
        async move {
            let mut holds = vec![];
            while now() < end {
                let guard = lock.lock().await.unwrap();
                let start = now();
                let end = start + self.hold.mul_f64(0.5 + fastrand::f64());
                while now() < end && guard.hold_ids().len() < 3 {
                    sleep(end.saturating_sub(now()).min(self.round_trip)).await;
                }
                let incomplete = now() - start;
                sleep(end.saturating_sub(now())).await;
                holds.push(Hold {
                    caller: index,
                    start,
                    end: now(),
                    incomplete,
                });
                guard.release().await.unwrap();
            }
            holds
        }
    }

    async fn inject(self, servers: &[Server], callers: &[Caller]) -> Vec<Impairment> {
        match self.fault {
            Fault::None | Fault::Reordered => {}
            Fault::Slow => {
                return callers
                    .iter()
                    .map(|caller| caller.delay(servers[0], millis(60)))
                    .collect();
            }
            Fault::Frozen => servers[0].set_paused(true),
            Fault::Dead => servers[0].kill(),
            Fault::StaleKey => {
                // Replacing a live hold could cost its holder the majority.
                while servers[0].has_key(NAME).await {
                    sleep(millis(1)).await;
                }
                set_stale_keys(&servers[..1], &[0]).await;
            }
            Fault::DistantCaller => {
                return servers
                    .iter()
                    .map(|server| callers[0].delay(*server, millis(50)))
                    .collect();
            }
        }
        vec![]
    }

    fn figures(self, holds: &[Hold], run: std::ops::Range<Duration>, requests: u32) -> Figures {
        let mut counts = [0; CALLERS as usize];
        let mut gaps = vec![];
        let mut free_since = run.start;
        for hold in holds.iter().filter(|hold| hold.end > run.start) {
            if free_since < run.end {
                counts[hold.caller] += 1;
                gaps.push(hold.start.saturating_sub(free_since));
            }
            free_since = hold.end;
        }
        let total = f64::from(counts.iter().sum::<u32>());
        Figures {
            trips_per_hold: gaps
                .iter()
                .sum::<Duration>()
                .div_duration_f64(self.round_trip)
                / total,
            longest_unused: gaps.into_iter().max().unwrap(),
            longest_incomplete: holds.iter().map(|hold| hold.incomplete).max().unwrap(),
            smallest_share: f64::from(counts.iter().min().unwrap() * CALLERS) / total,
            requests: f64::from(requests) / total,
        }
    }

    fn check(self, is_met: fn(&Figures) -> bool) {
        simulate(async move {
            let figures = self.measure().await;
            assert!(is_met(&figures), "{figures:?}");
        });
    }
}

/// Counts each release by its `PUBLISH`, because most need no script.
async fn count_requests(server: Server) -> u32 {
    let mut total = 0;
    for command in ["evalsha", "publish", "subscribe", "unsubscribe"] {
        let stats = server
            .info("commandstats", &format!("cmdstat_{command}"))
            .await;
        let calls = stats.split(['=', ',']).nth(1);
        total += calls.map_or(0, |calls| calls.parse::<u32>().unwrap());
    }
    total
}

fn is_at_full_speed(figures: &Figures) -> bool {
    figures.trips_per_hold <= 2.6
        && figures.longest_unused <= millis(400)
        && figures.smallest_share >= 0.75
        && figures.requests <= 8.0
}

fn check_full_speed(fault: Fault) {
    Case {
        fault,
        ..SHORT_HOLDS
    }
    .check(is_at_full_speed);
}

#[test]
fn callers_rotate_on_healthy_servers() {
    check_full_speed(Fault::None);
}

#[test]
fn callers_rotate_whatever_the_order_of_their_lists() {
    check_full_speed(Fault::Reordered);
}

#[test]
fn callers_rotate_with_a_slow_server() {
    check_full_speed(Fault::Slow);
}

#[test]
fn callers_rotate_with_a_frozen_server() {
    check_full_speed(Fault::Frozen);
}

#[test]
fn callers_rotate_with_a_dead_server() {
    check_full_speed(Fault::Dead);
}

#[test]
fn callers_rotate_with_a_stale_key() {
    check_full_speed(Fault::StaleKey);
}

#[test]
fn callers_with_several_tasks_rotate_with_a_frozen_server() {
    Case {
        fault: Fault::Frozen,
        tasks: 4,
        ..SHORT_HOLDS
    }
    .check(is_at_full_speed);
}

#[test]
fn distant_callers_with_different_lists_leave_the_lock_unused_only_briefly() {
    let case = Case {
        fault: Fault::Reordered,
        round_trip: millis(100),
        holds: 50,
        ..SHORT_HOLDS
    };
    case.check(|figures| figures.longest_unused <= millis(1500));
}

#[test]
fn waiters_keep_no_server_from_a_distant_holder() {
    let case = Case {
        round_trip: millis(100),
        hold: secs(2),
        holds: 15,
        ..SHORT_HOLDS
    };
    case.check(|figures| figures.longest_incomplete <= secs(1));
}

#[test]
fn one_distant_caller_gets_its_share_of_long_holds() {
    let case = Case {
        fault: Fault::DistantCaller,
        hold: millis(500),
        holds: 50,
        ..SHORT_HOLDS
    };
    case.check(|figures| figures.smallest_share >= 0.5);
}

/// Returns how long a long wait continues after a release that has missed the first server.
async fn delay_after_partial_release(is_published: bool) -> Duration {
    let servers = start_servers(3).await;
    let (callers, _links) = connect_callers(&servers, 5, |_, _| millis(10)).await;
    set_stale_keys(&servers, &[0, 1, 2]).await;
    let waiters = select_all(
        callers
            .into_iter()
            .map(|Caller { host, lock }| host.spawn(async move { lock.lock().await })),
    );
    sleep(secs(20) + millis(fastrand::u64(..2_000))).await;
    let released_at = now();
    set_stale_keys(&servers, &[0]).await;
    for server in servers[1..].iter().filter(|_| is_published) {
        notify_waiters(*server).await;
    }
    let _guard = waiters.await.0.unwrap().unwrap();
    let delay = now() - released_at;
    note!("longest_unused: {delay:?}");
    delay
}

#[test]
fn a_release_that_misses_one_server_wakes_the_waiters() {
    simulate(async { assert!(delay_after_partial_release(true).await <= millis(500)) });
}

#[test]
fn the_slow_poll_reads_every_server() {
    simulate(async { assert!(delay_after_partial_release(false).await <= millis(2500)) });
}
