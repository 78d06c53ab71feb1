//! A replica fails, and the master stays.

use futures_util::future::join_all;
use leasehold_sim::Client;
use leasehold_sim::sim::time::{now, sleep};

use super::{
    FREE_LOCK, LOCK, Shard, USUAL_PAUSE, assert_at_most, lock, on_topologies, time_to_lock,
};
use crate::scenarios::support::{App, count_lost, millis, secs};
use crate::world::deployment::Topology;
use crate::world::link::{Effect, Scope};
use crate::world::runner::simulate;
use crate::world::timeline::count_warnings;
use crate::world::trap::{Point, Trap};
use crate::world::wire;

/// Checks for `seconds` that an active client does not wait, and that a new one gets a lock.
async fn assert_locks_work(shard: &Shard, active: &App, seconds: u64, may_bar: bool) {
    let end = now() + secs(seconds);
    let old = async {
        while now() < end {
            let started = now();
            lock(active, &format!("{LOCK}:active"))
                .await
                .release()
                .await
                .unwrap();
            assert_at_most(now() - started, millis(50));
            sleep(millis(170)).await;
        }
    };
    let new = async {
        while now() < end {
            let (app, started) = (shard.connect().await, now());
            if may_bar {
                assert_at_most(time_to_lock(&app).await, secs(6));
            } else {
                let mutex = app.client.mutex(FREE_LOCK);
                let guard = mutex.try_lock_for(millis(1)).await.unwrap();
                assert_at_most(now() - started, USUAL_PAUSE);
                guard.release().await.unwrap();
            }
            assert_at_most(time_to_lock(&app).await, millis(50));
            app.client.close().await;
            sleep(millis(700)).await;
        }
    };
    tokio::join!(old, new);
}

on_topologies!(a_replica_that_stops_lags_or_is_silent_fails_no_call);
async fn a_replica_that_stops_lags_or_is_silent_fails_no_call(topology: Topology, replicas: usize) {
    let shard = Shard::start(topology, replicas).await;
    let (holder, replica) = (shard.connect().await, shard.replicas[0]);
    let guard = lock(&holder, LOCK).await;
    let link = Scope::Between(shard.master.port, replica.port);
    for (effect, is_silent) in [
        (Effect::Delay(millis(1200)), false),
        (Effect::Silence, true),
    ] {
        let _fault = wire::impair(link, effect);
        assert_locks_work(
            &shard,
            &holder,
            8,
            is_silent && topology == Topology::Cluster,
        )
        .await;
    }
    shard.servers.settle().await;
    replica.kill();
    assert_locks_work(&shard, &holder, 6, false).await;
    shard.servers.rejoin(replica, shard.master);
    assert_locks_work(&shard, &holder, 6, false).await;
    guard.release().await.unwrap();
}

#[test]
fn a_lock_is_adopted_beside_a_silent_replica_of_a_cluster() {
    simulate(async {
        let shard = Shard::start(Topology::Cluster, 1).await;
        let hold = lock(&shard.connect().await, LOCK).await.forget();
        shard.replicas[0].set_paused(true);
        let adopter = shard.connect().await;
        let guard = adopter.client.mutex(LOCK).adopt(hold).await.unwrap();
        sleep(secs(40)).await;
        guard.release().await.unwrap();
    });
}

#[test]
fn a_client_stops_dialing_two_minutes_after_its_master_has_lost_a_replica() {
    simulate(async {
        let shard = Shard::start(Topology::MovingAddress, 1).await;
        let holder = shard.connect().await;
        let guard = lock(&holder, LOCK).await;
        shard.replicas[0].kill();
        sleep(secs(125)).await;
        let connections = holder.connections_opened();
        sleep(secs(30)).await;
        assert_eq!(holder.connections_opened(), connections);
        guard.release().await.unwrap();
        assert_eq!(count_warnings(""), 0);
    });
}

