//! Clients at different distances compete for a mutex, and none may starve.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use leasehold_sim::sim::Host;
use leasehold_sim::sim::time::{now, sleep};
use leasehold_sim::{Backoff, Client, Mutex, Wait};

use super::support::millis;
use crate::world::link::{Effect, Scope};
use crate::world::runner::simulate;
use crate::world::server::Server;
use crate::world::wire;

/// The shortest turn of a client.
const TURN: Duration = millis(50);
/// The length of a run. A cycle has time for one turn of each client.
const CYCLES: u32 = 30;

/// The distance and the tasks of one client.
#[derive(Clone, Copy, Debug)]
struct Workload {
    round_trip: Duration,
    tasks: usize,
    hold: Duration,
    /// The time between a task's release and its next call.
    rest: Duration,
    release: Release,
}

#[derive(Clone, Copy, Debug)]
enum Release {
    Await,
    Drop,
}

impl Workload {
    /// Returns one task that never rests. The times are in milliseconds.
    fn new(round_trip: u64, hold: u64) -> Self {
        Self {
            round_trip: millis(round_trip),
            tasks: 1,
            hold: millis(hold),
            rest: Duration::ZERO,
            release: Release::Await,
        }
    }

    /// Runs one task until `end`, and returns when it acquired the lock.
    async fn run(self, lock: &Mutex, end: Duration) -> Vec<Duration> {
        let mut times = vec![];
        while now() < end {
            let guard = lock.lock().await.unwrap();
            times.push(now());
            sleep(self.hold).await;
            match self.release {
                Release::Await => guard.release().await.unwrap(),
                Release::Drop => drop(guard),
            }
            sleep(self.rest).await;
        }
        times
    }
}

/// Runs one client per workload. Each must acquire in a sixth of the cycles.
async fn assert_none_starves(server: Server, workloads: &[Workload]) {
    let turn = |workload: &Workload| TURN.max(workload.hold + workload.round_trip * 2);
    let longest_rest = workloads.iter().map(|workload| workload.rest).max();
    let cycle = workloads.iter().map(turn).sum::<Duration>() + longest_rest.unwrap();
    let end = now() + cycle * CYCLES;
    let clients = workloads.iter().map(|&workload| {
        let host = Host::start();
        host.spawn(async move {
            let _link = wire::impair(Scope::Host(host), Effect::Delay(workload.round_trip));
            let client = Client::connect(&server.url()).await.unwrap();
            let lock = client.mutex("lock:x");
            let tasks = (0..workload.tasks).map(|_| workload.run(&lock, end));
            let times = join_all(tasks).await.concat();
            client.close().await;
            let in_time = times.iter().filter(|&&time| time < end);
            let cycles = in_time.map(|time| time.as_millis() / cycle.as_millis());
            cycles.collect::<BTreeSet<_>>().len()
        })
    });
    let counts = try_join_all(clients).await.unwrap();
    assert!(
        counts.iter().all(|&count| count >= CYCLES as usize / 6),
        "served in {counts:?} cycles with {workloads:?}"
    );
}

/// Simulates one task per client. All times are in milliseconds.
fn compete(round_trips: &[u64], hold: u64, rest: u64, release: Release) {
    let workload = |&round_trip| Workload {
        rest: millis(rest),
        release,
        ..Workload::new(round_trip, hold)
    };
    let workloads: Vec<_> = round_trips.iter().map(workload).collect();
    simulate(async move {
        assert_none_starves(Server::start("").await, &workloads).await;
    });
}

#[test]
fn a_rest_between_holds_does_not_skip_a_client() {
    compete(&[1, 5, 9], 200, 60, Release::Await);
}

#[test]
fn a_slow_release_does_not_count_as_the_turn_of_another_client() {
    compete(&[100, 104], 200, 0, Release::Await);
}

#[test]
fn the_holder_and_the_waiters_agree_on_the_length_of_a_turn() {
    compete(&[30, 32, 34, 36], 15, 0, Release::Await);
}

#[test]
fn holds_of_about_one_turn_starve_no_client() {
    simulate(async {
        let server = Server::start("").await;
        for hold in 44..=50 {
            let workloads = [1, 1, 10].map(|round_trip| Workload::new(round_trip, hold));
            assert_none_starves(server, &workloads).await;
        }
    });
}

#[test]
fn many_nearby_clients_do_not_starve_a_distant_one() {
    compete(&[&[1; 19][..], &[30]].concat(), 100, 0, Release::Await);
}

#[test]
fn short_holds_with_long_rests_use_up_a_turn() {
    compete(&[4, 15, 3, 6, 35], 19, 55, Release::Await);
}

#[test]
fn a_pause_does_not_always_end_just_after_a_release() {
    compete(&[86, 85, 90, 101, 80], 48, 0, Release::Drop);
}

#[test]
fn a_client_that_polls_stops_yielding_without_notifications() {
    simulate(async {
        let server = Server::start("").await;
        let end = now() + millis(20_000);
        let polling = Wait::Poll(Backoff::exponential(millis(2), millis(2), 1));
        let clients = [(polling, 1), (Wait::Notify, 4), (Wait::Notify, 4)];
        let clients = clients.map(|(wait, round_trip)| {
            let workload = Workload::new(round_trip, 100);
            let host = Host::start();
            host.spawn(async move {
                let _link = wire::impair(Scope::Host(host), Effect::Delay(workload.round_trip));
                let client = Client::connect(&server.url()).await.unwrap();
                let lock = client.mutex("lock:x").wait(wait);
                workload.run(&lock, end).await.len()
            })
        });
        let holds = try_join_all(clients).await.unwrap();
        assert!(holds[0] > holds.iter().sum::<usize>() / 6, "{holds:?}");
    });
}

#[test]
fn no_client_starves_at_random_distances_and_hold_times() {
    simulate(async {
        let server = Server::start("").await;
        for _ in 0..20 {
            let nearest = millis(1) + random_time([2, 40, 150]);
            let random_workload = || Workload {
                round_trip: nearest,
                tasks: fastrand::choice([1, 1, 3]).unwrap(),
                hold: millis(2) + random_time([10, 60, 300]),
                rest: random_time([0, 60, 300]),
                release: fastrand::choice([Release::Await, Release::Drop]).unwrap(),
            };
            let common = fastrand::bool().then(random_workload);
            // On slow links, the pauses of many clients can starve the most distant one.
            let max_clients = if nearest <= millis(3) { 16 } else { 5 };
            let workloads: Vec<_> = (0..fastrand::u8(2..=max_clients))
                .map(|_| Workload {
                    round_trip: nearest + random_time([2, 10, 40]),
                    ..common.unwrap_or_else(random_workload)
                })
                .collect();
            assert_none_starves(server, &workloads).await;
        }
    });
}

/// Returns a time up to one of `limits`, which are in milliseconds.
fn random_time(limits: [u64; 3]) -> Duration {
    millis(fastrand::u64(..=fastrand::choice(limits).unwrap()))
}
