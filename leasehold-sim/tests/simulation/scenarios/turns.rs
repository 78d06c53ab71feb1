//! Clients at different distances compete for a lock, and none may starve.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use leasehold_sim::sim::Host;
use leasehold_sim::sim::time::{now, sleep};
use leasehold_sim::{Backoff, Client, OptionalExtension, Result, Wait, Wire};

use super::support::{millis, secs};
use crate::world::link::{Effect, Scope};
use crate::world::runner::{reseed, simulate};
use crate::world::server::Server;
use crate::world::timeline::note;
use crate::world::wire;

/// The shortest turn of a client.
const TURN: Duration = millis(50);
/// The length of a run. A cycle has time for one turn of each client.
const CYCLES: u32 = 30;

/// A lock that has one holder at a time.
#[derive(Clone, Copy, Debug)]
enum Kind {
    Mutex,
    Plain,
    Write,
    Permit,
    Semaphore,
}

impl Kind {
    const LEASED: [Self; 4] = [Self::Mutex, Self::Plain, Self::Write, Self::Permit];

    /// Acquires the lock, and returns its release, which owns the guard.
    async fn acquire(
        self,
        client: &Client,
        wait: Wait,
        lease: Duration,
    ) -> BoxFuture<'static, Result<()>> {
        let name = format!("lock:{self:?}");
        match self {
            Self::Mutex | Self::Plain => {
                let is_plain = matches!(self, Self::Plain);
                let wire = if is_plain {
                    Wire::Plain
                } else {
                    Wire::Redisson
                };
                let lock = client.mutex(&name).wire(wire).fixed_lease(lease);
                Box::pin(lock.wait(wait).lock().await.unwrap().release())
            }
            Self::Write => {
                let lock = client.rw_lock(&name).fixed_lease(lease);
                Box::pin(lock.wait(wait).write().await.unwrap().release())
            }
            Self::Permit => {
                let lock = client.permit_semaphore(&name).size(1).fixed_lease(lease);
                Box::pin(lock.wait(wait).acquire().await.unwrap().release())
            }
            Self::Semaphore => {
                let lock = client.counting_semaphore(&name).wait(wait);
                lock.try_set_permits(1).await.unwrap();
                lock.acquire().await.unwrap();
                Box::pin(async move { lock.release().await })
            }
        }
    }
}

