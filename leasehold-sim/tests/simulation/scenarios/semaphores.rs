//! Many clients share a semaphore, use its permits, and each get a fair share.

use std::time::Duration;

use futures_util::future::join_all;
use leasehold_sim::Client;
use leasehold_sim::sim::Host;
use leasehold_sim::sim::time::{now, sleep};

use super::support::{millis, secs};
use crate::world::link::{Effect, Scope};
use crate::world::runner::simulate;
use crate::world::server::Server;
use crate::world::timeline::note;
use crate::world::wire;

/// Without jitter, all permits would be released together.
fn with_jitter(hold: Duration) -> Duration {
    hold.mul_f64(0.9 + fastrand::f64() / 5.0)
}

#[derive(Clone, Copy, Debug)]
struct Workload {
    near_clients: usize,
    round_trip: Duration,
    /// These have 50 ms more.
    distant_clients: usize,
    permits: u32,
    hold: Duration,
    run: Duration,
    min_use: f64,
    min_share: f64,
}

impl Workload {
    /// Returns the holds of one client with one task.
    async fn run_client(self, server: Server, has_leases: bool, round_trip: Duration) -> u32 {
        let host = Host::start();
        let holds = host.spawn(async move {
            let client = Client::connect(&server.url()).await.unwrap();
            let leased = client.permit_semaphore("leased");
            let counted = client.counting_semaphore("counted");
            leased.try_set_permits(self.permits.into()).await.unwrap();
            counted.try_set_permits(self.permits).await.unwrap();
            let _link = wire::impair(Scope::Host(host), Effect::Delay(round_trip));
            let end = now() + self.run;
            let mut holds = 0;
            while now() < end {
                let work = async {
                    holds += u32::from(now() < end);
                    sleep(with_jitter(self.hold)).await;
                };
                if has_leases {
                    let permit = leased.acquire().await.unwrap();
                    work.await;
                    permit.release().await.unwrap();
                } else {
                    counted.acquire().await.unwrap();
                    work.await;
                    counted.release().await.unwrap();
                }
            }
            client.close().await;
            holds
        });
        let holds = holds.await.unwrap();
        host.halt();
        holds
    }

    fn check(self, has_leases: bool) {
        simulate(self.run_and_check(has_leases));
    }

    async fn run_and_check(self, has_leases: bool) {
        let used = self.measure_use(has_leases).await;
        assert!(used >= self.min_use, "use {used:.3}");
    }

    /// Checks the smallest share, and returns the holds relative to those of clients that never pause.
    async fn measure_use(self, has_leases: bool) -> f64 {
        let server = Server::start("").await;
        let mut round_trips = vec![self.round_trip; self.near_clients];
        round_trips.extend(vec![self.round_trip + millis(50); self.distant_clients]);
        let clients = round_trips
            .iter()
            .map(|time| self.run_client(server, has_leases, *time));
        let holds = join_all(clients).await;
        let total = f64::from(holds.iter().sum::<u32>());
        let count = u32::try_from(holds.len()).unwrap();
        let share = f64::from(holds.iter().min().unwrap() * count) / total;
        // Such a client needs one round trip to acquire, and one to release.
        let ideal =
            self.run.div_duration_f64(self.hold + self.round_trip * 2) * f64::from(self.permits);
        let used = total / ideal;
        let result = format!("use {used:.2}, smallest share {share:.2}: {holds:?}");
        note!("{result}");
        assert!(share >= self.min_share, "{result}");
        used
    }
}

const CROWDED: Workload = Workload {
    near_clients: 30,
    round_trip: millis(10),
    distant_clients: 0,
    permits: 16,
    hold: millis(100),
    run: secs(15),
    min_use: 0.85,
    min_share: 0.6,
};
const SHORT_HOLDS: Workload = Workload {
    near_clients: 20,
    round_trip: millis(10),
    distant_clients: 1,
    permits: 4,
    hold: millis(50),
    run: secs(15),
    min_use: 0.85,
    min_share: 0.6,
};
const LONG_HOLDS: Workload = Workload {
    permits: 2,
    hold: millis(200),
    ..SHORT_HOLDS
};

#[test]
fn thirty_clients_use_sixteen_leased_permits() {
    CROWDED.check(true);
}

#[test]
fn thirty_clients_use_sixteen_counted_permits() {
    CROWDED.check(false);
}

#[test]
fn permits_that_have_fallen_out_of_use_are_used_again() {
    Workload {
        near_clients: 24,
        round_trip: millis(2),
        run: secs(8),
        min_use: 0.9,
        ..CROWDED
    }
    .check(false);
}

#[test]
fn clients_with_long_round_trips_use_the_permits() {
    let workload = Workload {
        near_clients: 24,
        round_trip: millis(20),
        hold: millis(60),
        run: secs(6),
        min_use: 0.88,
        ..CROWDED
    };
    // A single run varies from 0.88 to 0.94 with the scheduling.
    simulate(async move {
        let mut mean = 0.0;
        for _ in 0..3 {
            mean += workload.measure_use(false).await / 3.0;
        }
        assert!(mean >= workload.min_use, "use {mean:.3}");
    });
}

