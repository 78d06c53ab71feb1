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
    ShortOutage,
    /// It reads a value while another call waits for the replicas.
    Get,
}

impl Call {
    const ALL: [Self; 7] = [
        Self::Mutex,
        Self::Value,
        Self::Semaphore,
        Self::LongLease,
        Self::LongReentry,
        Self::ShortOutage,
        Self::Get,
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
            Self::ShortOutage => drop(client.mutex(&name).outage(secs(1)).lock().await?),
            Self::Get => {
                let get = async {
                    sleep(millis(50)).await;
                    client.value_mutex(&name).get().await
                };
                let mutex = client.mutex(LOCK).ttl(secs(200));
                drop(tokio::try_join!(mutex.lock(), get)?);
            }
        }
        Ok(())
    }
}

/// The calls find the client active, leaving the roster, and idle. `lag` is that of a replica, if there is one.
async fn assert_calls_succeed(builder: ClientBuilder, round_trip: Duration, lag: Option<Duration>) {
    let shard = Shard::start(Topology::HostList, lag.iter().count()).await;
    let app = shard.connect_with(builder).await;
    let semaphore = app.client.counting_semaphore("Semaphore");
    semaphore.try_set_permits(100).await.unwrap();
    let _link = app.impair(Effect::Delay(round_trip));
    let _lag = shard.impair_replication(Effect::Delay(lag.unwrap_or_default()));
    for call in Call::ALL {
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
    simulate(assert_calls_succeed(Client::builder(), millis(900), None));
}

#[test]
fn a_short_wait_succeeds_on_a_slow_link_to_a_master_with_a_replica() {
    for round_trip in [millis(300), millis(900)] {
        let lag = Some(Duration::ZERO);
        simulate(assert_calls_succeed(Client::builder(), round_trip, lag));
    }
}

#[test]
fn a_short_wait_succeeds_on_a_slow_link_beside_a_lagging_replica() {
    for (round_trip, lag) in [(100, 400), (300, 700), (380, 700), (450, 700), (900, 700)] {
        let (round_trip, lag) = (millis(round_trip), Some(millis(lag)));
        simulate(assert_calls_succeed(Client::builder(), round_trip, lag));
    }
}

#[test]
fn a_lagging_replica_fails_no_call_of_a_client_with_short_timeouts() {
    for lag in [millis(400), millis(700)] {
        for builder in [
            Client::builder().call_timeout(millis(200)),
            Client::builder().min_request_time(millis(200)),
        ] {
            simulate(assert_calls_succeed(builder, millis(10), Some(lag)));
        }
    }
}

/// Returns a client that has left the roster. The times are in milliseconds.
async fn idle_client(round_trip: u64, lag: u64) -> (Shard, App, impl Sized) {
    let shard = Shard::start(Topology::HostList, 1).await;
    let app = shard.connect().await;
    drop(lock(&app, FREE_LOCK).await);
    sleep(secs(5)).await;
    let link = app.impair(Effect::Delay(millis(round_trip)));
    let lag = shard.impair_replication(Effect::Delay(millis(lag)));
    (shard, app, (link, lag))
}

/// The first lock of one task causes a `WAIT`, and the calls of another start at each time after it.
#[test]
fn a_lagging_replica_fails_no_call_that_shares_the_connection() {
    simulate(async {
        let shard = Shard::start(Topology::HostList, 1).await;
        let (holder, app) = (shard.connect().await, shard.connect().await);
        let delays = (0..1200).step_by(50);
        let names = Vec::from_iter(delays.clone().map(|it| format!("{LOCK}:{it}")));
        let _guards = join_all(names.iter().map(|name| lock(&holder, name))).await;
        assert!(is_busy(&app, &names[0]).await);
        sleep(secs(5)).await;
        let _link = app.impair(Effect::Delay(millis(800)));
        let _lag = shard.impair_replication(Effect::Delay(millis(700)));
        let observe = async |(delay, name): (u64, &String)| {
            sleep(millis(delay)).await;
            let mutex = app.client.mutex(name);
            let (free, acquired) = tokio::join!(
                app.client.wait_until_free(name, SHORT_WAIT),
                mutex.try_lock_for(SHORT_WAIT),
            );
            for result in [free, acquired.map(drop)] {
                assert!(matches!(result, Err(Error::Busy)), "{delay}: {result:?}");
            }
        };
        let observers = join_all(delays.zip(&names).map(observe));
        drop(tokio::join!(lock(&app, FREE_LOCK), observers));
    });
}

#[test]
fn a_call_behind_one_that_waits_for_the_replicas_gets_the_lock_or_finds_it_busy() {
    for (round_trip, lag) in [(1, 400), (1, 700), (200, 0)] {
        for wait in (100..1000).step_by(200) {
            simulate(async move {
                let (_shard, app, _impairments) = idle_client(round_trip, lag).await;
                let mutex = app.client.mutex(LOCK);
                let second = async { mutex.try_lock_for(millis(wait)).await.map(drop) };
                let (_guard, result) = tokio::join!(mutex.lock(), second);
                assert!(
                    matches!(result, Ok(()) | Err(Error::Busy)),
                    "{round_trip}, {lag}, {wait}: {result:?}"
                );
            });
        }
    }
}

#[test]
fn a_call_behind_one_whose_data_waits_for_the_replicas_reports_no_outage() {
    for wait in (500..1400).step_by(200) {
        simulate(async move {
            let (shard, app, _impairments) = idle_client(1, 1500).await;
            let other = shard.connect().await;
            let semaphore = app.client.counting_semaphore("Semaphore");
            semaphore.try_set_permits(0).await.unwrap();
            let queued = async {
                sleep(millis(50)).await;
                semaphore.try_acquire_for(millis(wait)).await
            };
            let release = async {
                sleep(millis(100)).await;
                other.client.counting_semaphore("Semaphore").release().await
            };
            let (first, second, released) =
                tokio::join!(semaphore.try_acquire_for(secs(5)), queued, release);
            first.and(released).unwrap();
            assert!(matches!(second, Err(Error::Busy)), "{wait}: {second:?}");
        });
    }
}

#[test]
fn a_call_that_overtakes_a_leave_pauses_only_once() {
    for round_trip in [100, 200, 450] {
        simulate(async move {
            let (shard, app, _impairments) = idle_client(round_trip, 0).await;
            drop(lock(&app, LOCK).await);
            let before = shard.roster_fields().await;
            while shard.roster_fields().await == before {
                sleep(millis(10)).await;
            }
            let _lag = shard.impair_replication(Effect::Delay(millis(700)));
            let mutex = app.client.mutex(LOCK);
            drop(mutex.try_lock_for(SHORT_WAIT).await.unwrap());
        });
    }
}

#[test]
fn a_reentry_succeeds_behind_one_that_waits_for_the_replicas() {
    for (round_trip, lag) in [(450, 0), (450, 700), (900, 400)] {
        simulate(async move {
            let (_shard, app, _impairments) = idle_client(round_trip, lag).await;
            let mutex = app.client.mutex(LOCK).ttl(secs(200));
            let mutex = mutex.owner(&app.client.owner());
            let calls = [(); 2].map(|()| mutex.try_lock_for(SHORT_WAIT));
            for result in join_all(calls).await {
                assert!(result.is_ok(), "{round_trip}, {lag}: {result:?}");
            }
        });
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
    for (round_trip, lag) in [(1200, 0), (1800, 0), (2600, 0), (2600, 700)] {
        let round_trip = millis(round_trip);
        simulate(async move {
            let shard = Shard::start(Topology::HostList, 1).await;
            let app = shard.connect().await;
            let mut guards = vec![];
            for index in 0..10 {
                guards.push(lock(&app, &format!("{LOCK}:{index}")).await);
                sleep(millis(1050)).await;
            }
            let _link = app.impair(Effect::Delay(round_trip));
            let _lag = shard.impair_replication(Effect::Delay(millis(lag)));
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
