//! A cluster with more than three masters, of which a client asks only some for their slot maps.

use std::time::Duration;

use leasehold_sim::Client;
use leasehold_sim::sim::Host;
use leasehold_sim::sim::time::{now, sleep, timeout};

use super::connect;
use crate::scenarios::support::{App, count_lost, millis, secs};
use crate::world::deployment::{Deployment, Topology};
use crate::world::environment::{
    begin_migration, change_port, claim_slot, partition, restore_cluster, reuse_address,
};
use crate::world::link::{Effect, Scope};
use crate::world::logins::{CLUSTER_RULES, USER_INFO, minimal_rules};
use crate::world::runner::simulate;
use crate::world::server::Server;
use crate::world::timeline::count_warnings;
use crate::world::trap::{Point, Trap};
use crate::world::wire;

const MASTERS: usize = 5;
/// The interval between the refreshes of an idle client, and the time that one of them takes.
const REFRESH: Duration = secs(6);
/// Two names in different slots of the first master.
const NAMES: [&str; 2] = ["f", "{3560}"];

async fn start(masters: usize, replicas: usize) -> Deployment {
    let settings = "cluster-require-full-coverage no";
    Deployment::with_replicas(replicas, masters, Topology::Cluster, settings).await
}

fn url_of(seed: Server) -> String {
    format!("redis-cluster://{}", seed.address())
}

async fn assert_granted_by(app: &App, name: &str, master: Server) {
    let guard = app.client.mutex(name).try_lock().await.unwrap();
    assert!(master.has_key(name).await, "another master granted {name}");
    guard.release().await.unwrap();
}

/// Returns how many bytes `app` sends and receives in ten seconds.
async fn traffic(app: &App) -> usize {
    let total = || -> usize {
        let connections = wire::connections(app.host);
        connections.iter().map(|it| it.sent + it.received).sum()
    };
    let before = total();
    sleep(secs(10)).await;
    total() - before
}

/// Returns the traffic of an idle client with the manual's ACL: in a healthy cluster, during a
/// migration, and after a master has died.
async fn idle_traffic(masters: usize) -> [usize; 3] {
    let servers = start(masters, 0).await.servers();
    let rules = format!(
        "ACL SETUSER app on >secret {} {CLUSTER_RULES}",
        minimal_rules()
    );
    for server in &servers {
        let () = server.query(&Vec::from_iter(rules.split(' '))).await;
    }
    let url = format!("redis-cluster://{USER_INFO}{}", servers[0].address());
    let app = connect(&url).await;
    // Other masters reply before the source of the migration.
    let link = Scope::Link(app.host, servers[0].port);
    let _distance = wire::impair(link, Effect::Delay(millis(20)));
    for server in &servers {
        let () = server.query(&["ACL", "LOG", "RESET"]).await;
    }
    sleep(REFRESH).await;
    let healthy = traffic(&app).await;

    begin_migration(NAMES[1], servers[0], servers[1]).await;
    sleep(REFRESH).await;
    let migrating = traffic(&app).await;
    assert!(migrating > 10 * healthy, "the migration is not noticed");
    for server in &servers {
        let () = server.query(&["CLUSTER", "SETSLOT", "0", "STABLE"]).await;
        let denials: Vec<redis::Value> = server.query(&["ACL", "LOG"]).await;
        assert_eq!(denials, []);
    }

    servers[2].kill();
    let failed = traffic(&app).await;
    app.client.close().await;
    for server in servers.iter().filter(|server| **server != servers[2]) {
        server.kill();
    }
    [healthy, migrating, failed]
}

#[test]
fn the_traffic_of_an_idle_client_grows_linearly() {
    simulate(async {
        let (small, large) = (idle_traffic(4).await, idle_traffic(12).await);
        // The maps of all masters would be nine times as large.
        let is_linear = |(small, large): (&usize, &usize)| *large < 4 * small;
        assert!(
            small.iter().zip(&large).all(is_linear),
            "{small:?} and {large:?} bytes"
        );
    });
}