#[test]
fn five_clients_with_short_holds_use_four_permits() {
    Workload {
        near_clients: 5,
        round_trip: millis(2),
        permits: 4,
        hold: millis(20),
        run: secs(5),
        min_use: 0.77,
        ..CROWDED
    }
    .check(false);
}

#[test]
fn a_distant_client_gets_a_permit_in_the_first_cycles() {
    let workload = Workload {
        run: secs(6),
        min_share: 0.3,
        ..LONG_HOLDS
    };
    // In a single run, every client can get an early permit by chance.
    simulate(async move {
        for _ in 0..5 {
            workload.run_and_check(false).await;
        }
    });
}

#[test]
fn a_distant_client_shares_a_single_permit() {
    Workload {
        near_clients: 12,
        permits: 1,
        run: secs(12),
        min_share: 0.4,
        ..LONG_HOLDS
    }
    .check(false);
}

#[test]
fn a_distant_client_shares_four_leased_permits() {
    SHORT_HOLDS.check(true);
}

#[test]
fn a_distant_client_shares_four_counted_permits() {
    SHORT_HOLDS.check(false);
}

#[test]
fn a_distant_client_shares_two_leased_permits() {
    LONG_HOLDS.check(true);
}

#[test]
fn a_distant_client_shares_two_counted_permits() {
    LONG_HOLDS.check(false);
}

#[test]
fn a_distant_client_shares_permits_that_are_held_for_many_round_trips() {
    Workload {
        near_clients: 10,
        hold: millis(500),
        run: secs(60),
        ..SHORT_HOLDS
    }
    .check(true);
}

#[test]
fn a_distant_client_shares_permits_that_are_held_for_less_than_a_turn() {
    Workload {
        near_clients: 10,
        permits: 2,
        hold: millis(10),
        // The others fit two holds into a turn, and the distant client only one.
        min_share: 0.4,
        ..SHORT_HOLDS
    }
    .check(true);
}

/// Connects a nearby client, and creates the semaphore if necessary.
async fn connect(server: Server, permits: u32) -> Client {
    let client = Client::connect(&server.url()).await.unwrap();
    let semaphore = client.counting_semaphore("counted");
    semaphore.try_set_permits(permits).await.unwrap();
    client
}

async fn hold(client: &Client, time: Duration) {
    let semaphore = client.counting_semaphore("counted");
    semaphore.acquire().await.unwrap();
    sleep(with_jitter(time)).await;
    semaphore.release().await.unwrap();
}

/// Returns the mean length of a burst in which three clients per permit each make these `holds`.
async fn burst_time(permits: u32, holds: &[Duration]) -> Duration {
    let server = Server::start("").await;
    let clients = join_all((0..permits * 3).map(|_| connect(server, permits))).await;
    let work = async |client| {
        for time in holds {
            hold(client, *time).await;
        }
    };
    let mut total = Duration::ZERO;
    for _ in 0..10 {
        let started = now();
        join_all(clients.iter().map(&work)).await;
        total += now() - started;
        sleep(millis(400)).await;
    }
    note!("a burst takes {:?}", total / 10);
    total / 10
}

#[test]
fn a_burst_does_not_wait_for_clients_that_have_left() {
    simulate(async {
        // The holds alone take 60 and 30 ms.
        assert!(burst_time(8, &[millis(20)]).await < millis(90));
        assert!(burst_time(4, &[millis(5); 2]).await < millis(47));
    });
}

/// Returns each client's holds in ten seconds. A client has a round trip and a hold time, in
/// milliseconds.
async fn count_holds(permits: u32, clients: &[(u64, u64)]) -> Vec<u32> {
    let server = Server::start("").await;
    let count = async |&(round_trip, time)| {
        let host = Host::start();
        let _link = wire::impair(Scope::Host(host), Effect::Delay(millis(round_trip)));
        let holds = host.spawn(async move {
            let client = connect(server, permits).await;
            let end = now() + secs(10);
            let mut holds = 0;
            while now() < end {
                hold(&client, millis(time)).await;
                holds += 1;
            }
            holds
        });
        holds.await.unwrap()
    };
    let holds = join_all(clients.iter().map(count)).await;
    note!("holds: {holds:?}");
    holds
}

#[test]
fn a_client_with_short_holds_gets_whole_turns_of_a_single_permit() {
    simulate(async {
        let holds = count_holds(1, &[(2, 2), (1, 200)]).await;
        assert!(holds[0] > 3 * holds[1], "{holds:?}");
    });
}

#[test]
fn a_client_with_short_holds_gets_whole_turns_beside_long_ones() {
    simulate(async {
        let holds = count_holds(4, &[(0, 2), (0, 500), (0, 500), (0, 500), (0, 500)]).await;
        assert!(holds[0] > 4 * holds[1..].iter().sum::<u32>(), "{holds:?}");
    });
}
