//! A master crashes, and its last locks have not replicated.

use std::time::Duration;

use leasehold_sim::Client;
use leasehold_sim::sim::time::{now, sleep};

use super::{
    LOCK, LONG_PAUSE, Shard, USUAL_PAUSE, activate, assert_at_most, is_busy, lock, on_topologies,
    time_to_lock,
};
use crate::scenarios::support::{millis, secs};
use crate::world::deployment::{Topology, follow};
use crate::world::link::Effect;
use crate::world::runner::simulate;
use crate::world::wire;

on_topologies!(an_unreplicated_lock_stays_held);
async fn an_unreplicated_lock_stays_held(topology: Topology, replicas: usize) {
    let shard = Shard::start(topology, replicas).await;
    let (holder, rival) = (shard.connect().await, shard.connect().await);
    let _active = activate(&holder).await;
    let _lag = shard.impair_replication(Effect::Silence);
    let guard = lock(&holder, LOCK).await;
    shard.crash().await;
    assert_at_most(time_to_lock(&rival).await, USUAL_PAUSE);
    assert!(is_busy(&rival, LOCK).await);
    sleep(secs(40)).await;
    guard.release().await.unwrap();
}

#[test]
fn an_unreplicated_lock_has_two_holders_without_the_protection() {
    simulate(async {
        for topology in [
            Topology::Sentinel,
            Topology::Cluster,
            Topology::HostList,
            Topology::MovingAddress,
        ] {
            let shard = Shard::start(topology, 1).await;
            let off = || shard.connect_with(Client::builder().failover_grace_off());
            let (holder, rival) = (off().await, off().await);
            let _lag = shard.impair_replication(Effect::Silence);
            let guard = lock(&holder, LOCK).await;
            let _late = holder.impair(Effect::Silence);
            shard.crash().await;
            let _second = lock(&rival, LOCK).await;
            assert!(guard.lease().remaining() > secs(1), "{topology:?}");
            shard.stop(&[&holder, &rival]);
        }
    });
}

on_topologies!(clients_leave_a_silent_master_that_is_replaced_at_once: endpoint = MovingAddress);
async fn clients_leave_a_silent_master_that_is_replaced_at_once(
    topology: Topology,
    replicas: usize,
) {
    let shard = Shard::start(topology, replicas).await;
    let holder = shard.connect().await;
    let guard = lock(&holder, LOCK).await;
    sleep(millis(100)).await;
    shard.master.set_paused(true);
    sleep(millis(100)).await;
    shard.servers.promote_alone(shard.replicas[0]).await;
    assert_at_most(time_to_lock(&holder).await, USUAL_PAUSE);
    guard.release().await.unwrap();
}

#[test]
fn a_brief_silence_leads_no_client_to_a_detached_replica_of_its_list() {
    simulate(async {
        let shard = Shard::start(Topology::HostList, 1).await;
        let (holder, rival) = (shard.connect().await, shard.connect().await);
        let guard = lock(&holder, LOCK).await;
        shard.servers.promote_alone(shard.replicas[0]).await;
        sleep(secs(6)).await;
        shard.master.set_paused(true);
        sleep(millis(3500)).await;
        shard.master.set_paused(false);
        sleep(secs(40)).await;
        assert!(is_busy(&rival, LOCK).await);
        guard.release().await.unwrap();
    });
}

on_topologies!(new_locks_wait_for_a_late_client);
async fn new_locks_wait_for_a_late_client(topology: Topology, replicas: usize) {
    const DELAY: Duration = secs(10);
    let shard = Shard::start(topology, replicas).await;
    let (holder, rival) = (shard.connect().await, shard.connect().await);
    let _active = activate(&holder).await;
    let _lag = shard.impair_replication(Effect::Silence);
    let guard = lock(&holder, LOCK).await;
    let late = holder.impair(Effect::Silence);
    shard.crash().await;
    let arrive = async {
        sleep(DELAY).await;
        drop(late);
    };
    let (waited, ()) = tokio::join!(time_to_lock(&rival), arrive);
    assert!((DELAY..DELAY + USUAL_PAUSE).contains(&waited), "{waited:?}");
    assert!(is_busy(&rival, LOCK).await);
    guard.release().await.unwrap();
}

