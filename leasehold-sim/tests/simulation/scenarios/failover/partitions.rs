//! A master is replaced, but keeps running and serves some clients.

use std::time::Duration;

use leasehold_sim::Wire;
use leasehold_sim::sim::dns::{self, Behavior};
use leasehold_sim::sim::time::{now, sleep};
use leasehold_sim::{Client, OptionalExtension};

use super::{
    FREE_LOCK, LOCK, LONG_PAUSE, Shard, USUAL_PAUSE, activate, assert_at_most, is_busy, lock,
    on_topologies, time_to_lock,
};
use crate::scenarios::support::{App, millis, secs};
use crate::world::deployment::Topology;
use crate::world::environment::cut_off;
use crate::world::link::{Effect, Scope};
use crate::world::runner::simulate;
use crate::world::server::Server;
use crate::world::wire;

on_topologies!(a_holder_on_the_old_master_stops_in_time: sentinel = Sentinel, cluster = Cluster);
async fn a_holder_on_the_old_master_stops_in_time(topology: Topology, replicas: usize) {
    let shard = Shard::start(topology, replicas).await;
    let (holder, rival) = (shard.connect().await, shard.connect().await);
    let _active = activate(&holder).await;
    let _partition = cut_off(&shard.servers, &[shard.master], holder.host, &[rival.host]);
    let guard = lock(&holder, LOCK).await;
    shard.servers.promote(shard.replicas[0]).await;
    let promoted_at = now();
    let _second = lock(&rival, LOCK).await;
    assert_eq!(guard.lease().remaining(), Duration::ZERO);
    assert_at_most(now() - promoted_at, LONG_PAUSE);
}

/// Checks that an idle client which is cut off with its master gets no lock there.
async fn assert_old_master_admits_no_client(topology: Topology, resets_links: bool) {
    let shard = Shard::start(topology, 1).await;
    let inside = shard.connect().await;
    // The sentinels have then just confirmed the master.
    sleep(millis(1100)).await;
    let _partition = cut_off(&shard.servers, &[shard.master], inside.host, &[]);
    if resets_links {
        wire::cut(Scope::Between(shard.master.port, shard.replicas[0].port));
        sleep(millis(10)).await;
    }
    let error = inside
        .client
        .mutex(LOCK)
        .try_lock_for(secs(20))
        .await
        .optional()
        .unwrap_err();
    assert!(error.is_retryable(), "{error}");
    if topology == Topology::Sentinel {
        assert!(error.to_string().contains("too few sentinels"), "{error}");
    }
}

#[test]
fn a_master_without_sentinels_and_with_a_silent_replica_admits_no_client() {
    simulate(assert_old_master_admits_no_client(
        Topology::Sentinel,
        false,
    ));
}

#[test]
fn reports_from_before_the_loss_of_a_replica_admit_no_client() {
    simulate(assert_old_master_admits_no_client(Topology::Sentinel, true));
}

#[test]
fn no_phase_of_the_polls_admits_a_client_in_a_partition() {
    simulate(async {
        let shard = Shard::start(Topology::Sentinel, 1).await;
        let mut apps = vec![];
        for _ in 0..20 {
            apps.push(shard.connect().await);
            sleep(millis(230)).await;
        }
        // The replica has last acknowledged almost a second before the partition.
        let lag = async || shard.master.info("replication", "slave0").await;
        while !lag().await.ends_with("lag=1") {
            sleep(millis(10)).await;
        }
        let cut = |app: &App| cut_off(&shard.servers, &[shard.master], app.host, &[]);
        let _partition = Vec::from_iter(apps.iter().map(cut));
        while !lag().await.ends_with("lag=3") {
            sleep(millis(10)).await;
        }
        let try_lock = async |app: &App| {
            let mutex = app.client.mutex(&format!("{LOCK}:{}", app.host));
            mutex.try_lock().await.optional().unwrap_err()
        };
        futures_util::future::join_all(apps.iter().map(try_lock)).await;
    });
}

/// The partition resets the master's links to the servers that `reset` returns.
async fn assert_cluster_master_admits_no_client(
    node_timeout: &str,
    reset: fn(&Shard) -> Vec<Server>,
) {
    let shard = Shard::start(Topology::Cluster, 1).await;
    shard
        .master
        .set_config("cluster-node-timeout", node_timeout)
        .await;
    let inside = shard.connect().await;
    let _partition = cut_off(&shard.servers, &[shard.master], inside.host, &[]);
    for other in reset(&shard) {
        wire::cut(Scope::Between(shard.master.port, other.port));
    }
    sleep(millis(10)).await;
    let mutex = inside.client.mutex(LOCK);
    let error = mutex.try_lock_for(secs(45)).await.optional().unwrap_err();
    assert!(error.is_retryable(), "{error}");
}