#[test]
fn more_masters_add_no_round_trip_to_connecting() {
    const ROUND_TRIP: Duration = millis(100);
    async fn time_to_connect(masters: usize) -> Duration {
        let url = url_of(start(masters, 1).await.shards[0][0]);
        let host = Host::start();
        let _distance = wire::impair(Scope::Host(host), Effect::Delay(ROUND_TRIP));
        let builder = Client::builder().replicas(1).failover_grace(secs(30));
        let started = now();
        let client = host.spawn(async move { builder.connect(&url).await });
        client.await.unwrap().unwrap();
        now() - started
    }
    simulate(async {
        let (small, large) = (time_to_connect(3).await, time_to_connect(MASTERS).await);
        assert!(large < small + ROUND_TRIP, "{small:?} and {large:?}");
    });
}

/// Checks that an idle client follows the claims of a master that no other node hears. A reply of
/// that master takes `delay` longer than those of the others.
async fn assert_follows_unheard_claims(delay: Duration) {
    let cluster = start(MASTERS, 0).await;
    let servers = cluster.servers();
    for server in &servers {
        server.set_config("cluster-node-timeout", "600000").await;
    }
    let (source, target) = (servers[0], servers[MASTERS - 1]);
    let app = connect(&url_of(source)).await;
    let _distance = wire::impair(Scope::Link(app.host, target.port), Effect::Delay(delay));
    let _partition = partition(&cluster, &[target]);
    // The target raises its epoch only if that is not the highest, so not for the second slot.
    for name in NAMES {
        assert_granted_by(&app, name, source).await;
        claim_slot(name, source, target).await;
        sleep(REFRESH).await;
        assert_granted_by(&app, name, target).await;
    }
    for _ in 0..4 {
        sleep(REFRESH).await;
        assert_granted_by(&app, NAMES[0], target).await;
    }
}

#[test]
fn a_slot_that_two_masters_claim_goes_to_the_newer_one() {
    simulate(assert_follows_unheard_claims(Duration::ZERO));
}

#[test]
fn the_claim_of_a_distant_master_counts() {
    simulate(assert_follows_unheard_claims(millis(200)));
}

#[test]
fn a_master_that_stalls_after_its_digest_does_not_delay_a_refresh() {
    simulate(async {
        let cluster = start(MASTERS, 1).await;
        let [old, new] = cluster.shards[0][..].try_into().unwrap();
        let app = connect(&url_of(cluster.shards[1][0])).await;
        let mutex = app.client.mutex(NAMES[0]);
        let request_for_map = vec!["NODES".to_owned()];
        let trap = Trap::new(
            Scope::Host(app.host),
            request_for_map,
            Point::BeforeExecution,
        );
        // The old master must not redirect the client.
        let link = Scope::Link(app.host, old.port);
        let _silence = wire::impair(link, Effect::Silence);
        cluster.switch_over(old, new).await;
        wire::set(trap).await;
        sleep(millis(700)).await;
        let guard = timeout(millis(100), mutex.try_lock()).await;
        assert!(matches!(guard, Some(Ok(_))), "{guard:?}");
    });
}

#[test]
fn a_holder_follows_failovers_and_a_changed_address() {
    simulate(async {
        let cluster = start(MASTERS, 1).await;
        let app = connect(&url_of(cluster.shards[0][0])).await;
        let guards = app.hold(30).await;
        cluster
            .switch_over(cluster.shards[0][0], cluster.shards[0][1])
            .await;
        sleep(REFRESH).await;
        cluster.shards[1][0].kill();
        sleep(secs(15)).await;
        change_port(cluster.shards[2][0]).await;
        sleep(secs(35)).await;
        assert_eq!(count_lost(&guards), 0);
        assert_granted_by(&app, NAMES[0], cluster.shards[0][1]).await;
    });
}