on_topologies!(a_dead_client_delays_new_locks_but_ends_no_hold);
async fn a_dead_client_delays_new_locks_but_ends_no_hold(topology: Topology, replicas: usize) {
    let shard = Shard::start(topology, replicas).await;
    let (holder, dead) = (shard.connect().await, shard.connect().await);
    let _active = (activate(&holder).await, activate(&dead).await);
    let _lag = shard.impair_replication(Effect::Silence);
    let guard = lock(&holder, LOCK).await;
    wire::kill(dead.host);
    shard.crash().await;
    assert_at_most(time_to_lock(&holder).await, LONG_PAUSE);
    guard.release().await.unwrap();
}

/// Returns what is left of the lease of a client that vanishes with its master, once a rival has its lock.
async fn overlap_with_vanished_holder(is_active: bool, lease: Duration) -> Duration {
    let shard = Shard::start(Topology::MovingAddress, 1).await;
    let (holder, rival) = (shard.connect().await, shard.connect().await);
    let mutex = |name| holder.client.mutex(name).fixed_lease(lease);
    let _active = match is_active {
        true => Some(mutex("lock:other").lock().await.unwrap()),
        false => None,
    };
    let _lag = shard.impair_replication(Effect::Delay(millis(300)));
    let guard = mutex(LOCK).lock().await.unwrap();
    let _absent = holder.impair(Effect::Silence);
    let _lost = shard.impair_replication(Effect::Silence);
    shard.crash().await;
    let _second = lock(&rival, LOCK).await;
    guard.lease().remaining()
}

#[test]
fn the_first_lock_of_a_client_counts_once_its_entry_has_replicated() {
    simulate(async {
        assert_eq!(
            overlap_with_vanished_holder(false, secs(30)).await,
            Duration::ZERO
        );
    });
}

#[test]
fn a_lease_that_no_entry_covers_counts_once_it_has_replicated() {
    simulate(async {
        assert_eq!(
            overlap_with_vanished_holder(true, secs(200)).await,
            Duration::ZERO
        );
    });
}

#[test]
fn a_holder_leaves_an_old_master_that_has_restarted_empty() {
    simulate(async {
        let shard = Shard::start(Topology::MovingAddress, 1).await;
        let holder = shard.connect().await;
        let guard = lock(&holder, LOCK).await;
        let _lost = shard.impair_replication(Effect::Silence);
        crate::world::environment::restart_empty(shard.master);
        sleep(secs(4)).await;
        shard.servers.promote(shard.replicas[0]).await;
        let (rival, promoted_at) = (shard.connect().await, now());
        time_to_lock(&rival).await;
        assert_at_most(now() - promoted_at, USUAL_PAUSE);
        sleep(secs(60)).await;
        assert!(is_busy(&rival, LOCK).await);
        guard.release().await.unwrap();
    });
}

#[test]
fn a_master_that_is_demoted_during_an_admission_admits_no_client() {
    simulate(async {
        let shard = Shard::start(Topology::HostList, 1).await;
        let (first, rival) = (shard.connect().await, shard.connect().await);
        let _lag = shard.impair_replication(Effect::Silence);
        let _distance = first.impair(Effect::Delay(millis(100)));
        let demote = async {
            // The client's `WAIT` follows a round trip later.
            while !shard.master.has_key(LOCK).await {
                sleep(millis(1)).await;
            }
            shard.servers.promote_alone(shard.replicas[0]).await;
            follow(shard.master, shard.replicas[0]).await;
        };
        let (_guard, ()) = tokio::join!(lock(&first, LOCK), demote);
        let _absent = first.impair(Effect::Silence);
        assert!(is_busy(&rival, LOCK).await);
    });
}

on_topologies!(a_client_whose_leave_has_not_replicated_checks_in);
async fn a_client_whose_leave_has_not_replicated_checks_in(topology: Topology, replicas: usize) {
    let shard = Shard::start(topology, replicas).await;
    let (idle, other) = (shard.connect().await, shard.connect().await);
    time_to_lock(&idle).await;
    let _lag = shard.impair_replication(Effect::Silence);
    sleep(secs(12)).await;
    shard.crash().await;
    assert_at_most(time_to_lock(&other).await, USUAL_PAUSE);
}
