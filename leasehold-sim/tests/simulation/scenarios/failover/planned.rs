//! Failovers that an operator starts.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use leasehold_sim::sim::time::{now, sleep};

use super::{
    LOCK, Shard, USUAL_PAUSE, activate, assert_at_most, is_busy, lock, on_topologies, time_to_lock,
};
use crate::scenarios::support::{millis, secs};
use crate::world::deployment::Topology;
use crate::world::link::{Effect, Scope};
use crate::world::runner::simulate;
use crate::world::wire;

/// Replaces the master, and then restarts it as a replica.
async fn switch_over(shard: Shard) -> Shard {
    let Shard {
        servers,
        master,
        replicas,
    } = shard;
    if servers.topology == Topology::MovingAddress {
        // The address follows a moment after the promotion, while the old master still accepts writes.
        let () = replicas[0].query(&["REPLICAOF", "NO", "ONE"]).await;
        sleep(millis(500)).await;
        servers.promote(replicas[0]).await;
        sleep(secs(5)).await;
    } else {
        servers.switch_over(master, replicas[0]).await;
        sleep(secs(1)).await;
        servers.settle().await;
    }
    master.kill();
    sleep(secs(1)).await;
    let shard = Shard::of(servers).await;
    shard.servers.rejoin(master, shard.master);
    shard.servers.settle().await;
    assert_ne!(shard.master, master);
    shard
}

/// Runs a short-lived client after another, and returns the longest time that one has waited for a free lock.
async fn run_jobs(
    shard: &Shard,
    number: usize,
    longest_job: u64,
    is_over: &AtomicBool,
) -> Duration {
    let mut longest = Duration::ZERO;
    for run in 0.. {
        if is_over.load(Ordering::Relaxed) {
            break;
        }
        let app = shard.try_connect().await;
        let started = now();
        let guard = lock(&app, &format!("{LOCK}:job:{number}:{run}")).await;
        longest = longest.max(now() - started);
        sleep(millis(fastrand::u64(longest_job / 18..longest_job))).await;
        guard.release().await.unwrap();
        app.client.close().await;
    }
    longest
}

on_topologies!(a_rolling_restart_keeps_locks_and_pauses_briefly);
async fn a_rolling_restart_keeps_locks_and_pauses_briefly(topology: Topology, replicas: usize) {
    let shard = Shard::start(topology, replicas).await;
    let (holder, rival) = (shard.connect().await, shard.connect().await);
    let guard = lock(&holder, LOCK).await;
    let (first, is_over) = (
        Shard::of(shard.servers.clone()).await,
        AtomicBool::new(false),
    );
    let restart = async {
        sleep(secs(2)).await;
        let shard = switch_over(first).await;
        sleep(secs(5)).await;
        switch_over(shard).await;
        sleep(secs(5)).await;
        is_over.store(true, Ordering::Relaxed);
    };
    let jobs = join_all((0..3).map(|number| run_jobs(&shard, number, 900, &is_over)));
    let ((), waits) = tokio::join!(restart, jobs);
    assert_at_most(waits.into_iter().max().unwrap(), USUAL_PAUSE);
    assert!(is_busy(&rival, LOCK).await);
    guard.release().await.unwrap();
}

async fn short_jobs_outlast_a_forced_cluster_failover(mode: &str) {
    let shard = Shard::start(Topology::Cluster, 1).await;
    let _distance = wire::impair(Scope::BetweenServers, Effect::Delay(millis(20)));
    let is_over = AtomicBool::new(false);
    let fail_over = async {
        sleep(millis(fastrand::u64(500..1000))).await;
        let () = shard.replicas[0]
            .query(&["CLUSTER", "FAILOVER", mode])
            .await;
        sleep(secs(3)).await;
        is_over.store(true, Ordering::Relaxed);
    };
    let jobs = join_all((0..6).map(|number| run_jobs(&shard, number, 36, &is_over)));
    let service = shard.connect().await;
    let requests = async {
        while !is_over.load(Ordering::Relaxed) {
            let guard = lock(&service, LOCK).await;
            sleep(millis(fastrand::u64(2..36))).await;
            guard.release().await.unwrap();
        }
    };
    let ((), (), waits) = tokio::join!(fail_over, requests, jobs);
    assert_at_most(waits.into_iter().max().unwrap(), USUAL_PAUSE);
}

#[test]
fn short_jobs_keep_their_locks_through_cluster_failover_force() {
    simulate(short_jobs_outlast_a_forced_cluster_failover("FORCE"));
}

#[test]
fn short_jobs_keep_their_locks_through_cluster_failover_takeover() {
    simulate(short_jobs_outlast_a_forced_cluster_failover("TAKEOVER"));
}

#[test]
fn a_release_that_is_redirected_to_a_promoted_replica_succeeds() {
    simulate(async {
        let shard = Shard::start(Topology::Cluster, 1).await;
        let holder = shard.connect().await;
        activate(&holder).await.release().await.unwrap();
        let (_, others) = shard.servers.masters_by_owner(LOCK).await;
        let slow = Scope::Link(holder.host, others[0].port);
        let _slow = wire::impair(slow, Effect::Delay(millis(300)));
        let _lag = shard.impair_replication(Effect::Delay(millis(100)));
        let guard = lock(&holder, LOCK).await;
        let takeover = ["CLUSTER", "FAILOVER", "TAKEOVER"];
        let () = shard.replicas[0].query(&takeover).await;
        while shard.master.info("replication", "role").await == "master" {
            sleep(millis(1)).await;
        }
        guard.release().await.unwrap();
    });
}

#[test]
fn a_client_without_a_hold_checks_in_with_the_next_master_of_a_cluster() {
    simulate(async {
        let shard = Shard::start(Topology::Cluster, 1).await;
        let (former, rival) = (shard.connect().await, shard.connect().await);
        activate(&former).await.release().await.unwrap();
        shard
            .servers
            .switch_over(shard.master, shard.replicas[0])
            .await;
        sleep(secs(1)).await;
        assert_at_most(time_to_lock(&rival).await, USUAL_PAUSE);
    });
}

#[test]
fn a_client_that_closes_beside_two_masters_leaves_the_new_one() {
    simulate(async {
        let shard = Shard::start(Topology::MovingAddress, 1).await;
        let leaving = shard.connect().await;
        activate(&leaving).await.release().await.unwrap();
        shard.servers.promote(shard.replicas[0]).await;
        leaving.client.close().await;
        assert_at_most(time_to_lock(&shard.connect().await).await, USUAL_PAUSE);
    });
}
