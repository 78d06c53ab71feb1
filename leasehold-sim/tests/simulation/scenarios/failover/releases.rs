//! A release reaches only the master that is being replaced.

use leasehold_sim::Client;
use leasehold_sim::sim::time::sleep;

use super::{LOCK, Shard, USUAL_PAUSE, assert_at_most, is_busy, lock, on_topologies, time_to_lock};
use crate::scenarios::support::secs;
use crate::world::deployment::Topology;
use crate::world::link::Effect;
use crate::world::runner::simulate;
use crate::world::wire;

on_topologies!(an_unreplicated_release_frees_its_lock);
async fn an_unreplicated_release_frees_its_lock(topology: Topology, replicas: usize) {
    let shard = Shard::start(topology, replicas).await;
    let rival = shard.connect().await;
    let name = |kind| format!("{LOCK}:{kind}");
    // These leases outlast the outage on every topology.
    let former = shard.connect_with(Client::builder().ttl(secs(100))).await;
    let client = &former.client;
    let guards = (
        client.mutex(LOCK).lock().await.unwrap(),
        client.fair_mutex(&name("fair")).lock().await.unwrap(),
        client.rw_lock(&name("read")).read().await.unwrap(),
        client.rw_lock(&name("write")).write().await.unwrap(),
    );
    sleep(secs(1)).await;
    let _lag = shard.impair_replication(Effect::Silence);
    drop(guards);
    sleep(secs(1) / 10).await;
    shard.crash().await;
    assert_at_most(time_to_lock(&rival).await, USUAL_PAUSE);
    for name in [LOCK.to_owned(), name("fair"), name("read"), name("write")] {
        assert_eq!(rival.client.status(&name).await.unwrap(), None, "{name}");
    }
}

#[test]
fn a_repeated_release_leaves_the_next_hold_of_the_lock() {
    simulate(async {
        let shard = Shard::start(Topology::HostList, 1).await;
        let (holder, rival) = (shard.connect().await, shard.connect().await);
        let first = lock(&holder, LOCK).await;
        sleep(secs(1)).await;
        let _lag = shard.impair_replication(Effect::Silence);
        first.release().await.unwrap();
        let second = lock(&holder, LOCK).await;
        shard.crash().await;
        assert_at_most(time_to_lock(&rival).await, USUAL_PAUSE);
        assert!(is_busy(&rival, LOCK).await);
        second.release().await.unwrap();
    });
}

#[test]
fn a_client_that_ends_beside_two_masters_repeats_its_release() {
    simulate(async {
        let shard = Shard::start(Topology::MovingAddress, 1).await;
        let (closed, dropped) = (shard.connect().await, shard.connect().await);
        let names = [format!("{LOCK}:closed"), format!("{LOCK}:dropped")];
        let guards = [
            lock(&closed, &names[0]).await,
            lock(&dropped, &names[1]).await,
        ];
        sleep(secs(1)).await;
        shard.servers.promote(shard.replicas[0]).await;
        for guard in guards {
            guard.release().await.unwrap();
        }
        drop(dropped);
        closed.client.close().await;
        let rival = shard.connect().await;
        assert_at_most(time_to_lock(&rival).await, USUAL_PAUSE);
        for name in names {
            assert!(!is_busy(&rival, &name).await, "{name}");
        }
    });
}

#[test]
fn a_client_that_exits_before_its_check_does_not_prolong_the_pause() {
    simulate(async {
        let shard = Shard::start(Topology::MovingAddress, 1).await;
        let leaving = shard.connect().await;
        lock(&leaving, LOCK).await.release().await.unwrap();
        shard.servers.promote(shard.replicas[0]).await;
        let _distance = leaving.impair(Effect::Delay(secs(1) / 10));
        let client = leaving.client.clone();
        let _closing = leaving.host.spawn(async move { client.close().await });
        let open_era = ["HGET", "leasehold:roster", "open"];
        while shard.replicas[0].query::<String>(&open_era).await != "-" {
            sleep(secs(1) / 100).await;
        }
        wire::kill(leaving.host);
        let rival = shard.connect().await;
        assert_at_most(time_to_lock(&rival).await, USUAL_PAUSE);
    });
}