/// The distance and the tasks of one client.
#[derive(Clone, Copy, Debug)]
struct Workload {
    kind: Kind,
    round_trip: Duration,
    tasks: usize,
    hold: Duration,
    /// The time between a task's release and its next call.
    rest: Duration,
    release: Release,
    /// The delay between the requests of a client that does not subscribe.
    poll: Option<Duration>,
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
            kind: Kind::Mutex,
            round_trip: millis(round_trip),
            tasks: 1,
            hold: millis(hold),
            rest: Duration::ZERO,
            release: Release::Await,
            poll: None,
        }
    }

    /// Runs a client on its own host until `end`, and returns when it acquired the lock.
    async fn run_client(self, server: Server, end: Duration) -> Vec<Duration> {
        let host = Host::start();
        let client = host.spawn(async move {
            let _link = wire::impair(Scope::Host(host), Effect::Delay(self.round_trip));
            let client = Client::connect(&server.url()).await.unwrap();
            let tasks = (0..self.tasks).map(|_| self.run_task(&client, end));
            let times = join_all(tasks).await.concat();
            client.close().await;
            times
        });
        let times = client.await.unwrap();
        // The event loop looks at every thread in each step.
        host.halt();
        times
    }

    async fn run_task(self, client: &Client, end: Duration) -> Vec<Duration> {
        let poll = |delay| Wait::Poll(Backoff::exponential(delay, delay, 1));
        let wait = self.poll.map_or(Wait::Notify, poll);
        let mut times = vec![];
        while now() < end {
            let release = self
                .kind
                .acquire(client, wait.clone(), self.hold + secs(1))
                .await;
            times.push(now());
            sleep(self.hold).await;
            match self.release {
                Release::Await => release.await.unwrap(),
                Release::Drop => drop(release),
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
    let clients = workloads.iter().map(async |workload| {
        let times = workload.run_client(server, end).await;
        let in_time = times.iter().filter(|&&time| time < end);
        let cycles = in_time.map(|time| time.as_millis() / cycle.as_millis());
        cycles.collect::<BTreeSet<_>>().len()
    });
    let counts = join_all(clients).await;
    note!("served in {counts:?} cycles");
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
fn a_rest_longer_than_a_turn_of_each_client_does_not_end_a_yield() {
    compete(&[2, 2, 2, 2, 20], 200, 250, Release::Await);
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
    compete(&[&[1; 19][..], &[38]].concat(), 100, 0, Release::Await);
}

#[test]
fn short_holds_with_long_rests_use_up_a_turn() {
    compete(&[4, 15, 3, 6, 35], 19, 55, Release::Await);
}

#[test]
fn a_pause_that_ends_just_after_a_release_does_not_overtake_the_waiters() {
    compete(&[86, 85, 90, 101, 80], 48, 0, Release::Drop);
}

#[test]
fn a_yielding_client_does_not_overtake_the_waiters_of_any_kind_of_lock() {
    simulate(async {
        let server = Server::start("").await;
        for kind in Kind::LEASED.into_iter().chain([Kind::Semaphore]) {
            // A hold ends just before the other clients would acquire.
            let workload = |round_trip| Workload {
                kind,
                ..Workload::new(round_trip, 130)
            };
            assert_none_starves(server, &[140, 140, 140, 140, 140, 150].map(workload)).await;
        }
    });
}

#[test]
fn the_pauses_of_many_clients_do_not_overtake_a_waiter() {
    compete(&[&[40; 11][..], &[60]].concat(), 170, 0, Release::Await);
}

#[test]
fn the_polls_for_a_plain_lock_do_not_overtake_a_waiter() {
    simulate(async {
        // The next task polls while its own client holds the lock.
        let workload = |round_trip| Workload {
            kind: Kind::Plain,
            tasks: 3,
            rest: millis(13),
            ..Workload::new(round_trip, 35)
        };
        let workloads = [38, 36, 41, 67, 60, 38].map(workload);
        assert_none_starves(Server::start("").await, &workloads).await;
    });
}

#[test]
fn the_slow_polls_of_many_clients_do_not_overtake_a_waiter() {
    simulate(async {
        let server = Server::start("").await;
        let end = now() + secs(150);
        // A hold ends at about the time of the first slow poll.
        let clients = [Workload::new(140, 1_900); 5].map(|client| client.run_client(server, end));
        for times in join_all(clients).await {
            let in_time: Vec<_> = times.into_iter().filter(|&time| time < end).collect();
            // A client's first turn has two holds. Later, each follows one of every other client.
            let gaps = in_time.windows(2).skip(2).map(|pair| pair[1] - pair[0]);
            assert!(gaps.min() > Some(millis(1_900) * 5), "{in_time:?}");
        }
    });
}

#[test]
fn a_yielding_client_acquires_when_the_lease_of_the_holder_ends() {
    simulate(async {
        let server = Server::start("").await;
        let busy = Client::connect(&server.url()).await.unwrap();
        // The lease ends before the first slow poll.
        let lease = secs(1);
        let distant = Host::start();
        let _link = wire::impair(Scope::Host(distant), Effect::Delay(millis(1)));
        for kind in Kind::LEASED {
            let holder = distant.spawn(async move {
                sleep(millis(10)).await;
                let client = Client::connect(&server.url()).await.unwrap();
                let release = kind.acquire(&client, Wait::Notify, lease).await;
                let lease_end = now() + lease;
                sleep(lease * 2).await;
                drop(release);
                lease_end
            });
            let workload = Workload {
                kind,
                ..Workload::new(0, 100)
            };
            let times = workload.run_task(&busy, now() + lease).await;
            let error = times.last().unwrap().abs_diff(holder.await.unwrap());
            assert!(error < millis(20), "{kind:?}: {error:?}");
        }
    });
}

#[test]
fn an_unanswered_peek_starts_the_outage_of_all_waiters() {
    assert_waiters_share_the_outage_of_a_peek(millis(500));
}

#[test]
fn a_later_head_continues_the_outage_of_a_peek() {
    assert_waiters_share_the_outage_of_a_peek(millis(300));
}

/// The first waiter tolerates `first_outage`, and the two behind it tolerate 500 ms.
fn assert_waiters_share_the_outage_of_a_peek(first_outage: Duration) {
    simulate(async move {
        let server = Server::start("").await;
        let host = Host::start();
        let scenario = host.spawn(async move {
            // The other clients are never served, so this one keeps yielding to them.
            let client = Client::connect(&server.url()).await.unwrap();
            let lock = client.permit_semaphore("lock:x").size(1);
            let _others = [(); 3].map(|()| {
                host.spawn(async move {
                    let client = Client::connect(&server.url()).await.unwrap();
                    client.permit_semaphore("lock:x").acquire_many(2).await
                })
            });
            for _ in 0..2 {
                lock.with(async |_| sleep(millis(100)).await).await.unwrap();
            }
            let _held = lock.try_acquire().await.unwrap();
            // A message starts another peek.
            let silence = async {
                sleep(millis(100)).await;
                server
                    .query::<u32>(&["PUBLISH", "redisson_sc:{lock:x}", "0"])
                    .await;
                server.set_paused(true);
            };
            let outages = [first_outage, millis(500), millis(500)];
            let locks = outages.map(|outage| lock.clone().outage(outage));
            let waiters = join_all(locks.iter().map(async |lock| lock.acquire().await));
            let started = now();
            let (results, ()) = tokio::join!(waiters, silence);
            assert!(results.iter().all(Result::is_err), "{results:?}");
            assert!(now() - started < millis(650), "{:?}", now() - started);
            server.set_paused(false);
        });
        scenario.await.unwrap();
    });
}

#[test]
fn yielding_does_not_make_an_owner_find_its_own_hold_busy() {
    simulate(async {
        let server = Server::start("").await;
        let observer = Client::connect(&server.url()).await.unwrap();
        // An observer subscribes to the lock, so its holders yield.
        let mut observer = observer.election("lock:x").observe();
        let _observer = Host::start().spawn(async move { while observer.next().await.is_ok() {} });
        let host = Host::start();
        let _link = wire::impair(Scope::Host(host), Effect::Delay(millis(20)));
        let scenario = host.spawn(async move {
            for _ in 0..200 {
                let client = Client::connect(&server.url()).await.unwrap();
                let lock = client.mutex("lock:x").owner(&client.owner());
                for _ in 0..2 {
                    lock.with(async |_| sleep(TURN).await).await.unwrap();
                }
                // Some calls acquire or time out while another one pauses or peeks.
                let call = async |_| {
                    sleep(random_time([0, 0, 30])).await;
                    let result = lock.try_lock_for(random_time([0, 10, 60])).await.optional();
                    let guard = result.unwrap().expect("no other owner uses the lock");
                    sleep(random_time([0, 10, 60])).await;
                    if fastrand::bool() {
                        guard.release().await.unwrap();
                    }
                };
                join_all((0..fastrand::u8(2..=4)).map(call)).await;
                client.close().await;
            }
        });
        scenario.await.unwrap();
    });
}

#[test]
fn a_client_that_polls_stops_yielding_without_notifications() {
    simulate(async {
        let server = Server::start("").await;
        let end = now() + millis(20_000);
        let polling = Workload {
            poll: Some(millis(2)),
            ..Workload::new(1, 100)
        };
        let workloads = [polling, Workload::new(4, 100), Workload::new(4, 100)];
        let clients = workloads.map(async |workload| workload.run_client(server, end).await.len());
        let holds = join_all(clients).await;
        assert!(holds[0] > holds.iter().sum::<usize>() / 6, "{holds:?}");
    });
}

#[test]
fn no_client_starves_at_random_distances_and_hold_times() {
    simulate(async {
        let server = Server::start("").await;
        for round in 0..12 {
            reseed(round);
            let kind = fastrand::choice(Kind::LEASED).unwrap();
            let nearest = millis(1) + random_time([2, 40, 150]);
            let random_workload = || Workload {
                kind,
                round_trip: nearest,
                tasks: fastrand::choice([1, 1, 3]).unwrap(),
                hold: millis(2) + random_time([10, 60, 300]),
                rest: random_time([0, 60, 300]),
                release: fastrand::choice([Release::Await, Release::Drop]).unwrap(),
                poll: None,
            };
            let common = fastrand::bool().then(random_workload);
            let workloads: Vec<_> = (0..fastrand::u8(2..=16))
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