#[test]
fn the_only_listed_sentinel_may_fail_together_with_a_replica() {
    simulate(async {
        let shard = Shard::start(Topology::Sentinel, 1).await;
        let sentinel = shard.servers.sentinels[0];
        let url = format!("redis-sentinel://{}/locks", sentinel.address());
        let app = App::connect(Client::builder(), &url).await;
        sentinel.kill();
        shard.replicas[0].kill();
        sleep(secs(5)).await;
        assert_at_most(time_to_lock(&app).await, millis(50));
    });
}

#[test]
fn only_the_first_acquire_of_a_client_waits_for_the_replicas() {
    simulate(async {
        let shard = Shard::start(Topology::HostList, 2).await;
        let app = shard.connect().await;
        let _delay = app.impair(Effect::Delay(millis(20)));
        assert_at_most(time_to_lock(&app).await, millis(45));
        for _ in 0..10 {
            sleep(millis(730)).await;
            assert_at_most(time_to_lock(&app).await, millis(21));
        }
    });
}

#[test]
fn locks_work_for_a_user_who_may_not_wait() {
    simulate(async {
        let shard = Shard::start(Topology::HostList, 1).await;
        let () = shard
            .master
            .query(&["ACL", "SETUSER", "default", "-wait"])
            .await;
        let app = shard.connect().await;
        for _ in 0..2 {
            assert_at_most(time_to_lock(&app).await, millis(50));
            sleep(secs(10)).await;
        }
        assert_eq!(count_warnings("limited_protection"), 1);
    });
}

#[test]
fn a_client_that_is_often_idle_waits_only_once_for_a_lagging_replica() {
    simulate(async {
        let shard = Shard::start(Topology::HostList, 1).await;
        let app = shard.connect().await;
        let _lag = shard.impair_replication(Effect::Delay(millis(1200)));
        assert_at_most(time_to_lock(&app).await, USUAL_PAUSE);
        for _ in 0..5 {
            sleep(secs(8)).await;
            assert_at_most(time_to_lock(&app).await, millis(50));
        }
    });
}

#[test]
fn a_client_becomes_idle_although_its_replica_keeps_lagging() {
    simulate(async {
        let shard = Shard::start(Topology::HostList, 1).await;
        let without_entries = shard.roster_fields().await;
        let app = shard.connect().await;
        let _lag = shard.impair_replication(Effect::Delay(millis(600)));
        time_to_lock(&app).await;
        sleep(secs(125)).await;
        for _ in 0..20 {
            assert_eq!(shard.roster_fields().await, without_entries);
            sleep(millis(700)).await;
        }
    });
}

/// Each call has its own lock, TTL and start. Meanwhile, the second replica may stop answering, or return.
#[test]
fn no_call_fails_while_leases_grow_and_replicas_change_during_a_lag() {
    for seed in 0..12 {
        simulate(async move {
            let mut random = fastrand::Rng::with_seed(seed);
            let shard = Shard::start(Topology::HostList, 2).await;
            let app = shard.connect().await;
            let link = |index: usize| Scope::Between(shard.master.port, shard.replicas[index].port);
            let (stops_at, returns_at) = (random.u64(..6000), random.u64(4000..12_000));
            let lag = Effect::Delay(millis(random.u64(600..1500)));
            let _lag = wire::impair(link(0), lag);
            let silence = async {
                sleep(millis(stops_at)).await;
                let _silence = wire::impair(link(1), Effect::Silence);
                sleep(millis(returns_at)).await;
            };
            let calls = [20, 30, 60, 100, 200, 300].map(|ttl| {
                let (start, client) = (millis(random.u64(3000..9000)), &app.client);
                async move {
                    sleep(start).await;
                    let mutex = client.mutex(&format!("{LOCK}:{ttl}")).ttl(secs(ttl));
                    let started = now();
                    let result = mutex.try_lock_for(millis(1)).await;
                    assert!(result.is_ok(), "{seed}, {ttl}: {result:?}");
                    assert_at_most(now() - started, secs(5));
                }
            });
            tokio::join!(silence, join_all(calls));
        });
    }
}

