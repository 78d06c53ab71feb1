//! The readings of a roster take time on a slow link, but fail no call and lose no lock.

use std::time::Duration;

use futures_util::future::join_all;
use leasehold_sim::sim::time::{now, sleep};
use leasehold_sim::{Client, Result};

use super::{FREE_LOCK, LOCK, Shard, assert_at_most, lock};
use crate::scenarios::support::{count_lost, millis, secs};
use crate::world::deployment::Topology;
use crate::world::link::Effect;
use crate::world::runner::simulate;

/// A call that needs one round trip without a roster.
#[derive(Clone, Copy, Debug)]
enum Call {
    Mutex,
    Reader,
    Value,
    Semaphore,
    Latch,
}

impl Call {
    const ALL: [Self; 5] = [
        Self::Mutex,
        Self::Reader,
        Self::Value,
        Self::Semaphore,
        Self::Latch,
    ];

    async fn run(self, client: &Client, wait: Duration) -> Result<()> {
        let name = format!("{self:?}");
        match self {
            Self::Mutex => client.mutex(&name).try_lock_for(wait).await.map(drop),
            Self::Reader => client.rw_lock(&name).try_read_for(wait).await.map(drop),
            Self::Value => client.value_mutex(&name).try_lock_for(wait).await.map(drop),
            Self::Semaphore => client.counting_semaphore(&name).try_acquire_for(wait).await,
            Self::Latch => client.latch(&name).try_wait_for(wait).await,
        }
    }
}

/// The calls find the client active, leaving the roster, and idle.
async fn assert_short_waits_succeed(replicas: usize, round_trip: Duration, lag: Duration) {
    let shard = Shard::start(Topology::HostList, replicas).await;
    let app = shard.connect().await;
    let semaphore = app.client.counting_semaphore("Semaphore");
    semaphore.try_set_permits(100).await.unwrap();
    let _link = app.impair(Effect::Delay(round_trip));
    let _lag = shard.impair_replication(Effect::Delay(lag));
    for call in Call::ALL {
        for idle in (2000..5000).step_by(330) {
            let result = call.run(&app.client, millis(1)).await;
            assert!(result.is_ok(), "{round_trip:?}, {call:?}: {result:?}");
            sleep(millis(idle)).await;
        }
    }
}

#[test]
fn a_short_wait_succeeds_on_a_slow_link() {
    for round_trip in [300, 900] {
        simulate(assert_short_waits_succeed(0, millis(round_trip), millis(0)));
    }
}

#[test]
fn a_short_wait_succeeds_on_a_slow_link_to_a_master_with_a_replica() {
    for round_trip in [300, 900] {
        simulate(assert_short_waits_succeed(1, millis(round_trip), millis(0)));
    }
}

/// Such a call allows a second for its reply, and a `WAIT` before it can take 600 ms.
#[test]
fn a_short_wait_succeeds_on_a_slow_link_beside_a_lagging_replica() {
    for round_trip in [100, 380] {
        simulate(assert_short_waits_succeed(
            1,
            millis(round_trip),
            millis(700),
        ));
    }
}

/// Acquires and renewals use different connections, and each asks for a reading on its own.
#[test]
fn a_busy_client_keeps_its_locks_on_a_link_that_becomes_slow() {
    for round_trip in [millis(1200), millis(1800), millis(2600)] {
        simulate(async move {
            let shard = Shard::start(Topology::HostList, 1).await;
            let app = shard.connect().await;
            let mut guards = vec![];
            for index in 0..10 {
                guards.push(lock(&app, &format!("{LOCK}:{index}")).await);
                sleep(millis(1050)).await;
            }
            let _link = app.impair(Effect::Delay(round_trip));
            let end = now() + secs(60);
            let work = async |index: u64| {
                sleep(millis(index * 230)).await;
                while now() < end {
                    let started = now();
                    let guard = lock(&app, &format!("{FREE_LOCK}:{index}")).await;
                    assert_at_most(now() - started, round_trip * 4);
                    guard.release().await.unwrap();
                }
            };
            join_all((0..8).map(work)).await;
            assert_eq!(count_lost(&guards), 0, "{round_trip:?}");
        });
    }
}