#[test]
fn a_cluster_master_that_is_cut_off_grants_no_longer_lease_to_a_holder() {
    simulate(async {
        let shard = Shard::start(Topology::Cluster, 1).await;
        shard.use_default_node_timeout().await;
        let inside = shard.connect().await;
        let mutex = inside.client.mutex(LOCK).fixed_lease(secs(30));
        let guard = mutex.lock().await.unwrap();
        let _partition = cut_off(&shard.servers, &[shard.master], inside.host, &[]);
        sleep(secs(5)).await;
        guard.extend(secs(120)).await.unwrap_err();
        assert!(guard.lease().remaining() < secs(30));
    });
}

#[test]
fn a_cluster_master_that_is_cut_off_extends_no_lease_of_a_holder_with_a_new_entry() {
    simulate(async {
        let shard = Shard::start(Topology::Cluster, 1).await;
        shard.use_default_node_timeout().await;
        let inside = shard.connect().await;
        let mutex = inside.client.mutex(LOCK).fixed_lease(secs(30));
        let guard = mutex.lock().await.unwrap();
        let _partition = cut_off(&shard.servers, &[shard.master], inside.host, &[]);
        let roster: Vec<String> = shard.master.query(&["KEYS", "leasehold:roster*"]).await;
        let hold = guard.hold_id().to_string();
        let lapse = ["HDEL", &roster[0], hold.split_once(':').unwrap().0];
        assert_eq!(shard.master.query::<u32>(&lapse).await, 1);
        sleep(secs(5)).await;
        guard.extend(secs(30)).await.unwrap_err();
        assert!(guard.lease().remaining() < secs(26));
    });
}

/// A client has waited for a lagging replica with its `first_lease`, and then asks for one of 60 s.
async fn assert_partition_after_lag(topology: Topology, first_lease: Duration, stays_held: bool) {
    let shard = Shard::start(topology, 1).await;
    let (inside, rival) = (shard.connect().await, shard.connect().await);
    let lag = shard.impair_replication(Effect::Delay(millis(700)));
    let first = inside.client.mutex(FREE_LOCK).ttl(first_lease);
    let _held = Some(first.lock().await.unwrap()).filter(|_| stays_held);
    drop(lag);
    sleep(secs(20)).await;
    assert_partition_gives_no_second_holder(&shard, (&inside, &rival), secs(60), 0).await;
}

#[test]
fn a_lag_that_has_ended_admits_no_idle_client_in_a_partition() {
    for topology in [Topology::Sentinel, Topology::Cluster] {
        simulate(assert_partition_after_lag(topology, secs(60), false));
    }
}

#[test]
fn a_lag_that_has_ended_admits_no_longer_lease_in_a_partition() {
    for topology in [Topology::Sentinel, Topology::Cluster] {
        simulate(assert_partition_after_lag(topology, secs(5), true));
    }
}

#[test]
fn a_cluster_master_that_is_cut_off_grants_no_lease_that_an_entry_cannot_cover() {
    simulate(async {
        let shard = Shard::start(Topology::Cluster, 1).await;
        shard.use_default_node_timeout().await;
        let (inside, rival) = (shard.connect().await, shard.connect().await);
        let first = inside.client.mutex(FREE_LOCK).ttl(secs(200));
        let _active = first.lock().await.unwrap();
        assert_partition_gives_no_second_holder(&shard, (&inside, &rival), secs(200), 5).await;
    });
}

/// The client `inside` asks for a `lease` after so many `seconds` of a partition.
async fn assert_partition_gives_no_second_holder(
    shard: &Shard,
    (inside, rival): (&App, &App),
    lease: Duration,
    seconds: u64,
) {
    let _partition = cut_off(&shard.servers, &[shard.master], inside.host, &[rival.host]);
    sleep(secs(seconds)).await;
    let first = inside.client.mutex(LOCK).ttl(lease).try_lock().await;
    shard.servers.promote(shard.replicas[0]).await;
    let _second = rival
        .client
        .mutex(LOCK)
        .outage(lease * 2)
        .lock()
        .await
        .unwrap();
    assert!(!first.is_ok_and(|guard| guard.is_held()));
}

#[test]
fn a_cluster_master_with_a_silent_replica_admits_no_client() {
    simulate(assert_cluster_master_admits_no_client("30000", |_| vec![]));
}

#[test]
fn a_cluster_master_whose_links_were_reset_admits_no_client() {
    simulate(assert_cluster_master_admits_no_client("15000", |shard| {
        shard.servers.servers()
    }));
}

#[test]
fn a_cluster_master_that_has_lost_the_link_to_its_replica_admits_no_client() {
    simulate(assert_cluster_master_admits_no_client("15000", |shard| {
        shard.replicas.clone()
    }));
}

