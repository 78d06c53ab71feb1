//! When eras start, and which of them pause a client.

use leasehold_sim::OptionalExtension;
use leasehold_sim::sim::time::{now, sleep};

use super::{builder, connect, delete_marker, era_start, shard_of_lock};
use crate::scenarios::support::{App, count_lost, millis, secs};
use crate::world::deployment::{Deployment, Topology};
use crate::world::environment::{monitor_again, restart_empty};
use crate::world::marker;
use crate::world::runner::simulate;
use crate::world::server::Server;

#[test]
fn an_idle_client_starts_an_era_that_begins_within_a_grace() {
    simulate(async {
        let server = Server::start("").await;
        let _app = App::connect(builder(secs(15)), &server.url()).await;
        sleep(secs(5)).await;
        delete_marker(server).await;
        let deleted_at = now();
        sleep(millis(1100)).await;
        assert!(era_start(server).await + millis(1) >= deleted_at);
    });
}

#[test]
fn an_idle_client_starts_the_era_of_a_cluster_node_that_refuses_keys_after_its_restart() {
    simulate(async {
        let servers = Deployment::start(Topology::Cluster, "").await;
        let _app = connect(builder(secs(6)), &servers.urls()[0]).await;
        let (master, _) = shard_of_lock(&servers).await;
        let restarted_at = now();
        restart_empty(master);
        sleep(secs(5)).await;
        assert!(era_start(master).await >= restarted_at);
    });
}

#[test]
fn new_markers_of_a_cluster_node_stop_new_holds_but_no_renewal() {
    simulate(async {
        let servers = Deployment::start(Topology::Cluster, "").await;
        let app = connect(builder(secs(6)), &servers.urls()[0]).await;
        let guards = [app.client.mutex("lock:x").lock().await.unwrap()];
        let (master, _) = shard_of_lock(&servers).await;
        let markers: Vec<String> = master.query(&["KEYS", "leasehold:era*"]).await;
        for _ in 0..10 {
            let () = master.query(&["DEL", &markers[0]]).await;
            let free = app
                .client
                .mutex("{lock:x}:free")
                .try_lock()
                .await
                .optional();
            assert!(free.unwrap_err().grace_remaining().is_some());
            sleep(millis(1500)).await;
        }
        assert_eq!(count_lost(&guards), 0);
    });
}

#[test]
fn sentinels_that_are_reset_cause_an_outage_and_at_most_one_grace() {
    simulate(async {
        let servers = Deployment::start(Topology::Sentinel, "").await;
        let (old, master) = servers.roles(0).await;
        let master = master.unwrap();
        servers.switch_over(old, master).await;
        servers.settle().await;
        let app = connect(builder(secs(15)), &servers.urls()[0]).await;
        let guards = app.hold(1).await;
        let before = marker::eras(master).await.len();
        let fails = async {
            sleep(millis(2500)).await;
            let mutex = app.client.mutex("lock:x").outage(millis(100));
            let error = mutex.lock().await.unwrap_err();
            let names_cause = error.to_string().contains("monitors no master");
            assert!(error.is_retryable() && names_cause, "{error}");
        };
        tokio::join!(monitor_again(&servers.sentinels, master, secs(3)), fails);
        let monitored_at = now();
        let _guard = app.client.mutex("lock:x").lock().await.unwrap();
        assert!(now() - monitored_at < secs(15 + 2 + 3));
        assert_eq!(marker::eras(master).await.len(), before + 1);
        assert_eq!(count_lost(&guards), 0);
    });
}
