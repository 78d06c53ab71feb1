//! What happens to the renewals of a holder when an era begins.

use std::time::Duration;

use futures_util::future::join_all;
use leasehold_sim::sim::time::{now, sleep, timeout};
use leasehold_sim::testing::deadline;
use leasehold_sim::{Loss, MutexGuard};

use super::{builder, connect, delete_marker, era_start, shard_of_lock};
use crate::scenarios::support::{count_lost, eventually, millis, secs};
use crate::world::deployment::{Deployment, Topology};
use crate::world::link::{Effect, Scope};
use crate::world::marker::GRACE_SLACK;
use crate::world::runner::simulate;
use crate::world::server::Server;
use crate::world::timeline::note;
use crate::world::wire;

const LONGEST_LEASE: Duration = secs(18);

/// Returns `true` if `server` is the master, and every sentinel names it.
async fn is_announced(servers: &Deployment, server: Server) -> bool {
    let mut is_announced = server.info("replication", "role").await == "master";
    for sentinel in &servers.sentinels {
        let state = sentinel.info("sentinel", "master0").await;
        is_announced &= state.contains(&server.address());
    }
    is_announced
}

/// Crashes a master just before the renewals of locks with many different TTLs.
async fn assert_long_ttls_survive_a_failover(topology: Topology) {
    let servers = Deployment::start(topology, "").await;
    let app = connect(builder(LONGEST_LEASE), &servers.urls()[0]).await;
    let (master, replica) = shard_of_lock(&servers).await;
    let ttls: Vec<_> = (24..=72).map(|quarters| millis(250) * quarters).collect();
    let crash_in = LONGEST_LEASE / 3;
    let hold = async |ttl: &Duration| {
        sleep(crash_in - ttl.mul_f64(0.32)).await;
        let mutex = app.client.mutex(&format!("{{lock:x}}{ttl:?}"));
        mutex.ttl(*ttl).lock().await.unwrap()
    };
    let (guards, ()) = tokio::join!(join_all(ttls.iter().map(hold)), sleep(crash_in));
    master.kill();
    let crashed_at = now();
    let has_ended = || is_announced(&servers, replica.unwrap());
    eventually(secs(9), "the failover has ended", has_ended).await;
    let sufficient = (now() - crashed_at + secs(3)).mul_f64(1.5);
    sleep(LONGEST_LEASE).await;
    let is_lost = |(_, guard): &(_, &MutexGuard)| !guard.lease().is_held();
    let (&longest_lost, _) = ttls.iter().zip(&guards).rfind(is_lost).unwrap();
    note!("{sufficient:?} must suffice, and {longest_lost:?} did not");
    assert!(sufficient <= LONGEST_LEASE, "{sufficient:?}");
    assert!(
        longest_lost < sufficient,
        "{longest_lost:?}, {sufficient:?}"
    );
}

#[test]
fn a_holder_with_the_advised_ttl_keeps_its_lock_through_a_sentinel_failover() {
    simulate(assert_long_ttls_survive_a_failover(Topology::Sentinel));
}

#[test]
fn a_holder_with_the_advised_ttl_keeps_its_lock_through_a_cluster_failover() {
    simulate(assert_long_ttls_survive_a_failover(Topology::Cluster));
}

/// Deletes the first of `guards` just before their renewal, which must report that but not count.
async fn assert_only_the_loss_counts(master: Server, guards: &[MutexGuard]) {
    let before = deadline(&guards[1].lease());
    assert!(master.query::<bool>(&["DEL", guards[0].name()]).await);
    let expiry = async || master.query::<u64>(&["PTTL", guards[1].name()]).await;
    let unrenewed = expiry().await;
    let is_renewed = async || expiry().await > unrenewed;
    eventually(secs(4), "the batch is executed", is_renewed).await;
    sleep(millis(5)).await;
    let loss = guards[0].lease().loss();
    assert!(loss.is_some_and(|loss| loss != Loss::Expired), "{loss:?}");
    assert_eq!(count_lost(guards), 1);
    assert_eq!(deadline(&guards[1].lease()), before);
}

#[test]
fn a_batch_reports_a_loss_at_once_and_renews_only_after_the_first_two_seconds() {
    simulate(async {
        let server = Server::start("").await;
        let app = connect(builder(secs(12)).key_tracking(false), &server.url()).await;
        let guards = app.hold(3).await;
        delete_marker(server).await;
        assert_only_the_loss_counts(server, &guards).await;
        let (lease, counts_at) = (guards[1].lease(), era_start(server).await + GRACE_SLACK);
        let before = deadline(&lease);
        sleep(counts_at - millis(10) - now()).await;
        assert_eq!(deadline(&lease), before);
        sleep(secs(1)).await;
        assert!(deadline(&lease) > before);
        assert!(timeout(secs(30), lease.lost()).await.is_none());
    });
}

#[test]
fn a_batch_reports_a_loss_at_once_while_the_sentinels_are_silent() {
    simulate(async {
        let servers = Deployment::start(Topology::Sentinel, "").await;
        let builder = builder(secs(12)).response_timeout(secs(10));
        let app = connect(builder.key_tracking(false), &servers.urls()[0]).await;
        let guards = app.hold(3).await;
        let silence = |it: &Server| wire::impair(Scope::Link(app.host, it.port), Effect::Silence);
        let _silent: Vec<_> = servers.sentinels.iter().map(silence).collect();
        assert_only_the_loss_counts(servers.roles(0).await.0, &guards).await;
    });
}