on_topologies!(a_holder_follows_its_address_to_the_new_master: endpoint = MovingAddress);
async fn a_holder_follows_its_address_to_the_new_master(topology: Topology, replicas: usize) {
    let shard = Shard::start(topology, replicas).await;
    let holder = shard.connect().await;
    let _active = activate(&holder).await;
    let _lag = shard.impair_replication(Effect::Silence);
    let guard = lock(&holder, LOCK).await;
    sleep(secs(5)).await;
    shard.servers.promote(shard.replicas[0]).await;
    let rival = shard.connect().await;
    assert_at_most(time_to_lock(&rival).await, USUAL_PAUSE);
    sleep(secs(60)).await;
    assert!(is_busy(&rival, LOCK).await);
    guard.release().await.unwrap();
}

/// Connects a client to the name `master`, which leads to the master of `shard`.
async fn connect_by_name(shard: &Shard, ttl: Duration) -> App {
    dns::set_name("master", &[shard.master.port]);
    App::connect(Client::builder().ttl(ttl), "redis://master").await
}

#[test]
fn a_holder_without_a_name_server_stops_on_a_master_that_has_lost_its_replica() {
    simulate(async {
        let shard = Shard::start(Topology::MovingAddress, 1).await;
        let holder = connect_by_name(&shard, secs(30)).await;
        let guard = lock(&holder, LOCK).await;
        dns::set_behavior(Behavior::FailsAfter(Duration::ZERO));
        shard.servers.promote(shard.replicas[0]).await;
        let _second = lock(&shard.connect().await, LOCK).await;
        assert_eq!(guard.lease().remaining(), Duration::ZERO);
        // Time alone does not end the doubt.
        let error = holder
            .client
            .mutex(LOCK)
            .outage(secs(150))
            .lock()
            .await
            .unwrap_err();
        assert!(error.to_string().contains("no new connection"), "{error}");
    });
}

#[test]
fn a_new_master_waits_for_leases_that_the_old_one_renews_after_the_promotion() {
    simulate(async {
        let shard = Shard::start(Topology::MovingAddress, 1).await;
        let holder = connect_by_name(&shard, secs(6)).await;
        let guard = lock(&holder, LOCK).await;
        shard.servers.promote(shard.replicas[0]).await;
        let rival = shard.connect().await;
        let stale_name = async {
            sleep(secs(4)).await;
            dns::set_behavior(Behavior::FailsAfter(Duration::ZERO));
        };
        let (_second, ()) = tokio::join!(lock(&rival, LOCK), stale_name);
        assert_eq!(guard.lease().remaining(), Duration::ZERO);
    });
}

#[test]
fn a_stale_name_leads_no_client_back_to_the_old_master() {
    simulate(async {
        let shard = Shard::start(Topology::MovingAddress, 1).await;
        let holder = connect_by_name(&shard, secs(30)).await;
        let guard = lock(&holder, LOCK).await;
        shard.servers.promote(shard.replicas[0]).await;
        dns::set_name("master", &[shard.replicas[0].port]);
        sleep(secs(5)).await;
        dns::set_name("master", &[shard.master.port]);
        sleep(secs(60)).await;
        assert!(is_busy(&shard.connect().await, LOCK).await);
        guard.release().await.unwrap();
    });
}

#[test]
fn a_short_lease_is_not_renewed_while_the_old_master_may_grant_its_lock() {
    simulate(async {
        let shard = Shard::start(Topology::MovingAddress, 1).await;
        let holder = shard.connect_with(Client::builder().ttl(secs(3))).await;
        let stale = connect_by_name(&shard, secs(3)).await;
        let (guard, _active) = (lock(&holder, LOCK).await, activate(&stale).await);
        shard.servers.promote(shard.replicas[0]).await;
        let _second = lock(&stale, LOCK).await;
        assert_eq!(guard.lease().remaining(), Duration::ZERO);
    });
}

#[test]
fn a_client_that_was_stopped_through_a_failover_gets_no_lock_from_the_old_master() {
    simulate(async {
        let shard = Shard::start(Topology::MovingAddress, 1).await;
        let (stopped, rival) = (shard.connect().await, shard.connect().await);
        let mutex = |name| stopped.client.mutex(name).wire(Wire::Plain).ttl(secs(100));
        let _active = mutex("lock:other").lock().await.unwrap();
        let stop = stopped.host.pause();
        shard.servers.promote(shard.replicas[0]).await;
        let guard = lock(&rival, LOCK).await;
        // The next reading then takes two round trips, and the acquire only one.
        let () = shard.master.query(&["SCRIPT", "FLUSH"]).await;
        let _distance = stopped.impair(Effect::Delay(secs(1) / 10));
        drop(stop);
        assert!(!matches!(
            mutex(LOCK).try_lock().await.optional(),
            Ok(Some(_))
        ));
        guard.release().await.unwrap();
    });
}
