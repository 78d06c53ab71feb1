//! Shards of three nodes, whose clients also wait for one replica.

use std::time::Duration;

use leasehold_sim::sim::time::{START, now, sleep};
use leasehold_sim::{ClientBuilder, OptionalExtension};

use super::{builder, connect, era_start, shard_of_lock};
use crate::scenarios::support::{App, count_lost, eventually, millis, secs};
use crate::world::deployment::{Deployment, Topology, follow};
use crate::world::marker::{self, GRACE_SLACK};
use crate::world::runner::simulate;
use crate::world::server::Server;
use crate::world::split::{OldMaster, Split};
use crate::world::wire;

const TTL: Duration = secs(15);
const TOPOLOGIES: [Topology; 2] = [Topology::HostList, Topology::Cluster];

fn protected() -> ClientBuilder {
    builder(TTL).replicas(1)
}

/// Starts the era of `master` at once, as a client without the rule would.
async fn start_era_early(master: Server) {
    let markers: Vec<String> = master.query(&["KEYS", "leasehold:era*"]).await;
    let id = master.info("replication", "master_replid").await;
    let start = format!("{} replid", (START + now()).as_millis());
    let write = ["HSET", &markers[0], "replid", &id, "direct/1", &start];
    let () = master.query(&write).await;
}

/// Returns what is left of a holder's lease on the old master when a rival gets the lock on the new one.
async fn overlap(topology: Topology, kind: OldMaster, has_rule: bool) -> Duration {
    let servers = Deployment::with_three_nodes(topology).await;
    let url = &servers.urls()[0];
    let (holder, rival) = tokio::join!(connect(protected(), url), connect(protected(), url));
    let mutex = |app: &App| app.client.mutex("lock:x").fenced().outage(secs(90));
    let held = mutex(&holder).lock().await.unwrap();
    let (old, _) = shard_of_lock(&servers).await;
    let mut split = Split::begin(&servers, kind, old, (holder.host, &[rival.host])).await;
    if !has_rule {
        start_era_early(split.new).await;
    }
    let advance = async {
        sleep(TTL + GRACE_SLACK + secs(5)).await;
        split.advance().await;
    };
    let contend = async {
        let taken = mutex(&rival).lock().await.unwrap();
        assert!(taken.token().unwrap() > held.token().unwrap());
        held.lease().remaining()
    };
    let ((), overlap) = tokio::join!(advance, contend);
    wire::kill(holder.host);
    wire::kill(rival.host);
    servers.servers().into_iter().for_each(Server::kill);
    overlap
}

fn assert_exclusive(kind: OldMaster) {
    simulate(async move {
        for topology in TOPOLOGIES {
            assert_eq!(overlap(topology, kind, true).await, Duration::ZERO);
        }
    });
}

fn assert_needs_the_rule(topology: Topology) {
    simulate(async move {
        let without = overlap(topology, OldMaster::KeepsReplica, false).await;
        assert!(without > secs(1), "{without:?}");
        let with = overlap(topology, OldMaster::KeepsReplica, true).await;
        assert_eq!(with, Duration::ZERO);
    });
}

#[test]
fn a_master_that_is_cut_off_with_its_holder_gives_no_second_holder() {
    assert_exclusive(OldMaster::CutOff);
}

#[test]
fn a_frozen_master_that_resumes_gives_no_second_holder() {
    assert_exclusive(OldMaster::Frozen);
}

#[test]
fn a_replica_that_follows_late_gives_two_holders_only_without_the_rule() {
    assert_needs_the_rule(Topology::MovingAddress);
}

#[test]
fn a_takeover_in_a_partition_gives_two_holders_only_without_the_rule() {
    assert_needs_the_rule(Topology::Cluster);
}

#[test]
fn an_idle_client_starts_the_grace_once_a_replica_is_online() {
    simulate(async {
        let servers = Deployment::with_three_nodes(Topology::HostList).await;
        let app = connect(protected(), &servers.urls()[0]).await;
        let [old, new, other] = servers.shards[0][..] else {
            unreachable!("the shard has three nodes");
        };
        old.kill();
        servers.promote_alone(new).await;
        let before = marker::eras(new).await;
        let error = app
            .client
            .mutex("lock:x")
            .try_lock()
            .await
            .optional()
            .unwrap_err();
        let message = error.to_string();
        assert!(message.contains("0 of the 1 required"), "{message}");
        assert!(error.is_retryable() && error.grace_remaining().is_none());
        sleep(secs(60)).await;
        assert_eq!(marker::eras(new).await, before);
        follow(other, new).await;
        let followed_at = now();
        sleep(secs(3)).await;
        assert!(era_start(new).await >= followed_at);
    });
}

/// Crashes the master just before a renewal, and then uses locks while it stays down.
async fn assert_outlasts_a_crash(topology: Topology) {
    let servers = Deployment::with_three_nodes(topology).await;
    let app = connect(protected(), &servers.urls()[0]).await;
    let guards = [app.client.mutex("lock:x").lock().await.unwrap()];
    let (old, replica) = shard_of_lock(&servers).await;
    sleep(TTL.mul_f64(0.32)).await;
    old.kill();
    let crashed_at = now();
    if topology != Topology::Cluster {
        // This is the longest failover for which the manual's rule allows the TTL.
        sleep(secs(6)).await;
    }
    servers.promote(replica.unwrap()).await;
    let has_replica = async || {
        let [one, other] = servers.others_in_shard(old)[..] else {
            unreachable!("the shard has three nodes");
        };
        let replica_of = async |it: Server| it.info("replication", "slave0").await;
        (replica_of(one).await + &replica_of(other).await).contains("online")
    };
    eventually(secs(9), "a replica is online", has_replica).await;
    let sufficient = (now() - crashed_at + secs(3)).mul_f64(1.5);
    assert!(sufficient <= TTL, "{sufficient:?}");
    sleep(TTL + GRACE_SLACK + millis(1100)).await;
    assert_eq!(count_lost(&guards), 0);
    let free = app
        .client
        .mutex("{lock:x}:free")
        .try_lock()
        .await
        .optional();
    assert!(free.unwrap().is_some());
}

#[test]
fn a_holder_with_the_advised_ttl_outlasts_a_crash_in_a_host_list() {
    simulate(assert_outlasts_a_crash(Topology::HostList));
}

#[test]
fn a_holder_with_the_advised_ttl_outlasts_a_crash_in_a_cluster() {
    simulate(assert_outlasts_a_crash(Topology::Cluster));
}

#[test]
fn locks_work_without_a_pause_while_one_replica_is_down() {
    simulate(async {
        let servers = Deployment::with_three_nodes(Topology::HostList).await;
        let app = connect(protected(), &servers.urls()[0]).await;
        let guards = app.hold(3).await;
        servers.shards[0][1].kill();
        for _ in 0..TTL.as_secs() * 2 {
            let guard = app
                .client
                .mutex("lock:x")
                .try_lock()
                .await
                .optional()
                .unwrap();
            guard.unwrap().release().await.unwrap();
            sleep(secs(1)).await;
        }
        assert_eq!(count_lost(&guards), 0);
    });
}
