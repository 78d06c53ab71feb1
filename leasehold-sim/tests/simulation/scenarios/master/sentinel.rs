//! Misconfigured, stale and silent sentinels.

use leasehold_sim::Client;
use leasehold_sim::sim::Host;
use leasehold_sim::sim::dns::{self, Behavior};
use leasehold_sim::sim::time::{now, sleep};

use super::{assert_uses, connect};
use crate::scenarios::support::{App, count_lost, millis, secs};
use crate::world::deployment::{Deployment, Topology};
use crate::world::environment::{DEAD_PORT, Foreign, partition, recreate_sentinel};
use crate::world::link::{Effect, Scope};
use crate::world::runner::simulate;
use crate::world::server::Server;
use crate::world::timeline::count_warnings;
use crate::world::wire::{self, Impairment};

/// Returns the deployment, its URL, its master and its replica.
async fn start() -> (Deployment, String, Server, Server) {
    let servers = Deployment::start(Topology::Sentinel, "").await;
    let url = servers.urls().remove(0);
    let (master, replica) = servers.roles(0).await;
    (servers, url, master, replica.unwrap())
}

fn impair_links(host: Host, servers: &[Server], effect: Effect) -> Vec<Impairment> {
    let impair = |server: &Server| wire::impair(Scope::Link(host, server.port), effect);
    servers.iter().map(impair).collect()
}

#[test]
fn one_misconfigured_sentinel_is_outvoted_and_reported() {
    simulate(async {
        let (servers, url, master, _) = start().await;
        let app = connect(&url).await;
        let guards = app.hold(1).await;
        for port in [DEAD_PORT, Foreign::Standalone.start().await.port] {
            recreate_sentinel(servers.sentinels[2], port);
            sleep(secs(40)).await;
            assert_uses(&app, master).await;
            assert_eq!(count_warnings(&format!("127.0.0.1:{port}")), 1);
        }
        assert_eq!(count_lost(&guards), 0);
        assert_uses(&connect(&url).await, master).await;
        let report = format!("{:?}", app.client.examine().await.unwrap());
        assert!(report.contains("disagree on the master"), "{report}");
    });
}

#[test]
fn a_client_never_returns_to_a_replaced_master() {
    simulate(async {
        let (servers, url, old, new) = start().await;
        let app = connect(&url).await;
        let _partition = partition(&servers, &[old, servers.sentinels[0]]);
        servers.promote(new).await;
        sleep(secs(3)).await;
        let _sentinels = impair_links(app.host, &servers.sentinels[1..], Effect::Silence);
        sleep(secs(30)).await;
        assert_uses(&app, new).await;
        let _master = impair_links(app.host, &[new], Effect::Silence);
        app.client.mutex("x").lock().await.unwrap_err();
    });
}

#[test]
fn one_name_for_all_sentinels_does_not_keep_a_client_with_a_stale_one() {
    simulate(async {
        let (servers, _, old, new) = start().await;
        let ports: Vec<_> = servers
            .sentinels
            .iter()
            .map(|sentinel| sentinel.port)
            .collect();
        dns::set_name("sentinel.test", &ports);
        let app = connect("redis-sentinel://sentinel.test/locks").await;
        let _partition = partition(&servers, &[old, servers.sentinels[0]]);
        servers.promote(new).await;
        for _ in 0..4 {
            for _ in 0..22 {
                // The stale sentinel stays first in every answer.
                dns::set_name("sentinel.test", &ports);
                sleep(secs(1)).await;
            }
            assert_uses(&app, new).await;
        }
    });
}

#[test]
fn a_new_client_waits_for_a_distant_majority() {
    simulate(async {
        let (servers, url, old, new) = start().await;
        let _partition = partition(&servers, &[old, servers.sentinels[0]]);
        servers.promote(new).await;
        sleep(secs(3)).await;
        let host = Host::start();
        let _distance = impair_links(host, &servers.sentinels[1..], Effect::Delay(millis(160)));
        let client = host.spawn(async move { Client::connect(&url).await });
        let client = client.await.unwrap().unwrap();
        assert_uses(&App { host, client }, new).await;
    });
}

#[test]
fn frozen_sentinels_delay_startup_for_a_bounded_time() {
    simulate(async {
        let (servers, url, master, _) = start().await;
        for (sentinel, limit) in servers.sentinels.iter().zip([millis(110), millis(1010)]) {
            sentinel.set_paused(true);
            let started = now();
            assert_uses(&connect(&url).await, master).await;
            assert!(now() - started < limit, "{:?}", now() - started);
        }
    });
}

#[test]
fn sentinels_that_are_recreated_with_another_master_are_followed() {
    simulate(async {
        let (servers, url, master, replica) = start().await;
        let app = connect(&url).await;
        servers.switch_over(master, replica).await;
        servers.settle().await;
        assert_eq!(count_warnings("disagree"), 0);
        let next = Foreign::Standalone.start().await;
        for sentinel in &servers.sentinels {
            recreate_sentinel(*sentinel, next.port);
        }
        sleep(secs(7)).await;
        assert_uses(&app, next).await;
    });
}

#[test]
fn a_monitor_outlasts_a_shortage_of_threads() {
    simulate(async {
        let (servers, _, master, replica) = start().await;
        dns::set_name("sentinel.test", &[servers.sentinels[0].port]);
        let app = connect("redis-sentinel://sentinel.test/locks").await;
        dns::set_name("sentinel.test", &[servers.sentinels[1].port]);
        dns::set_behavior(Behavior::NoThread);
        servers.sentinels[0].kill();
        sleep(secs(2)).await;
        dns::set_behavior(Behavior::HEALTHY);
        master.kill();
        servers.promote(replica).await;
        assert_uses(&app, replica).await;
    });
}

#[test]
fn a_new_client_stops_dialing_a_silent_master_once_it_is_replaced() {
    simulate(async {
        let (servers, url, master, replica) = start().await;
        master.set_paused(true);
        let builder = Client::builder().connect_timeout(secs(60));
        let connect = async { (App::connect(builder, &url).await, now()) };
        let promote = async { (servers.promote(replica).await, now()).1 };
        let ((app, connected_at), promoted_at) = tokio::join!(connect, promote);
        assert!(connected_at < promoted_at + secs(3), "{connected_at:?}");
        assert_uses(&app, replica).await;
    });
}
