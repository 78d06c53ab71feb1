//! Servers that refuse every write.

use leasehold_sim::OptionalExtension;
use leasehold_sim::sim::dns::{self, Behavior};
use leasehold_sim::sim::time::sleep;

use super::{assert_uses, connect};
use crate::scenarios::support::{count_lost, millis, secs};
use crate::world::deployment::{Deployment, FLOATING_PORT, Topology};
use crate::world::environment::demote;
use crate::world::runner::simulate;
use crate::world::server::Server;

#[test]
fn a_client_leaves_a_demoted_master_that_serves_no_stale_data() {
    simulate(async {
        let servers = Deployment::start(Topology::MovingAddress, "").await;
        let app = connect(&servers.urls()[0]).await;
        let guards = app.hold(1).await;
        servers.promote(servers.shards[0][1]).await;
        demote(servers.shards[0][0], false).await;
        sleep(secs(40)).await;
        assert_eq!(count_lost(&guards), 0);
        assert_uses(&app, servers.shards[0][1]).await;
    });
}

#[test]
fn a_client_leaves_a_master_that_refuses_writes_only_once_its_address_has_moved() {
    simulate(async {
        let servers = Deployment::start(Topology::MovingAddress, "").await;
        dns::set_name("locks.test", &[FLOATING_PORT]);
        let app = connect("redis://locks.test").await;
        let guards = app.hold(1).await;
        // The address itself moves, so the client needs no lookup.
        dns::set_behavior(Behavior::NoThread);
        let connection = app.connection(0);
        servers.shards[0][0]
            .set_config("min-replicas-to-write", "2")
            .await;
        sleep(secs(18)).await;
        assert_eq!(app.connection(0), connection);
        servers.promote(servers.shards[0][1]).await;
        sleep(secs(30)).await;
        assert_eq!(count_lost(&guards), 0);
        assert_uses(&app, servers.shards[0][1]).await;
    });
}

#[test]
fn waits_outlast_a_cluster_that_is_down_but_allows_reads() {
    simulate(async {
        let servers =
            Deployment::start(Topology::Cluster, "cluster-allow-reads-when-down yes").await;
        let app = connect(&servers.urls()[0]).await;
        // The tag `b` belongs to the first shard.
        let frozen = &servers.shards[2];
        frozen.iter().for_each(|server| server.set_paused(true));
        sleep(secs(7)).await;
        let mutex = app.client.mutex("{b}:mutex");
        let election = app.client.election("{b}:election");
        let error = mutex
            .try_lock_for(millis(100))
            .await
            .optional()
            .unwrap_err();
        assert!(error.is_retryable(), "{error:?}");
        let resume = async {
            sleep(secs(5)).await;
            frozen.iter().for_each(|server| server.set_paused(false));
        };
        let (guard, leader, ()) = tokio::join!(mutex.lock(), election.campaign(""), resume);
        drop((guard.unwrap(), leader.unwrap()));
    });
}

async fn count_scripts(server: Server) -> u32 {
    let stats = server.info("commandstats", "cmdstat_evalsha").await;
    let fields = stats.split(',').filter_map(|field| field.split_once('='));
    let calls = fields.filter(|(name, _)| ["calls", "rejected_calls"].contains(name));
    calls.map(|(_, count)| count.parse::<u32>().unwrap()).sum()
}

#[test]
fn a_refusal_of_all_writes_does_not_split_renewals() {
    simulate(async {
        let server = Server::start("").await;
        let app = connect(&server.url()).await;
        let guards = app.hold(1000).await;
        sleep(secs(5)).await;
        let before = count_scripts(server).await;
        server.set_config("min-replicas-to-write", "1").await;
        sleep(secs(15)).await;
        let scripts = count_scripts(server).await - before;
        assert!((1..300).contains(&scripts), "{scripts} scripts");
        server.set_config("min-replicas-to-write", "0").await;
        sleep(secs(15)).await;
        assert_eq!(count_lost(&guards), 0);
    });
}
