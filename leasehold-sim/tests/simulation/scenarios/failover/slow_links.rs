//! The readings of a roster take time on a slow link, but fail no call and lose no lock.

use std::time::Duration;

use futures_util::future::join_all;
use leasehold_sim::sim::time::{now, sleep};
use leasehold_sim::{Client, ClientBuilder, Error, MultiLock, MutexGuard, Result};

use super::{FREE_LOCK, LOCK, Shard, assert_at_most, lock};
use crate::scenarios::support::{App, count_lost, is_busy, millis, secs};
use crate::world::deployment::Topology;
use crate::world::link::{Effect, Scope};
use crate::world::runner::simulate;
use crate::world::wire;

const SHORT_WAIT: Duration = millis(1);

/// A call that needs one round trip without a roster.
#[derive(Clone, Copy, Debug)]
enum Call {
    Mutex,
    /// No entry covers its lease, so with a replica, each grant needs a reading of its own.
    LongLease,
    LongReentry,
    Value,
    Semaphore,
}

impl Call {
    const ALL: [Self; 5] = [
        Self::Mutex,
        Self::Value,
        Self::Semaphore,
        Self::LongLease,
        Self::LongReentry,
    ];

    async fn run(self, client: &Client) -> Result<()> {
        let name = format!("{self:?}");
        let long_lease = client.mutex(&name).ttl(secs(200));
        match self {
            Self::Mutex => drop(client.mutex(&name).try_lock_for(SHORT_WAIT).await?),
            Self::LongLease => drop(long_lease.try_lock_for(SHORT_WAIT).await?),
            Self::LongReentry => {
                let mutex = long_lease.owner(&client.owner());
                let _outer = mutex.lock().await?;
                drop(mutex.try_lock_for(SHORT_WAIT).await?);
            }
            Self::Value => drop(client.value_mutex(&name).try_lock_for(SHORT_WAIT).await?),
            Self::Semaphore => {
                let semaphore = client.counting_semaphore(&name);
                semaphore.try_acquire_for(SHORT_WAIT).await?;
            }
        }
        Ok(())
    }
}

/// The calls find the client active, leaving the roster, and idle. `lag` is that of a replica, if there is one.
async fn assert_short_waits_succeed(calls: &[Call], round_trip: Duration, lag: Option<Duration>) {
    let shard = Shard::start(Topology::HostList, lag.iter().count()).await;
    let app = shard.connect().await;
    let semaphore = app.client.counting_semaphore("Semaphore");
    semaphore.try_set_permits(100).await.unwrap();
    let _link = app.impair(Effect::Delay(round_trip));
    let _lag = shard.impair_replication(Effect::Delay(lag.unwrap_or_default()));
    for call in calls {
        for idle in (2000..5000).step_by(330) {
            let result = call.run(&app.client).await;
            assert!(
                result.is_ok(),
                "{round_trip:?}, {lag:?}, {call:?}: {result:?}"
            );
            sleep(millis(idle)).await;
        }
    }
}

#[test]
fn a_short_wait_succeeds_on_a_slow_link() {
    simulate(assert_short_waits_succeed(&Call::ALL, millis(900), None));
}

#[test]
fn a_short_wait_succeeds_on_a_slow_link_to_a_master_with_a_replica() {
    let lag = Some(Duration::ZERO);
    simulate(assert_short_waits_succeed(&Call::ALL, millis(300), lag));
    simulate(assert_short_waits_succeed(&[Call::Mutex], millis(900), lag));
}

#[test]
fn a_short_wait_succeeds_on_a_slow_link_beside_a_lagging_replica() {
    for (round_trip, lag) in [(100, 400), (300, 700)] {
        let (round_trip, lag) = (millis(round_trip), Some(millis(lag)));
        simulate(assert_short_waits_succeed(&Call::ALL, round_trip, lag));
    }
}

#[test]
fn a_short_wait_suffices_for_each_step_of_a_multi_lock() {
    simulate(async {
        let shard = Shard::start(Topology::HostList, 1).await;
        let apps = [shard.connect().await, shard.connect().await];
        let _links = apps
            .each_ref()
            .map(|it| it.impair(Effect::Delay(millis(600))));
        let members = apps
            .each_ref()
            .map(|it| it.client.mutex(&format!("{LOCK}:{}", it.host)));
        let multi = MultiLock::of(members);
        drop(multi.try_lock_for(SHORT_WAIT).await.unwrap());
    });
}

/// Returns a client whose master has lost its replica and all sentinels, so that no grant counts.
async fn client_without_evidence(builder: ClientBuilder) -> (App, MutexGuard) {
    let shard = Shard::start(Topology::Sentinel, 1).await;
    let app = shard.connect_with(builder).await;
    let guard = lock(&app, LOCK).await;
    shard.servers.sentinels.iter().for_each(|it| it.kill());
    shard.replicas[0].kill();
    sleep(secs(6)).await;
    (app, guard)
}

#[test]
fn a_short_wait_ends_soon_after_the_usual_pause_if_its_grant_never_counts() {
    for (round_trip, call_timeout, limit) in [(1, 5, 5), (900, 5, 5), (1, 2, 4)] {
        simulate(async move {
            let builder = Client::builder().call_timeout(secs(call_timeout));
            let (app, _guard) = client_without_evidence(builder).await;
            let _link = app.impair(Effect::Delay(millis(round_trip)));
            let started = now();
            let result = app.client.mutex(FREE_LOCK).try_lock_for(SHORT_WAIT).await;
            assert!(
                matches!(result, Err(Error::Unavailable { .. })),
                "{result:?}"
            );
            assert_at_most(now() - started, secs(limit) + millis(300));
        });
    }
}

#[test]
fn try_lock_ends_with_the_call_timeout_if_the_grant_of_its_retry_never_counts() {
    simulate(async {
        let (app, _guard) = client_without_evidence(Client::builder()).await;
        let (mutex, started) = (app.client.mutex(FREE_LOCK), now());
        let reset = async {
            sleep(secs(3)).await;
            wire::cut(Scope::Host(app.host));
        };
        let (result, ()) = tokio::join!(mutex.try_lock(), reset);
        assert!(result.is_err());
        assert_at_most(now() - started, millis(5300));
    });
}

#[test]
fn a_short_wait_for_a_release_gets_its_answer_from_a_distant_cluster() {
    simulate(async {
        let shard = Shard::start(Topology::Cluster, 1).await;
        let (holder, observer) = (shard.connect().await, shard.connect().await);
        let _guard = lock(&holder, LOCK).await;
        assert!(is_busy(&observer, LOCK).await);
        let _link = observer.impair(Effect::Delay(millis(800)));
        let result = observer.client.wait_until_free(LOCK, secs(1)).await;
        assert!(matches!(result, Err(Error::Busy)), "{result:?}");
    });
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