#[test]
fn an_idle_client_leaves_a_master_that_was_cut_off_and_replaced() {
    simulate(async {
        let cluster = start(MASTERS, 1).await;
        let [old, new] = cluster.shards[0][..].try_into().unwrap();
        let app = connect(&url_of(old)).await;
        let _partition = partition(&cluster, &[old]);
        cluster.promote(new).await;
        sleep(REFRESH).await;
        let connections = wire::open_connections(app.host);
        assert!(connections.iter().all(|it| it.server != old.port));
        assert_granted_by(&app, NAMES[0], new).await;
    });
}

#[test]
fn a_rejected_login_at_the_address_of_a_dead_master_ends_no_wait() {
    simulate(async {
        let cluster = start(MASTERS, 1).await;
        let foreign = Server::start("").await;
        foreign.set_config("requirepass", "other").await;
        let app = connect(&url_of(cluster.shards[1][0])).await;
        let mutex = app.client.mutex(NAMES[0]);
        reuse_address(cluster.shards[0][0], foreign);
        let waiting = app.host.spawn(async move { mutex.lock().await });
        drop(waiting.await.unwrap().unwrap());
    });
}

#[test]
fn a_cluster_that_is_restored_with_lower_epochs_is_followed() {
    simulate(async {
        let cluster = start(MASTERS, 0).await;
        let servers = cluster.servers();
        let app = connect(&url_of(servers[1])).await;
        let newest = servers[MASTERS - 1];
        // Other masters reply first.
        let link = Scope::Link(app.host, newest.port);
        let _distance = wire::impair(link, Effect::Delay(millis(20)));
        let raise_epochs = async {
            for server in [servers[1], servers[2], newest] {
                let () = server.query(&["CLUSTER", "BUMPEPOCH"]).await;
                sleep(REFRESH).await;
            }
        };
        restore_cluster(&cluster, raise_epochs).await;
        sleep(REFRESH).await;
        change_port(servers[0]).await;
        drop(app.client.mutex(NAMES[0]).lock().await.unwrap());
    });
}

#[test]
fn an_idle_client_keeps_its_connections_through_timeouts_and_a_pause_of_writes() {
    simulate(async {
        let servers = start(MASTERS, 0).await.servers();
        let app = connect(&url_of(servers[0])).await;
        let opened = app.connections_opened();
        for server in &servers {
            server.set_config("timeout", "7").await;
            let () = server.query(&["CLIENT", "PAUSE", "20000", "WRITE"]).await;
        }
        sleep(secs(30)).await;
        assert_eq!(app.connections_opened(), opened);
        assert_eq!(count_warnings(""), 0);
    });
}

#[test]
fn the_saving_outlasts_a_script_flush() {
    simulate(async {
        let servers = start(MASTERS, 0).await.servers();
        let app = connect(&url_of(servers[0])).await;
        sleep(REFRESH).await;
        let before = traffic(&app).await;
        for server in &servers {
            let () = server.query(&["SCRIPT", "FLUSH"]).await;
        }
        sleep(REFRESH * 2).await;
        assert!(traffic(&app).await < before * 3 / 2);
    });
}

#[test]
fn masters_that_refuse_the_digest_are_asked_for_their_maps() {
    simulate(async {
        let cluster = start(MASTERS, 0).await;
        let servers = cluster.servers();
        let app = connect(&url_of(servers[0])).await;
        let (source, target) = (servers[0], servers[MASTERS - 1]);
        let () = target
            .query(&["ACL", "SETUSER", "default", "-script"])
            .await;
        for server in &servers {
            server.set_config("cluster-node-timeout", "600000").await;
        }
        let _partition = partition(&cluster, &[target]);
        sleep(REFRESH * 3).await;
        claim_slot(NAMES[0], source, target).await;
        sleep(REFRESH).await;
        assert_eq!(
            target.info("errorstats", "errorstat_NOPERM").await,
            "count=1"
        );
        let () = target
            .query(&["ACL", "SETUSER", "default", "+script"])
            .await;
        assert_granted_by(&app, NAMES[0], target).await;
    });
}