/// The client misses the reply that reports its new entry, and the replica never gets that entry.
#[test]
fn an_entry_needs_the_replicas_although_the_reply_to_its_first_reading_was_lost() {
    simulate(async {
        let shard = Shard::start(Topology::HostList, 1).await;
        let without_entries = shard.roster_fields().await;
        let app = shard.connect().await;
        let host = Scope::Host(app.host);
        time_to_lock(&app).await;
        let link = app.impair(Effect::Delay(millis(100)));
        while shard.roster_fields().await > without_entries {
            sleep(millis(10)).await;
        }
        sleep(millis(10)).await;
        let _silence = shard.impair_replication(Effect::Silence);
        let reading = wire::set(Trap::new(host, vec!["read".into()], Point::AfterExecution));
        let lose_reply = async {
            reading.await;
            sleep(millis(100)).await;
            drop(link);
            wire::cut(host);
        };
        let (time, ()) = tokio::join!(time_to_lock(&app), lose_reply);
        assert!(time >= secs(2), "{time:?}");
    });
}

#[test]
fn a_lost_reply_does_not_pause_an_active_client_beside_a_lagging_replica() {
    simulate(async {
        let shard = Shard::start(Topology::HostList, 1).await;
        let app = shard.connect().await;
        let host = Scope::Host(app.host);
        let _guard = lock(&app, LOCK).await;
        let _lag = shard.impair_replication(Effect::Delay(millis(700)));
        wire::set(Trap::new(host, vec!["read".into()], Point::AfterExecution)).await;
        sleep(millis(10)).await;
        wire::cut(host);
        assert_at_most(time_to_lock(&app).await, millis(300));
    });
}

#[test]
fn connection_resets_do_not_restart_the_pause_for_a_lagging_replica() {
    for period in [700, 1500, 2500] {
        simulate(async move {
            let shard = Shard::start(Topology::HostList, 1).await;
            let app = shard.connect().await;
            let _lag = shard.impair_replication(Effect::Delay(millis(700)));
            let resets = async {
                loop {
                    sleep(millis(period)).await;
                    wire::cut(Scope::Host(app.host));
                }
            };
            let mutex = app.client.mutex(LOCK);
            tokio::select! {
                result = mutex.try_lock() => assert!(result.is_ok(), "{period}: {result:?}"),
                () = resets => {}
            }
        });
    }
}

#[test]
fn a_call_outlasts_a_flush_beside_a_lagging_replica() {
    for (round_trip, after) in [(0, 0), (0, 90), (0, 500), (40, 0), (100, 0), (300, 0)] {
        simulate(async move {
            let shard = Shard::start(Topology::HostList, 1).await;
            let app = shard.connect().await;
            let _guard = lock(&app, LOCK).await;
            let _lag = shard.impair_replication(Effect::Delay(millis(700)));
            let _link = app.impair(Effect::Delay(millis(round_trip)));
            sleep(secs(2)).await;
            shard.master.query::<()>(&["FLUSHALL"]).await;
            sleep(millis(after)).await;
            let result = app.client.mutex(FREE_LOCK).try_lock().await;
            assert!(result.is_ok(), "{round_trip}, {after}: {result:?}");
        });
    }
}

#[test]
fn a_short_lease_outlasts_a_flush_of_a_cluster_master_that_has_just_lost_its_replica() {
    simulate(async {
        let shard = Shard::start(Topology::Cluster, 1).await;
        shard.use_default_node_timeout().await;
        let app = shard.connect().await;
        let guard = app.client.mutex(LOCK).ttl(secs(1)).lock().await.unwrap();
        shard.replicas[0].kill();
        shard.master.query::<()>(&["FLUSHALL"]).await;
        sleep(secs(15)).await;
        assert_eq!(count_lost(&[guard]), 0);
    });
}

on_topologies!(the_first_lock_with_a_long_lease_waits_for_no_regular_reading);
async fn the_first_lock_with_a_long_lease_waits_for_no_regular_reading(
    topology: Topology,
    replicas: usize,
) {
    let shard = Shard::start(topology, replicas).await;
    let app = shard.connect_with(Client::builder().ttl(secs(150))).await;
    assert_at_most(time_to_lock(&app).await, millis(50));
}
